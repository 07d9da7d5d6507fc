"""The old and new values of a plan, for `-values`.

- exposure.py finds the attributes that may depend on a secret which Terraform has not marked.
  identifiers.py exempts those that evidently do not.
- committed_words.py finds the words that a reviewer can also read in git.
- unknown.py marks the values that only the apply will know.
- masking.py sends the plan to the server, which masks it and compares it with a review. The rules
  are in sql/functions/reviews.
- diff.py prints masked values as Terraform prints a plan, and fold.py fits them into a summary.

An *upstream* state is one whose outputs the plan reads with `terraform_remote_state`.
"""
