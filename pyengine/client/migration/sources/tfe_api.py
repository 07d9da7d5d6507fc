"""Read the workspaces and state versions of HCP Terraform or Terraform Enterprise.

The API returns 404 both for what does not exist and for what the token may not read. Only a
workspace's `permissions` tell the two apart.
"""

import os
import re
from collections.abc import Iterator, Mapping
from datetime import datetime
from functools import cached_property
from pathlib import Path
from typing import Annotated, Any, Final, TypeVar
from urllib.parse import quote

import msgspec
from msgspec import UNSET, Meta, Struct, UnsetType

from pyengine.client.migration.sources.service import HiddenError, Service, service_error
from pyengine.provider.credentials import find_token
from pyengine.settings.values import invalid

T = TypeVar("T")

_PAGE_SIZE: Final = 100  # the largest that the API allows
# The reason that a local plan or apply gives for its lock, which it holds as a user.
_OWN_REASON: Final = re.compile(r"Locked by (?:Terraform|OpenTofu)")


class _Reference(Struct):
    id: str
    type: str = ""


class _Relationship(Struct):
    data: _Reference | UnsetType | None = UNSET


class _Relationships(Struct, rename="kebab"):
    # Some compatible servers lack this one.
    current_state_version: _Relationship = msgspec.field(default_factory=_Relationship)
    locked_by: _Relationship = msgspec.field(default_factory=_Relationship)


class _Permissions(Struct, rename="kebab"):
    # Of a workspace.
    can_read_state_versions: bool | None = None
    # Of an organization. Only its owners have it.
    can_destroy: bool | None = None


class _Attributes(Struct, rename="kebab"):
    name: str
    locked: bool = False
    locked_reason: str | UnsetType | None = UNSET
    execution_mode: str | None = None
    permissions: _Permissions = msgspec.field(default_factory=_Permissions)


class Workspace(Struct):
    """A workspace, as the API lists it."""

    id: str
    attributes: _Attributes
    relationships: _Relationships = msgspec.field(default_factory=_Relationships)

    @property
    def name(self) -> str:
        """Return the name by which blocks and readers know it."""
        return self.attributes.name

    @property
    def runs_remotely(self) -> bool:
        """Return whether its plans may get variables from the service."""
        return self.attributes.execution_mode != "local"

    @property
    def writer(self) -> str | None:
        """Describe the holder of its lock, unless that is a person who only keeps others out."""
        if not self.attributes.locked:
            return None
        holder, reason = self.relationships.locked_by.data, self.attributes.locked_reason
        holder_type = holder.type if isinstance(holder, _Reference) else ""
        if holder_type == "runs":
            return "a run holds the workspace's lock"
        if isinstance(reason, str) and _OWN_REASON.fullmatch(reason):
            return "Terraform holds the workspace's lock"
        if holder_type in ("users", "teams") and reason is not UNSET:
            return None
        return "Terraform may hold the workspace's lock; if a person does, unlock it"

    @property
    def has_unexplained_lock(self) -> bool:
        """Return whether a lock that passes for a person's may be that of a local apply.

        Terraform sends its reason in an undocumented field, which a server may ignore.
        """
        return self.attributes.locked and not self.writer and not self.attributes.locked_reason


class _VersionAttributes(Struct, rename="kebab"):
    created_at: Annotated[datetime, Meta(tz=True)]
    serial: int | None = None
    status: str | None = None
    size: int | None = None
    # These URLs are secrets. The last two exist only with customer-held keys.
    hosted_state_download_url: str | None = None
    encrypted_state_download_url: str | None = None
    sanitized_state_download_url: str | None = None


class StateVersion(Struct):
    """A state version. A rollback repeats a serial, so only the ID identifies one."""

    id: str
    attributes: _VersionAttributes

    @property
    def position(self) -> tuple[datetime, int]:
        """Return the key that sorts versions from old to new."""
        return self.attributes.created_at, self.attributes.serial or 0


class _Pagination(Struct, rename="kebab"):
    next_page: int | None = None


class _PageMeta(Struct):
    pagination: _Pagination = msgspec.field(default_factory=_Pagination)


class _Document(Struct):
    data: Any
    meta: _PageMeta = msgspec.field(default_factory=_PageMeta)


class _Described(Struct):
    """A project or an organization."""

    id: str
    attributes: _Attributes


class Organization:
    """One organization, with Terraform's token for its host. Methods raise KilolockError."""

    def __init__(self, host: str, name: str) -> None:
        """Find the token, and send no request. Without a token, the host is never contacted."""
        token = find_token(host, os.environ, Path.home())
        if not token:
            raise invalid(f"Terraform has no token for {host}; run: terraform login {host}")
        self.service = Service(host, token, f"Terraform's token for {host}")
        self._name = name
        self._path = f"organizations/{quote(name, safe='')}"

    def workspaces(self, filters: Mapping[str, str] | None = None) -> list[Workspace]:
        """Return the workspaces that the token sees."""
        try:
            return list(self._list(Workspace, f"{self._path}/workspaces", filters or {}))
        except HiddenError:
            raise service_error(
                f"{self.service.host} has no organization {self._name} that the token may read"
            ) from None

    def workspace(self, name: str) -> Workspace | None:
        """Return a workspace, or None if the token does not see it."""
        try:
            return self._get(Workspace, f"{self._path}/workspaces/{quote(name, safe='')}")
        except HiddenError:
            return None

    def project_id(self, name: str) -> str | None:
        """Return the ID of a project, or None if the token does not see it."""
        projects = self._list(_Described, f"{self._path}/projects", {"filter[names]": name})
        return next((project.id for project in projects if project.attributes.name == name), None)

    def shows_all_workspaces(self) -> bool:
        """Return whether the token is known to see every workspace."""
        try:
            return bool(self._get(_Described, self._path).attributes.permissions.can_destroy)
        except HiddenError:
            return False

    def current_id(self, workspace: Workspace) -> str | None:
        """Return the ID of the current version, or None without a state. Raises HiddenError."""
        listed = workspace.relationships.current_state_version.data
        may_read = workspace.attributes.permissions.can_read_state_versions
        if may_read is False:
            raise HiddenError("the token may not read this workspace's state versions")
        if listed is not UNSET:
            return listed.id if listed else None
        try:
            return self.current_version(workspace).id
        except HiddenError:
            if may_read:
                return None
            raise

    def current_version(self, workspace: Workspace) -> StateVersion:
        """Return the current version, which need not be the newest. Raises HiddenError."""
        path = f"workspaces/{quote(workspace.id, safe='')}/current-state-version"
        return self._get(StateVersion, path)

    def versions(self, workspace: Workspace) -> list[StateVersion] | None:
        """Return all versions in any order, or None if the server does not list them."""
        filters = {
            "filter[organization][name]": self._name,
            "filter[workspace][name]": workspace.name,
        }
        try:
            return list(self._list(StateVersion, "state-versions", filters))
        except HiddenError:
            return None

    @cached_property
    def _base(self) -> str:
        """Return the URL of the API, with a final slash."""
        host = self.service.host
        try:
            path = self.service.read_json(dict[str, Any], "/.well-known/terraform.json")["tfe.v2"]
        except (HiddenError, KeyError):
            raise service_error(f"{host} does not offer the API of HCP Terraform") from None
        url = self.service.resolve(str(path))
        if not self.service.is_own(url):
            raise service_error(f"{host} has its API on another host; use {url.netloc.decode()}")
        return f"{str(url).rstrip('/')}/"

    def _get(self, shape: type[T], path: str) -> T:
        return self._convert(self.service.read_json(_Document, self._base + path).data, shape)

    def _list(self, shape: type[T], path: str, filters: Mapping[str, str]) -> Iterator[T]:
        number = 1
        while True:
            paging = {"page[size]": str(_PAGE_SIZE), "page[number]": str(number)}
            page = self.service.read_json(_Document, self._base + path, {**filters, **paging})
            for row in self._convert(page.data, list[Any]):
                yield self._convert(row, shape)
            following = page.meta.pagination.next_page
            if not following:
                return
            if following <= number:
                raise service_error(f"{self.service.host} repeats a page of a listing")
            number = following

    def _convert(self, data: object, shape: type[T]) -> T:
        try:
            return msgspec.convert(data, shape)
        except msgspec.ValidationError as exc:  # it names a field, and no value
            raise service_error(f"unexpected response from {self.service.host}: {exc}") from None
