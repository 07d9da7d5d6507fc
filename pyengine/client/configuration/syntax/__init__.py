"""Parse the files of a module into items, and their expressions into terms.

`native_syntax` and `json_syntax` read one file through the interface in `element`. `blocks` turns
the result into `items`, with `expressions`, and `addresses` names them. `language` detects unknown
syntax. `directory` caches the files of a module, and `installed` finds the modules after `init`.

`terms` is the one model of an expression, and `arguments` finds the arguments of a block.
`conversion` converts between Terraform's types.
"""
