"""The original location of a version that `kl migrate from` imports."""

from datetime import datetime
from typing import Annotated, Self

import msgspec

from pyengine.errors import KilolockError

_Text = Annotated[str, msgspec.Meta(pattern=r"\A[^\x00]+\Z")]


class Origin(msgspec.Struct, frozen=True):
    """The arguments of kl.migrate_version that describe the source. `location` is p_origin."""

    location: _Text
    revision: _Text
    written_at: Annotated[datetime, msgspec.Meta(tz=True)]
    after: _Text | None
    is_latest: bool

    @classmethod
    def parse(cls, text: str) -> Self:
        """Decode JSON. Raises `invalid_request`."""
        try:
            return msgspec.json.decode(text, type=cls)
        except (msgspec.DecodeError, RecursionError) as exc:
            raise KilolockError("invalid_request", f"invalid migrated_from: {exc}") from exc
