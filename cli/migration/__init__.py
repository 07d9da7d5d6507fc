"""kl migrate: move states between Kilolock and an S3 bucket or a directory.

- `importing` (kl migrate from) and `exporting` (kl migrate to) pair each state with a file.
- `batch` works through those pairs, and `transfer` copies and verifies each one.
- `store` is the interface to the files, and maps their paths to state names. `bucket` and
  `directory` implement it.
- `mirror` reads and writes the server's records that let a repeated import skip unchanged files.
- `copies` finds the imports that duplicate another one.
- `switch` (kl migrate switch) rewrites a repository so that it uses the imported states.

A state's *origin* is the S3 URL or the path that it was imported from. docs/migration-rules.md has
the rules for users.
"""
