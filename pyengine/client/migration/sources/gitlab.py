"""Read the states of a GitLab project.

`store.Source` documents the public methods. A key is the name of a state. Only GraphQL lists the
states, and it dates only their current versions, so no earlier version is imported.

A state's address may have the project's path or its ID. So that the server can link readers of
both, an origin has both: gitlab://HOST/PATH/-/ID/NAME.
"""

import os
from collections.abc import Collection, Iterator
from datetime import datetime
from typing import Annotated, Final
from urllib.parse import quote

import msgspec
from msgspec import Meta, Struct

from pyengine.client.migration.sources.kinds import GITLAB
from pyengine.client.migration.sources.service import (
    Service,
    service_error,
    split_location,
)
from pyengine.client.migration.sources.service_locations import normal_host
from pyengine.client.migration.sources.store import (
    NO_HISTORY,
    ListedFile,
    Presence,
    Revision,
    gone,
    keys_below,
    state_name,
)
from pyengine.settings.values import invalid
from pyengine.text.pasted import read_trimmed

_FIELDS: Final = "name lockedAt deletedAt latestVersion { id serial createdAt }"
_ALL_STATES: Final = """
query ($path: ID!, $after: String) {
  project(fullPath: $path) {
    id
    terraformStates(first: 100, after: $after) {
      pageInfo { hasNextPage endCursor }
      nodes { FIELDS }
    }
  }
}""".replace("FIELDS", _FIELDS)
_ONE_STATE: Final = """
query ($path: ID!, $name: String!) {
  project(fullPath: $path) { id terraformState(name: $name) { FIELDS } }
}""".replace("FIELDS", _FIELDS)
_ACCESS: Final = "it needs the scope read_api and the role Developer"
_Time = Annotated[datetime, Meta(tz=True)]


class _Version(Struct, rename="camel"):
    id: str
    serial: int
    created_at: _Time


class _State(Struct, rename="camel"):
    name: str
    locked_at: _Time | None
    # A deleted state stays listed for some days.
    deleted_at: _Time | None
    # None for a state that was only locked.
    latest_version: _Version | None

    @property
    def current(self) -> _Version | None:
        return None if self.deleted_at else self.latest_version


class _PageInfo(Struct, rename="camel"):
    has_next_page: bool
    end_cursor: str | None


class _Page(Struct, rename="camel"):
    page_info: _PageInfo
    nodes: list[_State]


class _Project(Struct, rename="camel"):
    id: Annotated[str, Meta(pattern=r"/\d+\Z")]
    terraform_states: _Page | None = None
    terraform_state: _State | None = None


class _Data(Struct):
    project: _Project | None = None


class _Error(Struct):
    message: str


class _Response(Struct):
    data: _Data | None = None
    errors: list[_Error] = msgspec.field(default_factory=list)


class GitLabProject:
    """A `StateSource` at gitlab://HOST/PROJECT. A revision's ID is that of its version."""

    def __init__(self, location: str, *, is_named_by_user: bool) -> None:
        """GITLAB_TOKEN belongs to no host, so a host from the database must be in GITLAB_HOST."""
        host, path = split_location(location, GITLAB)
        if "/" not in path:
            raise invalid(f"in {GITLAB.form}, give the project's path, such as acme/infra")
        named = read_trimmed(os.environ, "GITLAB_HOST").removeprefix("https://").rstrip("/")
        if not is_named_by_user and normal_host(named) != host:
            raise invalid(f"to let kl send GITLAB_TOKEN to {host}, set GITLAB_HOST to that host")
        token = read_trimmed(os.environ, "GITLAB_TOKEN")
        if not token:
            raise invalid(f"set GITLAB_TOKEN to an access token for {host}; {_ACCESS}")

        self.url = f"gitlab://{host}/{path}"
        self._path = path
        self._service = Service(host, token, "GITLAB_TOKEN")
        self._id = ""  # every response has it, so a request must precede `location`
        self._listed: dict[str, _State] = {}
        # The serial of each version that `revisions` has returned, by its ID.
        self._serials: dict[str, int] = {}

    def find(self, origins: Collection[str]) -> Iterator[ListedFile]:
        self._listed = {state.name: state for state in self._states()}
        if not self._listed:  # with a lower role, the list is empty, and there is no error
            raise service_error(f"the token sees no state in {self.url}; {_ACCESS}")
        imported = keys_below(self.location(""), "", origins)
        for key in sorted(self._listed.keys() | imported):
            state, name = self._listed.get(key), state_name(key)
            if state and state.current:
                yield ListedFile(key, name, is_known_state=True)
            elif state and state.deleted_at:
                yield ListedFile(key, name, is_known_state=True, presence=Presence.DELETED)
            elif key in imported:
                yield ListedFile(key, name, is_known_state=True, presence=Presence.UNLISTED)
            else:
                yield ListedFile(key, name, ignored_as="unused")

    def read_start(self, key: str) -> bytes:  # noqa: ARG002
        return b""  # every entry is a known state

    def is_listed_as(self, key: str, revision_id: str) -> bool:
        return [revision.id for revision in self.listed_revisions(key)] == [revision_id]

    def listed_lock(self, key: str) -> str | None:
        return _describe_lock(self._listed.get(key))

    def listed_revisions(self, key: str) -> list[Revision]:
        return self._revisions_of(self._listed.get(key))

    def location(self, key: str) -> str:
        return f"{self.url}/-/{self._id}/{key}"

    def lock(self, key: str) -> str | None:
        return _describe_lock(self._state(key))

    def locked_at(self, key: str) -> datetime | None:
        state = self._state(key)
        return state.locked_at if state else None

    def is_current(self, key: str, revision_id: str) -> bool:
        revisions = self.revisions(key)
        if not revisions:
            raise gone(self.location(key))
        return revisions[0].id == revision_id

    def revisions(self, key: str) -> list[Revision]:
        return self._revisions_of(self._state(key))

    def read(self, key: str, revision: Revision) -> bytes:
        # This route takes a dot for the start of a file extension.
        name = quote(key, safe="").replace(".", "%2E")
        state = f"/api/v4/projects/{self._id}/terraform/state/{name}"
        return self._service.download(f"{state}/versions/{self._serials[revision.id]}")

    def _revisions_of(self, state: _State | None) -> list[Revision]:
        version = state.current if state else None
        if version is None:
            return []
        self._serials[version.id] = version.serial
        is_first = version.serial <= 1  # Terraform begins with 0 or 1, depending on its release
        return [Revision(version.id, version.created_at, "" if is_first else NO_HISTORY)]

    def _states(self) -> Iterator[_State]:
        cursor = None
        while page := self._query(_ALL_STATES, after=cursor).terraform_states:
            yield from page.nodes
            if not page.page_info.has_next_page:
                return
            if page.page_info.end_cursor in (None, cursor):
                raise service_error(f"{self._service.host} repeats a page of a listing")
            cursor = page.page_info.end_cursor
        raise service_error(f"the token may not list the states of {self.url}; {_ACCESS}")

    def _state(self, key: str) -> _State | None:
        return self._query(_ONE_STATE, name=key).terraform_state

    def _query(self, query: str, **variables: str | None) -> _Project:
        body = {"query": query, "variables": {"path": self._path, **variables}}
        response = self._service.read_json(_Response, "/api/graphql", body=body)
        if response.errors:
            raise service_error(f"{self._service.host}: {response.errors[0].message}")
        project = response.data.project if response.data else None
        if project is None:
            raise service_error(
                f"{self.url} does not exist, or the token may not read it; {_ACCESS}"
            )
        self._id = project.id.rpartition("/")[2]
        return project


def _describe_lock(state: _State | None) -> str | None:
    if state is None or state.locked_at is None or state.deleted_at:
        return None
    return f"in GitLab since {state.locked_at:%Y-%m-%d %H:%M %Z}"
