zones = { a = 0, b = 1 }
