"""Code that runs at the start of each Python process, to observe or mislead the installed kl."""

# A fork inherits `users`. libpq raises no audit events, so its wrapper is replaced.
_TRACE = """
import os, sys
users = set()

def note():
    users.add(os.getpid())
    with open(os.path.join(os.path.dirname(__file__), "calls"), "a") as log:
        print(os.getpid(), "fresh" if len(users) == 1 else "forked", file=log)

sys.addaudithook(lambda event, _: event in ("socket.getaddrinfo", "socket.connect") and note())
if "KL_DATABASE_URL" in os.environ:
    from psycopg import AsyncConnection
    connect = AsyncConnection.connect
    AsyncConnection.connect = lambda *args, **options: note() or connect(*args, **options)
"""
OTHER_ARCHITECTURE = """
import platform
other = "arm64" if platform.machine() == "x86_64" else "x86_64"
platform.machine = lambda: other
"""


def at_startup(directory, code):
    """Create a directory for the code, and return the variables that activate it."""
    directory.mkdir()
    (directory / "sitecustomize.py").write_text(code)
    return {"PYTHONPATH": str(directory)}


class NetworkTrace:
    """Records which processes use the network, if they have `variables`."""

    def __init__(self, directory):
        self.variables = at_startup(directory, _TRACE)
        self._log = directory / "calls"

    def processes(self):
        """Return for each "forked" if it is the fork of an earlier user, and otherwise "fresh"."""
        return list(dict(map(str.split, self._log.read_text().splitlines())).values())
