"""Find the workspaces of HCP Terraform that a `cloud` or `remote` block selects, for a refresh.

`terraform init` would create a missing workspace, so kl reads the service's API instead. Tags and
execution modes change without a new state version, so the mirror does not have them.
"""

import os
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from pyengine.client.migration.records import BackendState, Import
from pyengine.client.migration.sources.service_locations import (
    DEFAULT_HOST,
    normal_host,
)
from pyengine.client.migration.sources.tfe_api import Organization, Workspace
from pyengine.errors import KilolockError
from pyengine.settings.values import invalid


@dataclass(frozen=True)
class Selection:
    """The workspaces that a block selects, by exactly one of a name, a prefix and tags."""

    is_cloud: bool
    host: str
    organization: str
    name: str
    prefix: str
    # Names, or keys with their values.
    tags: list[str] | dict[str, str]
    project: str

    @classmethod
    def of(cls, kind: str, given: Mapping[str, Any], selected: str | None) -> "Selection":
        """Read the arguments of a block, together with those of its `workspaces`.

        `selected` is the workspace of a table or of the shell. Raises KilolockError if the block
        leaves its workspaces open.
        """
        is_cloud = kind == "cloud"

        def text(name: str, variable: str = "") -> str:
            value = given.get(name) or (os.environ.get(variable, "") if is_cloud else "")
            if not isinstance(value, str):
                raise invalid(f"its {kind} block has no constant {name}")
            return value

        tags = given.get("tags") or []
        values = tags.values() if isinstance(tags, dict) else tags
        if not isinstance(tags, list | dict) or not all(isinstance(tag, str) for tag in values):
            raise invalid(f"its {kind} block has no constant tags")
        name, prefix = text("name"), text("prefix")
        if is_cloud and not name and not tags and selected != "default":
            name = selected or ""  # as TF_WORKSPACE gives it
        organization = text("organization", "TF_CLOUD_ORGANIZATION")
        if not organization or not (name or prefix or tags):
            advice = (
                "set TF_CLOUD_ORGANIZATION, or add a [[root]] table with the workspace's name"
                if is_cloud
                else "run terraform init with its -backend-config"
            )
            raise invalid(f"its {kind} block lacks the organization or the workspaces; {advice}")
        host = normal_host(text("hostname", "TF_CLOUD_HOSTNAME") or DEFAULT_HOST)
        project = text("project", "TF_CLOUD_PROJECT")
        return cls(is_cloud, host, organization, name, prefix, tags, project)

    @property
    def source(self) -> str:
        """Return the location of the organization."""
        return f"tfe://{self.host}/{self.organization}"

    def includes(self, workspace: Workspace) -> bool:
        """Return whether the name or the prefix fits. The service applies the tags."""
        if self.name:
            return workspace.name.lower() == self.name.lower()
        return workspace.name.startswith(self.prefix)

    def state_of(self, workspace: Workspace, imported: Import) -> BackendState:
        """Return an import with the value that terraform.workspace has in its plans."""
        local_name = "default" if self.name else workspace.name.removeprefix(self.prefix)
        has_full_name = self.is_cloud or workspace.runs_remotely
        return BackendState(
            imported.name,
            imported.origin,
            workspace.name if has_full_name else local_name,
            aliases=(local_name, workspace.name),
            runs_remotely=workspace.runs_remotely,
        )


class HostedWorkspaces:
    """Lists each organization once. Methods block, and raise KilolockError."""

    def __init__(self, imports: Iterable[Import]) -> None:
        self._by_origin: dict[str, list[Import]] = defaultdict(list)
        for imported in imports:
            self._by_origin[imported.origin.lower()].append(imported)
        self._organizations: dict[tuple[str, str], Organization] = {}
        # A failure is kept, too, so that an outage does not delay each root module again.
        self._listings: dict[tuple[object, ...], list[Workspace] | KilolockError] = {}

    def find_states(self, selection: Selection) -> list[BackendState]:
        """Return the imports of the selected workspaces."""
        below = f"{selection.source}/".lower()
        if not any(origin.startswith(below) for origin in self._by_origin):
            return []  # without a mirror, the host is not contacted
        filters = dict(self._filters(selection))
        states = []
        for workspace in self._list(selection.host, selection.organization, filters):
            if selection.includes(workspace):
                imports = self._by_origin.get(below + workspace.name.lower(), [])
                states += [selection.state_of(workspace, imported) for imported in imports]
        return states

    def require_workspaces(self, locations: Iterable[str]) -> None:
        """Raise if a plan of a reader would create the workspace at one of these locations."""
        for location in sorted(locations):
            host, organization, name = location.lower().removeprefix("tfe://").split("/", 2)
            listed = self._list(host, organization, {})
            if all(workspace.name.lower() != name for workspace in listed):
                raise invalid(f"it reads {location}, which is missing, and a plan would create")

    def _filters(self, selection: Selection) -> Iterator[tuple[str, str]]:
        """Yield the parameters with which Terraform lists the workspaces for some tags."""
        if not selection.tags:
            return
        yield "search[tags]", ",".join(selection.tags)  # an older server knows only the keys
        if isinstance(selection.tags, dict):
            for index, (key, value) in enumerate(sorted(selection.tags.items())):
                yield f"filter[tagged][{index}][key]", key
                yield f"filter[tagged][{index}][value]", value
        if selection.project:
            organization = self._organization(selection.host, selection.organization)
            project = organization.project_id(selection.project)
            if project is None:
                raise invalid(f"the token sees no project {selection.project}")
            yield "filter[project][id]", project

    def _list(self, host: str, organization: str, filters: dict[str, str]) -> list[Workspace]:
        key = (host, organization, *filters.items())
        if key not in self._listings:
            try:
                self._listings[key] = self._organization(host, organization).workspaces(filters)
            except KilolockError as exc:
                self._listings[key] = exc
        listing = self._listings[key]
        if isinstance(listing, KilolockError):
            raise listing
        return listing

    def _organization(self, host: str, name: str) -> Organization:
        if (host, name) not in self._organizations:
            self._organizations[host, name] = Organization(host, name)
        return self._organizations[host, name]
