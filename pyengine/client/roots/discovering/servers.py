"""Choose the credentials of each root module, and query the states of many roots in batches.

A repository can have thousands of roots, on several servers. Roots with the same server,
credentials and Kilolock environment share a request. If the server rejects it because of one state,
the request is halved until that state is found, so that only its root fails.
"""

import os
import uuid
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Final
from urllib.parse import parse_qsl, urlsplit

import msgspec
from msgspec import Struct

from pyengine.client.configuration.values.data_files import repository_of
from pyengine.client.invocation import Invocation
from pyengine.client.planning.preparing.state_client import StateClient
from pyengine.client.planning.reporting.unfinished_runs import (
    UnfinishedRun,
)
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.terraform.backend import ADDRESSES
from pyengine.errors import KilolockError
from pyengine.settings import Settings, load
from pyengine.settings.project_file import find_project_file
from pyengine.settings.state_url import StateUrl, split
from pyengine.settings.trust import is_vouched_for, same_server
from pyengine.text.pasted import read_trimmed

# A root, whose credentials are used, and the state that it needs.
Wanted = tuple[DiscoveredRoot, StateUrl]

_BATCH_SIZE: Final = 500
# These errors concern only one of the states in a request.
_SINGLE_STATE_ERRORS: Final = (
    *("forbidden", "invalid_request", "slice_not_found", "environment_not_found"),
    "unsupported_capability",
)


class StateHead(Struct, frozen=True):
    """The current version of a state or slice: a row of kl.state_heads."""

    # The server's own name for the state, as in `kl list`.
    name: str
    # 0 if the state does not exist.
    version_no: int
    # A request returns either this digest of the contents, or the digest of each output by name. A
    # missing or encrypted state has neither.
    digest: str | None
    outputs: dict[str, str] | None
    # Whether the providers show that OpenTofu has written it. This comes only with `digest`.
    is_tofu: bool = False


class Servers:
    """The settings of each root, and the requests that cover many roots."""

    def __init__(
        self, invocation: Invocation, options: Mapping[str, object], *, runs_terraform: bool
    ) -> None:
        """Take the connection `options` of the command line.

        If the command `runs_terraform`, TF_HTTP_PASSWORD reaches every root's server anyway, so kl
        may send it too.
        """
        self.invocation = invocation
        self.options = options
        self._env = dict(os.environ)
        self._runs_terraform = runs_terraform
        # The URL of the server that the user has named explicitly, or "".
        self.named = str(options.get("state_url") or read_trimmed(self._env, "KL_STATE_URL"))
        if self.named and split(self.named)[1]:
            raise KilolockError(
                "invalid_configuration",
                "with -recursive or -root, KL_STATE_URL and -state-url can name only a server, not"
                " a state",
            )

        # Roots with the same `_key` share their settings, which are loaded once.
        self._keys: dict[DiscoveredRoot, str] = {}
        self._settings: dict[str, Settings] = {}

    def settings(self, root: DiscoveredRoot) -> Settings:
        """Return the settings that `kl plan` would have in an initialized root."""
        return replace(self._settings[self._key(root)], state_url=root.url)

    def call(self, root: DiscoveredRoot, function: str, /, **arguments: Any) -> Any:  # noqa: ANN401
        """Call a function of `kl` on a root's server, with that root's credentials."""
        return self.invocation.connections.call_server(self.settings(root), function, **arguments)

    def state_of(self, root: DiscoveredRoot) -> StateClient:
        """Return a client for a root's own state."""
        return StateClient(self.invocation, self.settings(root))

    def _key(self, root: DiscoveredRoot) -> str:
        """Return a key that is equal for the roots that share credentials and a .kl.toml.

        The first root with a key also loads the settings for that key.
        """
        if root in self._keys:
            return self._keys[root]

        assert root.address is not None
        backend = {**(root.recorded_backend() or {}), **root.backend}
        url = urlsplit(root.url)
        origin = (root.address.server, url.netloc, find_project_file(root.directory))
        query = [(name, value) for name, value in parse_qsl(url.query) if name != "slice"]
        arguments = [(name, value) for name, value in backend.items() if name not in ADDRESSES]
        key = repr((origin, query, sorted(arguments)))

        self._keys[root] = key
        if key not in self._settings:
            self._settings[key] = self._load(root, backend)
        return key

    def _load(self, root: DiscoveredRoot, backend: Mapping[str, Any]) -> Settings:
        """Load a root's settings, but withhold the user's token from an untrusted server.

        Anyone who can edit a backend block could otherwise have the token sent to their own host.
        """
        env = self._env
        found = load(self.options, env=env, cwd=root.directory, backend_only=True, recorded=backend)
        if found.token_is_trusted or same_server(root.url, self.named):
            return found

        # The user vouches for a server with `kl login` or TF_HTTP_ADDRESS.
        may_inherit = self._runs_terraform or is_vouched_for(root.url, env)
        inherited_password = env.get("TF_HTTP_PASSWORD") if may_inherit else None
        password = backend.get("password") or inherited_password
        is_withheld = bool(found.token) and found.token != password
        return replace(found, token=password, token_withheld=is_withheld)

    def heads(self, wanted: Sequence[Wanted], *, outputs: bool) -> list[StateHead | KilolockError]:
        """Return the head of each state, or the error that prevents reading it.

        With `outputs`, the heads have only output digests, for which `outputs:read` is enough.
        """
        slices = [address.slice for _, address in wanted]
        rows = self._call_batched("state_heads", wanted, {"slices": slices}, outputs=outputs)
        return [
            row if isinstance(row, KilolockError) else msgspec.convert(row, StateHead)
            for row in rows
        ]

    def match(
        self, digests: Mapping[DiscoveredRoot, list[str]], *, refresh: bool | None
    ) -> set[tuple[DiscoveredRoot, str]]:
        """Return the digests that have a receipt, with their roots.

        `refresh` says whether the plan that is to be skipped would refresh. If so, a receipt counts
        only if providers have read the root's objects since their last write. If not, any receipt
        counts unless it was recorded with drift. With None, neither condition applies.
        """
        pairs = [(root, digest) for root in digests for digest in digests[root]]
        wanted = own_states(root for root, _ in pairs)
        arrays = {"digests": [digest for _, digest in pairs]}
        rows = self._call_batched("match_root_receipts", wanted, arrays, refresh=refresh)
        return {pair for pair, row in zip(pairs, rows, strict=True) if row is True}

    def recorded_reads(self, wanted: Sequence[Wanted]) -> list[dict[str, str]]:
        """Return for each state the state that each of its data sources has read.

        A failure counts as no record: the root's own plan then shows its reads.
        """
        rows = self._call_batched("recorded_reads", wanted, {})
        return [{} if isinstance(row, KilolockError) else row["reads"] for row in rows]

    def unfinished_runs(self, wanted: Sequence[Wanted]) -> list[list[UnfinishedRun]]:
        """Return the unfinished runs of each state, or none if its server cannot tell."""
        slices = [address.slice for _, address in wanted]
        rows = self._call_batched("unfinished_runs", wanted, {"slices": slices})
        return [[] if isinstance(row, KilolockError) else row["runs"] for row in rows]

    def record_clean_plans(self, heads: Mapping[DiscoveredRoot, StateHead], commit: str) -> None:
        """Record that a commit agrees with the states of some roots. A failure loses only that."""
        wanted = own_states(heads)
        arrays = {
            "slices": [address.slice for _, address in wanted],
            "version_nos": [str(heads[root].version_no) for root, _ in wanted],
        }
        self._call_batched("record_clean_plans", wanted, arrays, git_commit=commit)

    def review_keys(
        self, roots: Iterable[DiscoveredRoot], review_id: str
    ) -> dict[DiscoveredRoot, bytes]:
        """Return the key of each root for the digests of one review. Raises KilolockError."""
        wanted = own_states(roots)
        slices = [address.slice for _, address in wanted]
        rows = self._call_batched("review_keys", wanted, {"slices": slices}, review_id=review_id)
        keys = {}
        for (root, _), row in zip(wanted, rows, strict=True):
            if isinstance(row, KilolockError):
                raise row
            keys[root] = bytes.fromhex(row["key"])
        return keys

    def siblings(self, roots: Iterable[DiscoveredRoot]) -> tuple[str, dict[StateUrl, str]]:
        """Return the repository's ID, and the recorded directory of each state with resources.

        The result covers all states that earlier runs found in the same repository as these roots.
        The ID is the most common one in those records, or a new one if there are none.
        """
        wanted = own_states(roots)
        repositories: Counter[str] = Counter()
        found: dict[StateUrl, str] = {}
        for positions in self._groups(wanted):
            root, first = wanted[positions[0]]
            states = [wanted[position][1].state for position in positions]
            try:
                rows = self.call(root, "sibling_roots", states=states)
            except KilolockError as exc:
                if exc.code != "forbidden":  # a token for a slice sees no other state
                    raise
                continue
            repositories.update(row["repository"] for row in rows)
            for row in rows:
                if row["has_resources"]:
                    found[StateUrl(first.server, row["name"], row["slice"])] = row["directory"]

        if not repositories:
            return str(uuid.uuid4()), found
        repository_id, _ = repositories.most_common(1)[0]
        return repository_id, found

    def _call_batched(
        self,
        function: str,
        wanted: Sequence[Wanted],
        arrays: dict[str, list[str]],
        **common: str | bool | None,
    ) -> list[Any]:
        """Call a SQL function, and return one result or error for each state in `wanted`.

        Each argument in `arrays` has an element for each state, and is split with the request. The
        `common` arguments go into every request.
        """
        arrays = {"states": [address.state for _, address in wanted]} | arrays
        results: dict[int, Any] = {}

        def send(positions: Sequence[int]) -> list[Any]:
            if len(positions) <= _BATCH_SIZE:
                root, _ = wanted[positions[0]]
                given = {
                    name: [array[position] for position in positions]
                    for name, array in arrays.items()
                }
                try:
                    return list(self.call(root, function, **given, **common))
                except KilolockError as exc:
                    if exc.code not in _SINGLE_STATE_ERRORS or len(positions) == 1:
                        return [exc] * len(positions)

            # The request is too large, or one of its states was rejected.
            half = len(positions) // 2
            return send(positions[:half]) + send(positions[half:])

        for group in self._groups(wanted):
            results |= zip(group, send(group), strict=True)
        return [results[position] for position in range(len(wanted))]

    def _groups(self, wanted: Sequence[Wanted]) -> list[list[int]]:
        """Group the positions that can share a request. Environments may be in other databases."""
        groups = defaultdict(list)
        for position, (root, address) in enumerate(wanted):
            groups[self._key(root), address.environment].append(position)
        return list(groups.values())


def own_states(roots: Iterable[DiscoveredRoot]) -> list[Wanted]:
    """Return each root that has an address with its own state."""
    return [(root, root.address) for root in roots if root.address]


def recorded_path(directory: Path, top: Path) -> str:
    """Return a directory as the server records it: relative to the git checkout, if any."""
    repository = repository_of(top)
    return (directory.relative_to(repository) if repository else directory).as_posix()
