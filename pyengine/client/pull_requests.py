"""Read the pull request of a job from the variables of Atlantis, GitHub Actions or GitLab.

The checkout cannot tell: Atlantis merges every pull request into a local branch with the target's
name, and the others detach HEAD.
"""

import re
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct

from pyengine.client.text import as_web_url
from pyengine.text.pasted import read_trimmed

# Atlantis gives a number below 1 to a command without a pull request.
_NUMBER: Final = re.compile(r"[1-9][0-9]{0,8}")
_GITHUB_REF: Final = re.compile(r"refs/pull/(\d+)/\w+")
# For these events, GITHUB_REF names a branch.
_GITHUB_EVENTS: Final = ("pull_request_target", "issue_comment")


class PullRequest(Struct, frozen=True):
    """A pull request or a merge request. The field names are stored."""

    number: int
    url: str | None = None
    # The branch with its commits, and the one into which it will be merged.
    branch: str | None = None
    target: str | None = None


class _Subject(Struct):
    """The pull request or the issue of a GitHub event."""

    number: int
    state: str = "open"
    # An issue has this field if it is a pull request.
    pull_request: object = None


class _Event(Struct):
    pull_request: _Subject | None = None
    issue: _Subject | None = None


def find_pull_request(env: Mapping[str, str]) -> PullRequest | None:
    """Return the pull request for which the command runs, if any."""
    read = partial(read_trimmed, env)
    if number := read("PULL_NUM"):
        url = read("PULL_URL")
        branch, target = read("HEAD_BRANCH_NAME"), read("BASE_BRANCH_NAME")
    elif number := read("CI_MERGE_REQUEST_IID"):
        url = f"{read('CI_MERGE_REQUEST_PROJECT_URL')}/-/merge_requests/{number}"
        branch = read("CI_MERGE_REQUEST_SOURCE_BRANCH_NAME")
        target = read("CI_MERGE_REQUEST_TARGET_BRANCH_NAME")
    elif number := _find_github_number(env):
        url = f"{read('GITHUB_SERVER_URL')}/{read('GITHUB_REPOSITORY')}/pull/{number}"
        branch, target = read("GITHUB_HEAD_REF"), read("GITHUB_BASE_REF")
    else:
        return None

    if not _NUMBER.fullmatch(number):
        return None
    return PullRequest(int(number), as_web_url(url), _as_branch(branch), _as_branch(target))


def _find_github_number(env: Mapping[str, str]) -> str:
    read = partial(read_trimmed, env)
    if ref := _GITHUB_REF.fullmatch(read("GITHUB_REF")):
        return ref[1]
    if read("GITHUB_EVENT_NAME") not in _GITHUB_EVENTS:
        return ""
    try:
        event = msgspec.json.decode(Path(read("GITHUB_EVENT_PATH")).read_bytes(), type=_Event)
    except (OSError, msgspec.DecodeError):
        return ""

    is_comment = event.issue is not None and event.issue.pull_request is not None
    subject = event.issue if is_comment else event.pull_request
    # The job of a closed pull request applies the default branch.
    return str(subject.number) if subject and subject.state == "open" else ""


def _as_branch(name: str) -> str | None:
    return name if name and name.isprintable() else None
