"""Read a Terraform configuration into a dependency graph, and cut it to a scope.

An item is the smallest part that can be removed: a block, a local value, or an argument of a module
call. A node is an item's address.

- Parsing: `syntax` and `json_syntax` read one file through the interface in `element`. `blocks`
  turns the result into `items`, with `expressions`. `language` detects unknown syntax, and
  `unknown_files` the files that it may read. `directory` caches the files of a module.
- The graph: `graph` has each item's dependencies, and `reverse_graph` its dependents. `addresses`
  names the nodes. `provider_graph` resolves providers, and `statements` follows `moved` blocks. The
  modules come from `installed` after `init`, or from `checkout` without it.
- Cutting: `cut` chooses the items to keep, and `scratch` writes them into a `shadow` of the file
  system. `side_effects` knows the blocks whose plan does more than read, `anchor` keeps
  -target from dropping values, and `loop_edits` saves Terraform work in large loops.
- Blocks: `bodies` gives every feature the members of a block as `terms`, through `arguments`. Only
  the graph and the cut, which must be fast, and `loops` and `rows`, which need byte ranges, use
  the parsed files directly.
- Values: `tracing` is the one evaluator. It finds the parts of local values, variables and data
  files that an instance reads. `evaluation` returns its plain values (`conversion`), for the
  `variables` of a command. A cut never depends on them.
- Changes: `fingerprints` hashes the inputs of each block. `file_reads` says which files an item
  reads, with `computed_paths`, `named_files` and `data_files`, and for `fileset` with `file_sets`.
  `input_files` matches edited files with those answers.
  `block_texts` hashes only a block's own text, and `always_planned` lists the types with no hash.
  `helm_releases` finds the releases that are exempt from that list.
  planning/caching/receipts.py supplies the inputs outside the files, such as the environment.
- Keys: `units` groups blocks by their first key, and `loops` finds the references by key.
  `rows` finds the parts of shared values that each instance of a loop reads.
- Reads: `demands` is the one analysis of what a term reads. `value_flow` follows it through local
  values and modules. With that, `secret_flow` follows secrets, and `attribute_reads` finds the
  attributes of a resource that nothing reads.
- Other states: `remote_states` finds the outputs that are read, and `remote_state_urls` the states.
- Refreshes: `providers` and `arguments` let Terraform evaluate provider blocks, and
  `provider_sources` finds those with a computed source. `ignore_changes` finds the ignored
  attributes, and `block_arguments` those that each block sets.
- Repositories: `tree` lists the directories, and `declarations` reads the [[root]] tables.
"""
