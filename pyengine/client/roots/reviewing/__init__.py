"""Show what a run of many root modules will do, and keep its apply within that review.

roots/running calls these files.

Planning a reader before its upstream roots are applied:

- preview.py plans it on their planned outputs.
- failures.py tells whether a failed plan only waits for an upstream apply.
- lookups.py marks a root whose data sources may see an upstream change. lookup_matching.py decides
  that, from the summary of the upstream plan in effects.py.

Checks across roots:

- shared_objects.py and imports.py find the destroyed objects that other roots still need.
- destruction.py keeps -destroy from removing a root that is still read.
- secret_outputs.py follows secrets from root to root, to mask values.
- policies.py runs the policies on the plans of several roots.

Bounding the apply:

- review_file.py writes and reads the file of -out, and digests.py hashes a root's files for it.
  releases.py identifies the downloaded modules, and sealed_values.py hides the values.
- bounds.py compares a root's files and its new plan with that file, and
  bound_values.py its values.
- bound_inputs.py binds unknown values by the inputs that reach them, and inputs.py looks those up.
- hidden_arguments.py adds write-only arguments and providers, and provider_inputs.py their reads.
- free_inputs.py names the inputs that remain free.
- given_variables.py finds the variables of the plan that the apply has forgotten.
- unchanged_roots.py skips a root whose empty plan in the review still holds.
- later_changes.py finds the changes of other runs that the apply would undo.

Output:

- unbound_updates.py finds the plans that do not count for the exit status of -verify.
- conclusion.py ends a run with the table and the summary, which report.py formats.
- plan_json.py writes the directory of -plan-json.
"""
