"""The environment in which Terraform and its providers, which are Go programs, waste least time."""

from collections.abc import Iterable, Mapping
from functools import cache
from os import sysconf
from pathlib import Path
from typing import Final

# Without these, a provider encodes several lines for each attribute, and Terraform decodes them,
# only to drop them. TF_LOG_SDK alone does not reach the others.
_SDK_LOGS: Final = (
    "TF_LOG_SDK",
    "TF_LOG_SDK_FRAMEWORK",
    "TF_LOG_SDK_HELPER_SCHEMA",
    "TF_LOG_SDK_MUX",
    "TF_LOG_SDK_PROTO",
)
# The heap may grow to four times its live data before a collection, instead of to twice that.
_FEWER_COLLECTIONS: Final = {"GOGC": "300"}
_AMPLE_BYTES: Final = 6 << 30
_CGROUPS: Final = Path("/sys/fs/cgroup")
_OWN_CGROUPS: Final = Path("/proc/self/cgroup")


def wants_logs(environ: Mapping[str, str]) -> bool:
    """Return whether the user has asked for a log of Terraform or of a provider."""
    return any(
        name.startswith("TF_LOG") and name != "TF_LOG_PATH" and level.lower() not in ("", "off")
        for name, level in environ.items()
    )


def log_variable(provider: str) -> str:
    """Return the variable with the level of a provider's own log, for a name such as "aws"."""
    return f"TF_LOG_PROVIDER_{provider.upper().replace('-', '_')}"


def with_defaults(environ: Mapping[str, str], providers: Iterable[str] = ()) -> dict[str, str]:
    """Turn off unread logs, and collect garbage less often. The user's own values stay."""
    defaults: dict[str, str] = {}
    if not wants_logs(environ):
        defaults |= dict.fromkeys([*_SDK_LOGS, *map(log_variable, providers)], "off")
    if "GOMEMLIMIT" not in environ and has_memory_to_spare():
        defaults |= _FEWER_COLLECTIONS
    return defaults | dict(environ)


@cache
def has_memory_to_spare() -> bool:
    """Return whether the machine is large, and no container limits this process to a part of it.

    A limit may have been chosen to just fit Terraform, however high it is.
    """
    machine = sysconf("SC_PHYS_PAGES") * sysconf("SC_PAGE_SIZE")
    try:
        return machine >= _AMPLE_BYTES and all(limit >= machine for limit in _memory_limits())
    except (OSError, ValueError):
        return False


def _memory_limits() -> Iterable[int]:
    """Yield the limits of this process's control group, and of the groups above it."""
    lines = _OWN_CGROUPS.read_text(encoding="utf-8").splitlines() if _OWN_CGROUPS.exists() else []
    for line in lines:
        _, controllers, name = line.split(":", 2)
        if controllers == "":
            top, file_name = _CGROUPS, "memory.max"
        elif "memory" in controllers.split(","):  # version 1 of control groups
            top, file_name = _CGROUPS / "memory", "memory.limit_in_bytes"
        else:
            continue
        group = Path(name.lstrip("/"))
        for file in (top / each / file_name for each in (group, *group.parents)):
            if file.exists() and (limit := file.read_text(encoding="ascii").strip()) != "max":
                yield int(limit)
