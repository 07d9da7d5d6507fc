"""Find the instances that an instance reads, so that `-changed` refreshes and locks only those.

An *entry* is one element of a `for_each`.

1. configuration/graph/loops.py finds the references by key in the text.
2. `table` lets Terraform evaluate those keys for each entry, and `cells` reads them from its plan.
3. `closure` sends the resulting edges to kl.dependency_closure, which follows them.
"""
