"""Read the states of an organization in HCP Terraform or Terraform Enterprise.

`store.Source` documents the public methods. A key is the name of a workspace. The listing of the
workspaces has their locks and the IDs of their current versions, so an unchanged state costs no
request of its own.
"""

from collections.abc import Collection, Iterator
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final

from pyengine.client.migration.sources.kinds import TFE
from pyengine.client.migration.sources.service import (
    HiddenError,
    service_error,
    split_location,
)
from pyengine.client.migration.sources.store import (
    NO_HISTORY,
    ListedFile,
    Presence,
    Revision,
    UnusableError,
    gone,
    keys_below,
    state_name,
)
from pyengine.client.migration.sources.tfe_api import Organization, StateVersion, Workspace
from pyengine.settings.values import invalid

# A version with such a status never had content, so it is no gap in the history.
_NEVER_UPLOADED: Final = ("pending", "discarded")
_UNSEEN: Final = "the token no longer sees this workspace; if it is gone, run kl delete"


class TfeOrganization:
    """A `StateSource` at tfe://HOST/ORGANIZATION. A revision's ID is that of its state version."""

    def __init__(self, location: str) -> None:
        host, name = split_location(location, TFE)
        if "/" in name:
            raise invalid(f"the location must be {TFE.form}; select workspaces with -only")
        self.url = f"tfe://{host}/{name}"
        self._api = Organization(host, name)
        # The workspaces of `find`, and the IDs of their current versions.
        self._listed: dict[str, Workspace] = {}
        self._current: dict[str, str | None] = {}
        # The versions that `revisions` has returned, by their IDs.
        self._versions: dict[str, StateVersion] = {}

    def find(self, origins: Collection[str]) -> Iterator[ListedFile]:
        self._listed = {workspace.name: workspace for workspace in self._api.workspaces()}
        if not self._listed:
            raise service_error(f"the token sees no workspace in {self.url}")
        imported = keys_below(self.location(""), "", origins)
        for key in sorted(self._listed):
            entry = self._entry(key, is_imported=key in imported)
            yield replace(entry, may_be_locked=self._listed[key].has_unexplained_lock)

        unlisted = sorted(imported - self._listed.keys())
        are_gone = bool(unlisted) and self._api.shows_all_workspaces()
        for key in unlisted:
            if are_gone:
                yield ListedFile(
                    key, state_name(key), is_known_state=True, presence=Presence.UNLISTED
                )
            else:
                yield ListedFile(key, state_name(key), is_known_state=True, problem=_UNSEEN)

    def read_start(self, key: str) -> bytes:  # noqa: ARG002
        return b""  # every entry is a known state

    def is_listed_as(self, key: str, revision_id: str) -> bool:
        return self._current.get(key) == revision_id

    def listed_lock(self, key: str) -> str | None:
        return self._listed[key].writer if key in self._listed else None

    def listed_revisions(self, key: str) -> list[Revision]:
        return self.revisions(key)

    def location(self, key: str) -> str:
        return f"{self.url}/{key}"

    def lock(self, key: str) -> str | None:
        workspace = self._api.workspace(key)
        return workspace.writer if workspace else None

    def locked_at(self, key: str) -> datetime | None:
        # The API gives no time, so a lock never counts as forgotten.
        return datetime.now(UTC) if self.lock(key) else None

    def is_current(self, key: str, revision_id: str) -> bool:
        workspace = self._api.workspace(key)
        current = self._api.current_id(workspace) if workspace else None
        if current is None:
            raise gone(self.location(key))
        return current == revision_id

    def revisions(self, key: str) -> list[Revision]:
        workspace = self._api.workspace(key)
        if workspace is None and key in self._listed:
            raise service_error("the workspace has just been renamed, deleted or hidden; try again")
        if workspace is None or self._api.current_id(workspace) is None:
            return []
        # The history is read second, so that it has all versions before the current one.
        current = self._api.current_version(workspace)
        listed = self._api.versions(workspace)
        # Newer versions are snapshots of an apply that is still running.
        older = {
            version.id: version
            for version in listed or ()
            if version.id != current.id
            and version.position <= current.position
            and version.attributes.status not in _NEVER_UPLOADED
        }
        self._versions |= {**older, current.id: current}
        history = sorted(older.values(), key=lambda version: version.position)
        hidden_history = NO_HISTORY if listed is None else ""
        return [
            *(_revision(version) for version in history),
            _revision(current, hidden_history),
        ]

    def read(self, key: str, revision: Revision) -> bytes:  # noqa: ARG002
        version = self._versions[revision.id].attributes
        if version.encrypted_state_download_url or version.sanitized_state_download_url:
            raise UnusableError("it is encrypted with a customer-held key")
        if (version.status or "").startswith("backing_data_"):
            raise UnusableError("a retention policy has deleted its data")
        if not version.hosted_state_download_url:
            raise UnusableError("its upload is unfinished, or the token may not download it")
        return self._api.service.download(version.hosted_state_download_url)

    def _entry(self, key: str, *, is_imported: bool) -> ListedFile:
        name = state_name(key)
        try:
            self._current[key] = self._api.current_id(self._listed[key])
        except HiddenError as exc:
            return ListedFile(key, name, is_known_state=True, problem=exc.message)
        if self._current[key]:
            return ListedFile(key, name, is_known_state=True)
        if is_imported:  # a new workspace has its name
            return ListedFile(key, name, is_known_state=True, presence=Presence.UNLISTED)
        return ListedFile(key, name, ignored_as="unused")


def _revision(version: StateVersion, hidden_history: str = "") -> Revision:
    attributes = version.attributes
    return Revision(version.id, attributes.created_at, hidden_history, attributes.size)
