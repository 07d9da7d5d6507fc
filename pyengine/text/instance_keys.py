"""The instance keys in an address, such as `[0]` and `["a"]`."""

import re
from typing import Final

# One key with its brackets, as a part of other patterns.
KEY_PATTERN: Final = r'\[(?:-?\d+|"(?:[^"\\]|\\.)*")\]'
_KEY: Final = re.compile(KEY_PATTERN)


def without_keys(address: str) -> str:
    """Return the address that all instances share."""
    return _KEY.sub("", address)
