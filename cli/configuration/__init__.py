"""Read a Terraform configuration, and cut it to a scope. Nothing here evaluates an expression.

`syntax` reads one file into `items`, and `directory` all files of a module. `graph` says what each
item needs, and `readers` what needs it. `cut` chooses what stays, and `scratch` writes it down.
"""
