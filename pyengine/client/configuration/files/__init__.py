"""Find the files that a configuration reads, and hash the inputs of each block.

`fingerprints` hashes those inputs, with `file_hashes`. planning/caching/receipts.py supplies the
ones outside the files, such as the environment. `always_planned` lists the types with no hash, and
`helm_releases` finds the releases that are exempt from that list.

`file_reads` says which files an item reads, with `computed_paths`, and `unknown_files` those that
unknown syntax may read. `input_files` matches edited files with those answers.

For a repository, `tree` lists the directories, `checkout` finds the modules without `init`, and
`declarations` reads the [[root]] tables.
"""
