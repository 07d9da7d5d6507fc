"""Read a Terraform configuration into a dependency graph, and cut it to a scope.

An item is the smallest part that can be removed: a block, a local value, or an argument of a module
call. A node is an item's address.

Each package imports only those below it:

    cutting/  writes a copy of the configuration that has only a scope
    files/    finds the files that a block reads, and hashes its inputs
    values/   evaluates expressions, and traces what each instance reads
    graph/    relates the items, and follows reads through them
    syntax/   parses files into items and terms
"""
