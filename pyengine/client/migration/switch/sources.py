"""Compute where the s3, gcs, azurerm and local backends keep a state, from their arguments.

`kl migrate switch` compares that location with the locations that states were imported from. The
backends name their arguments differently, so the package says *bucket* for those in BUCKETS, and
*key* for the one in KEYS. The server looks up a complete location itself (backend_states.sql). The
locations here serve messages, and the search for a backend with unknown arguments.
"""

import posixpath
import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from pyengine.client.migration.sources.store import workspace_key
from pyengine.client.terraform.backend import STATE_FILE

# The arguments that select a state, with their defaults.
ARGUMENTS: Final[Mapping[str, Mapping[str, str | None]]] = {
    "s3": {"bucket": None, "key": None, "workspace_key_prefix": "env:"},
    "gcs": {"bucket": None, "prefix": ""},
    "azurerm": {"storage_account_name": None, "container_name": None, "key": None},
    "local": {"path": STATE_FILE, "workspace_dir": f"{STATE_FILE}.d"},
}
# Those that name the bucket, outermost first, and the one that names the state in it.
BUCKETS: Final = {
    "s3": ("bucket",),
    "gcs": ("bucket",),
    "azurerm": ("storage_account_name", "container_name"),
    "local": (),
}
KEYS: Final = {"s3": "key", "gcs": "prefix", "azurerm": "key", "local": "path"}
SCHEMES: Final = {"s3": "s3://", "gcs": "gs://", "azurerm": "azurerm://"}
LOCATION_ARGUMENTS: Final = {name for names in ARGUMENTS.values() for name in names}
# The arguments that kl may copy into .kl.toml. Any other may be a credential.
PUBLIC_ARGUMENTS: Final = LOCATION_ARGUMENTS | {
    "acl",
    "dynamodb_table",
    "encrypt",
    "impersonate_service_account",
    "kms_key_id",
    "profile",
    "region",
    "resource_group_name",
    "role_arn",
    "subscription_id",
    "tenant_id",
    "use_azuread_auth",
    "use_lockfile",
    "use_oidc",
}
# The server shows this in place of a sensitive argument.
_MASK: Final = "(sensitive value)"


@dataclass(frozen=True)
class SourceState:
    """The arguments that select a state of an old backend, as far as they are known."""

    backend: str
    # The root module, in which relative paths begin.
    directory: Path
    # The backend's ARGUMENTS, and "workspace". None means that the value is unknown.
    values: Mapping[str, str | None]

    @classmethod
    def of(cls, backend: str, directory: Path, given: Mapping[str, Any]) -> "SourceState":
        """Convert a backend's arguments and `workspace`. A missing or null one has its default."""
        values = {
            name: default if given.get(name) is None else given[name]
            for name, default in ARGUMENTS[backend].items()
        }
        values["workspace"] = given.get("workspace") or "default"
        known = {name: value if isinstance(value, str) else None for name, value in values.items()}
        return cls(backend, directory, known)

    @classmethod
    def recorded(cls, row: Mapping[str, Any], directory: Path) -> "SourceState | None":
        """Return the state that a terraform_remote_state block read at its last apply.

        `row` is from kl.external_state_reads. Return None for a backend that kl does not rewrite.
        """
        if row["backend"] not in ARGUMENTS:
            return None
        # A config that is masked as a whole has no arguments.
        given = row["arguments"] or dict.fromkeys(ARGUMENTS[row["backend"]], _MASK)
        source = cls.of(row["backend"], directory, given | {"workspace": row["workspace"]})
        masked = {name: None for name, value in source.values.items() if value == _MASK}
        return source.having(**masked)

    @property
    def unknown(self) -> list[str]:
        """Return the names of the unknown arguments."""
        return [name for name, value in self.values.items() if value is None]

    @property
    def may_be_copied(self) -> bool:
        """Return whether the search also covers downloaded copies of the bucket."""
        return self.backend in ("gcs", "azurerm")

    @property
    def buckets(self) -> list[str]:
        """Return the known values that name the bucket."""
        return [value for name in BUCKETS[self.backend] if (value := self.values[name])]

    @property
    def name(self) -> str:
        """Return the name of the object in its bucket, or the path of a local file."""
        values = {name: value or "" for name, value in self.values.items()}
        key = values[KEYS[self.backend]]
        workspace = values["workspace"]
        match self.backend, workspace:
            case "gcs", _:
                return posixpath.normpath(f"{key}/{workspace}.tfstate".lstrip("/"))
            case "local", "default":
                return str((self.directory / key).resolve())
            case "local", _:
                workspaces = (self.directory / values["workspace_dir"]).resolve()
                return str(workspaces / workspace / STATE_FILE)
            case _, "default":
                return key
            case "azurerm", _:
                return f"{key}env:{workspace}"
        return workspace_key(values["workspace_key_prefix"], workspace, key)

    @property
    def location(self) -> str:
        """Return the URL or path, as `location_of` gives it for an import from there."""
        if self.backend == "local":
            return self.name
        buckets = "/".join(self.values[name] or "*" for name in BUCKETS[self.backend])
        return f"{SCHEMES[self.backend]}{buckets}/{self.name}"

    def having(self, **values: str | None) -> "SourceState":
        """Return a copy with other values."""
        return SourceState(self.backend, self.directory, {**self.values, **values})


def location_of(origin: str) -> str:
    """Return an origin as backend arguments spell it. They do not give the host of Azure's URLs."""
    in_azure = re.sub(r"^https://([^/.]+)\.([^/]*\.)?blob\.[^/]*", r"azurerm://\1", origin)
    return re.sub(r"^https?://[^/]*/", "azurerm://", in_azure)
