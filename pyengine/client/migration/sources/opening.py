"""Open the bucket, the container, the service or the directory at a location.

`options` has the values of -endpoint, -dynamodb-table and -workspace-key-prefix. A cloud's SDK is
optional and slow to load, so it is imported only for a location that needs it.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from pyengine.client.migration.sources.directory import Directory
from pyengine.client.migration.sources.kinds import (
    AZURE,
    GCS,
    GITLAB,
    KINDS,
    S3,
    TFE,
    Kind,
    kind_at,
)
from pyengine.client.migration.sources.store import StateSource, Store
from pyengine.client.reporter import Reporter
from pyengine.errors import KilolockError
from pyengine.settings.values import invalid
from pyengine.text.extras import install_command


def open_source(
    location: str,
    options: dict[str, Any],
    reporter: Reporter,
    *,
    is_mirror: bool = False,
    is_named_by_user: bool = True,
) -> StateSource:
    """Return the source to import from. The user has not named a location from the database."""
    kind = kind_at(location)
    if kind is None or kind is S3:
        return open_store(location, options, reporter, is_mirror=is_mirror)
    if options["dynamodb_table"] or list(options["workspace_key_prefix"]) != ["env:"]:
        raise invalid("-dynamodb-table and -workspace-key-prefix apply only to S3")
    if options["endpoint"] and not kind.endpoint_variables:
        raise invalid(f"-endpoint does not apply to {kind.form}, which has the endpoint")

    if kind is TFE:
        from pyengine.client.migration.sources.tfe import TfeOrganization

        return TfeOrganization(location)
    if kind is GITLAB:
        from pyengine.client.migration.sources.gitlab import GitLabProject

        return GitLabProject(location, is_named_by_user=is_named_by_user)
    if kind is GCS:
        if not location.split("/")[2]:
            raise invalid(f"the location must be {GCS.form}")
        with _needing_extra(GCS):
            from pyengine.client.migration.sources.gcs import GcsBucket
        return GcsBucket(location, options["endpoint"])
    with _needing_extra(AZURE):
        from pyengine.client.migration.sources.azure_container import AzureContainer
    return AzureContainer(location)


def open_store(
    location: str,
    options: dict[str, Any],
    reporter: Reporter,
    *,
    is_mirror: bool = False,
) -> Store:
    """Return the S3 bucket or the directory at a location."""
    if kind_at(location) is not S3:
        # The env:/ of a workspace in a downloaded bucket is no URL scheme.
        is_other_url = ":/" in location.partition("env:")[0] or "sig=" in location
        if is_other_url or not location or Path(location).is_file():
            others = ", ".join(kind.form for kind in KINDS if kind is not S3)
            raise invalid(
                f"the location must be {S3.form} or a directory; an import also takes {others}"
            )
        return Directory(Path(location))

    with _needing_extra(S3):
        from botocore.exceptions import MissingDependencyException

        from pyengine.client.migration.sources.bucket import Bucket

    tables, prefixes = options["dynamodb_table"], options["workspace_key_prefix"]
    if not tables:
        reporter.notice("checking only lock files; for a lock table, add -dynamodb-table")
    if is_mirror and list(prefixes) == ["env:"]:
        reporter.notice(
            "looking for workspaces only in env:/; for others, add -workspace-key-prefix"
        )
    try:
        return Bucket(
            location, options["endpoint"], prefixes, tables, reporter, is_mirror=is_mirror
        )
    except KilolockError as exc:
        if isinstance(exc.__cause__, MissingDependencyException):  # as after `aws login`
            raise _missing_extra(S3) from exc
        raise


@contextmanager
def _needing_extra(kind: Kind) -> Iterator[None]:
    try:
        yield
    except ImportError as exc:
        raise _missing_extra(kind) from exc


def _missing_extra(kind: Kind) -> KilolockError:
    advice = install_command(*kind.packages)
    return invalid(f"this location needs Kilolock's extra {kind.extra}; run: {advice}")
