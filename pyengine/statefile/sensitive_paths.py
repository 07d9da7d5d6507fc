"""Check that Terraform can decode the `sensitive_attributes` of an instance.

One invalid path makes the whole state unreadable. The check is as lenient as Go's JSON decoder:
null stands for an empty value, and the field names of a step ignore case.
"""

import json
from functools import lru_cache


@lru_cache(maxsize=64)  # the instances of a resource usually have the same paths
def are_readable(text: bytes) -> bool:
    """Return whether JSON text is a list of paths, each a list of known steps."""
    paths = json.loads(text, parse_int=float, parse_float=float)  # only their types are used
    return isinstance(paths, list | None) and all(
        isinstance(path, list | None) and all(map(_is_step, path or ())) for path in paths or ()
    )


def _is_step(step: object) -> bool:
    if not isinstance(step, dict):
        return False
    match {name.lower(): value for name, value in step.items()}:
        case {"type": "get_attr", "value": str() | None} | {"type": "index", "value": None}:
            return True
        case {"type": "index", "value": {"type": kind, "value": _, **others}} if not others:
            return kind in ("string", "number", "bool", "dynamic") or isinstance(kind, list)
    return False
