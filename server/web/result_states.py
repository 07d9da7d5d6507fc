"""The state that each row of a query's result is about, for the row's links.

The column state_name is unique only within an environment. A row that could be about several
states gets no link, because a wrong one would show another environment's object.
"""

from typing import Any, Final

from pyengine.errors import KilolockError
from server.web.reader import Reader

# The columns that name a state, as kl.states has them.
STATE_COLUMNS: Final = ("state_name", "short_name", "state")
_KEYS: Final = (*STATE_COLUMNS, "state_id")
_STATES: Final = """
    select state.state_name, state.short_name, state.state, state.state_id::text
    from kl.states as state
    where state.state_name = any (array(select kl.unqualified_name(unnest(%(values)s::text[]))))
    union
    select state.state_name, state.short_name, state.state, state.state_id::text
    from kl.states as state
    where state.state_id::text = any (%(values)s)
"""


async def find_states(reader: Reader, names: list[str], rows: list[list[Any]]) -> list[str | None]:
    """Return the short name of each row's state, or None if the row identifies no single one."""
    keys = [
        {
            name: value
            for name, value in zip(names, row, strict=True)
            if name in _KEYS and isinstance(value, str)
        }
        for row in rows
    ]
    if not any(keys):
        return [None] * len(rows)
    try:
        values = list({value for key in keys for value in key.values()})
        states = await reader.rows_apart(_STATES, values=values)
    except KilolockError:  # the result is still right without links
        states = []

    found = []
    for key in keys:
        matches = [state.short_name for state in states if key and _matches(state, key)]
        found.append(matches[0] if len(matches) == 1 else None)
    return found


def _matches(state: Any, key: dict[str, str]) -> bool:  # noqa: ANN401 - a row of _STATES
    # Functions return short names in columns of any of these names.
    return all(value in (getattr(state, column), state.short_name) for column, value in key.items())
