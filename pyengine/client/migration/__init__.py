"""kl mirror and kl migrate: move states between Kilolock and a bucket or a directory.

- `importing` (kl mirror, kl migrate from) and `exporting` (kl migrate to) pair states with files.
- `batch` works through those pairs. `state_import` imports one, with the steps in `transfer`.
- `sources` reads and writes the files, in a bucket, a service or a directory.
- `pulled` recognizes the output of `terraform state pull`.
- `mirroring` adds a mirror's upkeep to an import.
- `records` and `remarks` read and write the server's records of earlier runs.
- `source_check` tells a refresh whether the source of its state is ahead of it.
- `failures` tells a webhook that a mirror fails.
- `copies` finds the imports that duplicate another one.
- `switch` (kl migrate switch) rewrites a repository so that it uses the imported states.

A *store* is a bucket or a directory with state files. A state's *origin* is the URL or the path
that it was imported from. docs/move-in has the guides for users.
"""
