"""Find the imported states that are copies of another import.

`terraform init -migrate-state` leaves the old state behind, so a bucket can have two states that
manage the same objects. In Kilolock, that stops unattended applies, so the import and the switch
name such copies. The SQL function kl.copied_imports decides what counts as one.
"""

import shlex

import msgspec

from pyengine.client.connections import ServerClient


class Copy(msgspec.Struct, frozen=True):
    """A state that manages the objects of another. Two equal states are copies of each other."""

    state: str
    copy_of: str
    # It was last written before the other state, so it is probably the abandoned one.
    is_older: bool

    def advice(self) -> str:
        """Return the remark and its remedy."""
        return (
            f"{self.state} is a copy of {self.copy_of}, as terraform init -migrate-state leaves"
            " behind. Keep one of them. If no root module uses this one, -exclude it from"
            f" imports and run: kl delete {shlex.quote(self.state)}"
        )


async def read_copies(client: ServerClient) -> list[Copy]:
    """Return the copies among all imports."""
    return msgspec.json.decode(await client.call("copied_imports", {}), type=list[Copy])


def probably_abandoned(copies: list[Copy]) -> list[Copy]:
    """Return the copies to warn about. Of two that copy each other, the newer one is left out."""
    newer = {(copy.copy_of, copy.state) for copy in copies if copy.is_older}
    return [copy for copy in copies if (copy.state, copy.copy_of) not in newer]
