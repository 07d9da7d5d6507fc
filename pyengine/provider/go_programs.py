"""The environment in which Terraform and its providers, which are Go programs, waste least time."""

import re
from collections.abc import Iterable, Mapping
from functools import cache
from itertools import product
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
# By default, about half of a Go program's peak is garbage. So a program that fits the memory can
# work in this part of it. The limit is soft: a program that needs more only collects more often.
_SHARE_OF_ONE_PROGRAM: Final = 0.6
# The files of a control group, with a pattern for the limit in each. Version 1 also reports the
# limits of those groups above a container that it cannot see.
_LIMITS_OF_VERSION_1: Final = {
    "memory.limit_in_bytes": r"\d+",
    "memory.stat": r"hierarchical_memory_limit (\d+)",
}
_LIMITS_OF_VERSION_2: Final = {"memory.max": r"\d+", "memory.high": r"\d+"}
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
    if "GOMEMLIMIT" not in environ:
        defaults |= collection_settings()
    return defaults | dict(environ)


@cache
def collection_settings() -> Mapping[str, str]:
    """Return the variables for Go's garbage collector on this machine.

    A container's limit may have been chosen to just fit Terraform, however high it is. So
    collections are rarer only on a large machine without one. Everywhere, they become more frequent
    near the end of the memory, which leaves room for kl itself.
    """
    machine = sysconf("SC_PHYS_PAGES") * sysconf("SC_PAGE_SIZE")
    try:
        usable = min([machine, *_memory_limits()])
    except (OSError, ValueError):
        return {}
    soft_limit = {"GOMEMLIMIT": str(int(usable * _SHARE_OF_ONE_PROGRAM))}
    has_memory_to_spare = usable == machine and machine >= _AMPLE_BYTES
    return soft_limit | _FEWER_COLLECTIONS if has_memory_to_spare else soft_limit


def _memory_limits() -> Iterable[int]:
    """Yield the limits of this process's control group, and of the groups above it."""
    lines = _OWN_CGROUPS.read_text(encoding="utf-8").splitlines() if _OWN_CGROUPS.exists() else []
    for line in lines:
        _, controllers, name = line.split(":", 2)
        if controllers == "":
            top, limits = _CGROUPS, _LIMITS_OF_VERSION_2
        elif "memory" in controllers.split(","):
            top, limits = _CGROUPS / "memory", _LIMITS_OF_VERSION_1
        else:
            continue
        group = Path(name.lstrip("/"))
        for each, (file_name, pattern) in product((group, *group.parents), limits.items()):
            if (file := top / each / file_name).exists():
                yield from map(int, re.findall(pattern, file.read_text(encoding="ascii")))
