"""Tell the masks of secrets from those of values that are hidden for lack of a schema.

The views have one mask for both. For display, the second kind is replaced by one with its cause.
"""

import re
from collections.abc import Sequence
from typing import Any, Final
from uuid import UUID

from server.web.reader import Reader

_MASK: Final = "(sensitive value)"
# Each mask, and the words that a page shows for it.
LABELS: Final = {
    _MASK: "sensitive",
    "(hidden: no schema)": "hidden: no schema",
    "(hidden: old Terraform)": "hidden: old Terraform",
}
# A mark applies to all versions of an object, so the version of a value does not matter.
_HIDDEN: Final = """
    select distinct hidden.path, hidden.attribute_path, hidden.cause
    from kl.hidden_values as hidden
    where hidden.state_id = %(state_id)s and hidden.path = any (%(paths)s)
"""
# One step of a path in a diff, such as rule[0].tags["a b"].
_STEP: Final = re.compile(r'\["((?:[^"\\]|\\.)*)"\]|([\w-]+)')

Steps = tuple[str, ...]


async def label_hidden(reader: Reader, state_id: UUID, rows: Sequence[Any]) -> None:
    """Replace masks in rows of one state. They have `path`, `changes`, and maybe `attributes`."""
    masked = [row for row in rows if _MASK in repr(row)]
    if not masked:
        return
    causes: dict[str, dict[Steps, str]] = {row.path: {} for row in masked}
    for hidden in await reader.rows(_HIDDEN, state_id=state_id, paths=list(causes)):
        causes[hidden.path][tuple(hidden.attribute_path)] = hidden.cause

    for row in masked:
        attributes = getattr(row, "attributes", None)
        if isinstance(attributes, dict):
            attributes.update(_labelled(attributes, (), causes[row.path]))
        for change in row.changes or ():
            steps = tuple(quoted or plain for quoted, plain in _STEP.findall(change["path"]))
            for side in change.keys() & {"old", "new"}:
                change[side] = _labelled(change[side], steps, causes[row.path])


def _labelled(value: Any, steps: Steps, causes: dict[Steps, str]) -> Any:  # noqa: ANN401 - any JSON
    if isinstance(value, dict):
        return {key: _labelled(each, (*steps, key), causes) for key, each in value.items()}
    if isinstance(value, list):
        return [_labelled(each, (*steps, str(no)), causes) for no, each in enumerate(value)]
    if value == _MASK and steps in causes:
        return f"(hidden: {causes[steps]})"
    return value
