"""Change the attributes of one instance, for `kl state edit`.

- protocol.py reads and commits the instance, as a client of the state engine protocol.
- attributes.py finds the instance's attributes in what was read.
- json_text.py applies the edit to the stored JSON, and leaves every other byte as it is.

The database checks the edit and masks its diff (sql/functions/edits).
"""
