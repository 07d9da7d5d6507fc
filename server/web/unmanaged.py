"""The table of unmanaged objects on the drift page."""

from dataclasses import dataclass
from typing import Any, Final

from pyengine.errors import KilolockError
from server.web.reader import Reader

_MOST_OBJECTS: Final = 50
_COUNTED: Final = "select counted.* from kl.count_unmanaged() as counted"
_OBJECTS: Final = "select object.* from kl.list_unmanaged() as object limit %(most)s"
_GAPS: Final = "select gap.environment, gap.message from kl.unmanaged_gaps() as gap"


@dataclass(frozen=True)
class Unmanaged:
    """The values of unmanaged.html."""

    counted: Any
    # The newest objects.
    objects: list[Any]
    gaps: list[Any]

    @property
    def has_several_environments(self) -> bool:
        """Return whether a row must name its environment."""
        return len({row.environment for row in [*self.objects, *self.gaps]} - {None}) > 1


async def read_unmanaged(reader: Reader) -> Unmanaged | None:
    """Return None if the caller may view no environment as a whole."""
    try:
        async with reader.attempt():
            counted = await reader.row(_COUNTED)
    except KilolockError as exc:
        if exc.code != "forbidden":
            raise
        return None
    # If nothing was ever listed, the page says so, and the gaps would only repeat it.
    if not counted.lists and not counted.problems:
        return Unmanaged(counted, [], [])
    gaps = await reader.rows(_GAPS)
    return Unmanaged(counted, await reader.rows(_OBJECTS, most=_MOST_OBJECTS), gaps)
