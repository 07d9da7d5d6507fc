"""What a command has learned about its servers and databases, and the check of their releases.

A server of an earlier minor release lacks some of the guards that `kl` relies on. So a client asks
for the release before its first request, and sends nothing else until that release is accepted. A
header in the first response would come too late for a write. Forked processes inherit the answers.

A refusal lasts for the whole command. So if a caller tolerates it, as it may tolerate an outage,
every later request fails too, and `raise_refusal` still makes the command fail.
"""

import re
from collections.abc import Awaitable, Callable
from typing import Final, Literal

from pyengine.errors import KilolockError

# The first two numbers of the version in pyproject.toml. Reading the package's metadata instead
# would slow the start of every command.
MINOR_RELEASE: Final = (0, 22)

Kind = Literal["server", "database"]

_REMEDIES: Final = {"server": "upgrade kld", "database": "upgrade kld and run kld migrate"}


class KnownServers:
    """The servers and databases of one command, by their addresses."""

    def __init__(self) -> None:
        # The servers that have responded. Only for these is a failed connection retried.
        self.reached: set[str] = set()
        self._accepted: set[str] = set()
        self._refusals: dict[str, KilolockError] = {}

    async def require_release(
        self, kind: Kind, address: str, read_release: Callable[[], Awaitable[str | None]]
    ) -> None:
        """Raise `server_too_old` for an earlier minor release.

        `read_release` is called until it has succeeded once. It returns None for a release that is
        known to be earlier, but whose number is unknown.
        """
        if address in self._accepted:
            return
        if address not in self._refusals:
            release = await read_release()
            if release and not is_earlier(release):
                self._accepted.add(address)
                return
            self._refusals[address] = _refusal(kind, release)
        raise self._refusals[address]

    def raise_refusal(self) -> None:
        """Raise the first refusal again, if there was one."""
        for refusal in self._refusals.values():
            raise refusal


def is_earlier(release: str) -> bool:
    """Return whether a version, such as 0.16.1 or 0.16.0.dev1, is of an earlier minor release."""
    return tuple(map(int, re.findall(r"\d+", release)[:2])) < MINOR_RELEASE


def _refusal(kind: Kind, release: str | None) -> KilolockError:
    from importlib.metadata import version

    theirs = f"release {release}" if release else "an earlier release"
    other_kl = f"kl {release}" if release else "the kl of that release"
    return KilolockError(
        "server_too_old",
        f"the {kind} has {theirs}, and kl has {version('kilolock')};"
        f" {_REMEDIES[kind]}, or use {other_kl}",
    )
