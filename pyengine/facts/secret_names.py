"""Judge a name without a database, by the patterns of sql/functions/masking/secrecy.sql."""

import re
from functools import lru_cache
from typing import Final

from pyengine.facts.generated import NAME_PATTERNS, SECRECY_LEVELS

# The levels of kl_internal.secrecy.
IDENTIFIER: Final = SECRECY_LEVELS["identifier"]
NEUTRAL: Final = SECRECY_LEVELS["neutral"]
POSSIBLE: Final = SECRECY_LEVELS["possible"]
SECRET: Final = SECRECY_LEVELS["secret"]
PASSWORD: Final = SECRECY_LEVELS["password"]


def secrecy(name: str) -> int:
    """Return what kl_internal.secrecy returns for a name without a value."""
    is_core = _ends_with(name, "core")
    if _ends_with(name, "doubtful") and not is_core:
        return POSSIBLE
    if _ends_with(name, "password", has_variants=True):
        return PASSWORD
    if is_core or _ends_with(name, "secret", has_variants=True):
        return SECRET
    if _ends_with(name, "address"):
        return POSSIBLE
    if _ends_with(name, "identifier"):
        return IDENTIFIER
    if _ends_with(name, "mention") or _ends_with(name, "key"):
        return POSSIBLE
    return IDENTIFIER if _ends_with(name, "label") else NEUTRAL


def is_locator(name: str) -> bool:
    """Return whether an attribute or output says where an object is, whatever its arguments are."""
    return _ends_with(name, "locator")


@lru_cache(maxsize=4096)
def _ends_with(name: str, kind: str, *, has_variants: bool = False) -> bool:
    variant = f"(?:{NAME_PATTERNS['variant']})?" if has_variants else ""
    return bool(re.search(f"(?:{NAME_PATTERNS[kind]}){variant}$", name.lower()))
