"""Read a Terraform configuration, and cut it to a scope.

`syntax` reads one file into `items`, and `directory` all files of a module. `graph` has each item's
dependencies, and `readers` its dependents. `cut` chooses the items to keep; `scratch` writes them.
Only `evaluation` computes values, and a cut never depends on it.
"""
