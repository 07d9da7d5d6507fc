"""Plan the commit from which a branch starts, to tell the branch's own changes from inherited ones.

That commit is the *base*. Its plan can prove that a change is the branch's own, but not that it is
a colleague's: the base also plans what is merged and not yet applied. So this package only judges
the suspects that the search in git has left.

Start with `origins`. It takes the commit from `choice`, and needs no plan for the blocks whose
inputs `edits` finds unchanged. `plan` runs Terraform in a `copy` of the commit, and `comparison`
compares its changes with the checkout's.
"""
