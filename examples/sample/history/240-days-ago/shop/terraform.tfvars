servers = 2
image   = "ami-1e749f67"
