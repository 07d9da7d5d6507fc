"""Write a copy of a configuration that has only a scope and its dependencies.

`cut` chooses the items to keep, and `scratch` writes them into a `shadow` of the file system.
`side_effects` knows the blocks whose plan does more than read, and `anchor` keeps -target from
dropping values. `loop_edits` rewrites the copy's `for_each` arguments. `providers` writes the copy
in which Terraform evaluates provider blocks.
"""
