"""For `-changed`, prove without running Terraform that a root module is unchanged.

A root's receipt holds a digest of everything that its empty plan depended on. A later run that
computes the same digest skips the root.

- inputs.py hashes a root's files, variables and other local inputs, or says why that is not enough.
- files.py hashes the bytes of those files, also for a review.
- pins.py finds providers and modules whose versions can change without an edit.
- receipts.py adds the states to that hash, and builds the receipts of an empty plan.
- survey.py compares all roots with their receipts at the start of a run.
"""
