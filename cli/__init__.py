"""The command line of Kilolock."""

import sys

# This runs before any module that imports fcntl or pwd.
if sys.platform == "win32":
    sys.exit("kl: unsupported_platform: kl runs on Linux and macOS; on Windows, use WSL 2")
