"""kl migrate switch: rewrite a repository so that it uses the states that were imported.

The switch rewrites backend blocks and *remote state blocks* (`terraform_remote_state`), and adds
[[root]] tables to .kl.toml. It contacts no bucket. Instead, it compares the blocks with the origin
of each state. An apply against the wrong state can destroy resources, so a block *stays* on its old
backend unless kl is sure.

- A directory's *candidates* are the imported states that its old backend can name.
- A state's *owner* is the one directory that gets it. It is *unowned* if no directory uses or
  matches it.
- A *table* is a [[root]] entry in .kl.toml, with the address and the variables of one state.

Start with `repository`. It plans the switch in these steps, and only then writes the files:

1. `layout` reads the directories, `value_files` the backend files and variable files, and `imports`
   the server's records.
2. `roots` decides which root modules switch:
   - `matching` finds the imports that each backend can name;
   - `ownership` gives each of those states to one directory;
   - `naming` names the deployment environments;
   - `backends`, `completeness`, `unread_files` and `contents` find the reasons to stay.
3. `variables` applies -var and -var-file, with the placeholder values from `environments`.
   `unmatched` refuses an option that matches nothing.
4. `backends`, `workspaces` and `tables` edit the root modules and .kl.toml.
5. `remote_state_switch` finds the remote state blocks. `remote_state_block` edits each of them,
   with an expression from `addresses`.

These modules serve several steps:

- `options` has the command's options, and `patterns` their placeholders.
- `sources` knows where each old backend keeps a state.
- `files` holds the edits until they are saved.
- `unswitched` describes a block that stays.
"""
