"""kl migrate switch: point a repository's backends and readers at the imported states.

A reader is a `terraform_remote_state` block. `repository` plans the switch. `imports` has the
server's records, `matching` finds the states of each root module among them, and `claims` gives
each state to one directory. `backends`, `workspaces` and `readers` rewrite blocks through `files`.
"""
