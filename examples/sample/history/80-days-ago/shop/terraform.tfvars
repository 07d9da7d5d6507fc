servers = 3
image   = "ami-785db401"
