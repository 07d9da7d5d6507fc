"""Relate the items of a configuration, without evaluating them.

- `dependencies` has each item's dependencies, and `reverse_graph` its dependents. `provider_graph`
  resolves providers, and `statements` follows `moved` blocks.
- `bodies` gives every feature the members of a block as terms. Only the graph and the cut, which
  must be fast, and `loops` and `rows`, which need byte ranges, use the parsed files directly.
  `block_texts` hashes a block's own text, and `ignore_changes` finds its ignored attributes.
- `demands` is the one analysis of what a term reads. `value_flow` follows it through local values
  and modules. With that, `secret_flow` follows secrets, and `remote_states` finds the outputs that
  are read.
- `units` groups blocks by their first key, and `loops` finds the references by key. `rows` finds
  the parts of shared values that each instance of a loop reads.
"""
