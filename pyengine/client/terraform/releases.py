"""The releases of Terraform and OpenTofu for which kl relies on undocumented behaviour.

Any other release, and every prerelease, takes a slower path that does not rely on it. Before you
raise a limit, read that release's source as described below, and update the table of releases in
docs/reference/compatibility.md.

A release is named as `terraform version` prints it, such as "OpenTofu v1.11.5".
"""

import re
from collections.abc import Mapping
from typing import Final

# The first and the last minor release of 1.x, by product.
_Limits = Mapping[str, tuple[int, int]]

# `plan_file` reads these releases' plan files itself. Compare their planfile.proto with
# tfplan.proto, and look for new fields that describe a change.
_PLAN_FILES: Final[_Limits] = {"Terraform": (5, 17), "OpenTofu": (9, 13)}
# The `init` of these releases skips a provider that TF_REATTACH_PROVIDERS names, and keeps its
# entry in the lock file, as `provider_links` expects. See their providercache/installer.go.
_INIT: Final[_Limits] = {"Terraform": (5, 16), "OpenTofu": (9, 12)}


def has_known_plan_file(release: str) -> bool:
    """Return whether kl can read the release's plan files without `show -json`."""
    return _is_within(_PLAN_FILES, release)


def has_known_init(release: str) -> bool:
    """Return whether kl can keep the release's `init` from installing a cached provider."""
    return _is_within(_INIT, release)


def _is_within(limits: _Limits, release: str) -> bool:
    found = re.fullmatch(r"(\w+) v1\.(\d+)\.\d+", release)
    if found is None or found[1] not in limits:
        return False
    first, last = limits[found[1]]
    return first <= int(found[2]) <= last
