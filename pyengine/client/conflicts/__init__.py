"""Find the conflicts between a plan and other states, for kl's own plans and for `kl check`.

Terraform sees one state. It does not know that a subnet which it destroys is used by a server in
another state, or that another state manages the same subnet. The Kilolock server sees all states.
Each such relation is a *link*.

- A *user* of an object has that object's identifier in one of its attributes.
- A *namesake* has the same kind and name, and no identifier that shows whether it is the same.
- A *pending move* is an object that `kl state mv -to-state` has moved to another state. Until its
  block follows, the old root module would create the object again, and the new one would destroy
  it. A move is *settled* once a plan shows that the block has followed. In the old root module,
  any new instance of the block counts, because its keys may have changed since the move. An empty
  plan on an unmerged branch settles nothing, because the default branch could still undo the move.

The files are:

- links.py defines the kinds of links, and words them.
- excerpts.py copies the attributes by which the server recognizes an object of a plan.
- search.py finds the links to the stored states.
- decision.py adds and removes links by the plans of the other states.
"""
