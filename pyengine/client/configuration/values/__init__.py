"""Evaluate the expressions of a configuration. A cut never depends on the results.

`tracing` is the one evaluator. It finds the parts of local values, variables and data files that an
instance reads. `evaluation` returns its plain values, for the `variables` of a command.
`data_files`, `named_files` and `file_sets` find the files that an expression names.

With those values, `remote_state_urls` finds the states that are read, `provider_sources` the
providers with a computed source, `block_arguments` the arguments that each block sets, and
`attribute_reads` the attributes that nothing reads.
"""
