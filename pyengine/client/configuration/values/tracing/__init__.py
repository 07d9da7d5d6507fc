"""Evaluate a configuration, and trace which parts of the source code an instance reads.

A *source* is a part that can differ between two plans: a local value, a variable, a file, a data
source, or an element of one of those, such as `sizes.small` in cfg.yml. reverts/shared_values.py
hashes the sources of a plan's changed instances, so that the server can compare them with those of
a later run. Terraform cannot say where a value comes from.

tests/acceptance/test_generated_expressions.py checks two promises against Terraform:

1. A known value is exactly Terraform's, with its type, unless Terraform rejects the expression.
   Any other value is *opaque*: it is UNKNOWN, and reads all its inputs whole.
2. If an edit changes Terraform's value, the hash of one of its sources changes.

- `definitions` reads the expressions of blocks and variables as terms.
- `sources` names the parts, and `traced` has the values that remember them.
- `evaluator` computes a term, with `functions` and `joins` for collections, `scalars` for strings
  and operators, `unification` for implicit conversions, and `files` and `documents` for data files.
- `scopes` resolves references in an instance of a module or a block, with `variable_types` and
  `data_sources`.
- `instances` collects the sources of a plan's instances.
- `default_tags` finds what each default tag of a provider reads.
- `loop_inputs` finds the inputs that a `for_each` combines.
"""
