"""Trace which parts of the source code and of the data files an instance reads.

A *source* is a part that an engineer can edit: a local value, a variable, a file, or an element of
one of those, such as `sizes.small` in cfg.yml. applying/shared_values.py hashes the sources of a
plan's changed instances, so that the server can compare them with those of a later run.

Terraform cannot say where a value comes from, and `evaluation` knows too few expressions. So this
package evaluates the configuration just far enough to follow keys and indexes. Its values never
reach a plan. A value that it cannot compute is *opaque*, and reads all its inputs whole.

- `definitions` reads the expressions of blocks and variables as terms.
- `sources` names the parts, and `traced` has the values that remember them.
- `evaluator` computes a term, with `functions` for collections, `scalars` for strings and
  operators, and `files` and `documents` for data files.
- `scopes` resolves references in an instance of a module or a block, with `variable_types`.
- `loop_inputs` finds the inputs that a `for_each` combines.
"""
