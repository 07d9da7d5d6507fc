"""`kl`, the command line client of Kilolock, which stores Terraform states in PostgreSQL.

It parses, calls and renders. The work itself is in pyengine/client.

A command line enters at `main.py`, which runs a command from the package `commands`. The other
files in this directory serve those commands:

- `spellings.py` rewrites commands from the spelling of the specifications.
- `options.py` and `state_options.py` define the shared options, and select the state.
  `root_selection.py` finds the [[root]] table of -root, and `option_help.py` writes the options in
  the help.
- `calls.py` gives a command its `Invocation`, and calls the server or the database.
- `terminal.py` is the reporter of the workflows, and `output.py` prints results.
"""

import sys

# This runs before any module that imports fcntl or pwd.
if sys.platform == "win32":
    sys.exit("kl: unsupported_platform: kl runs on Linux and macOS; on Windows, use WSL 2")
