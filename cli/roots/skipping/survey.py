"""Decide for all root modules at once which of them `-changed` need not plan."""

from collections.abc import Sequence

from cli.roots.finding.repository import Repository
from cli.roots.finding.servers import recorded_path
from cli.roots.root import DiscoveredRoot
from cli.roots.skipping import inputs as skipping
from cli.terraform.binary import find_binary
from pyengine.errors import KilolockError


class Survey:
    """reasons: why each root must be planned, or None. relying: its skip needs assume_unchanged."""

    def __init__(self, repository: Repository, *, changed: bool) -> None:
        """A root whose inputs cannot be read gets an error."""
        self._repository = repository
        self.inputs: dict[DiscoveredRoot, skipping.Inputs] = {}
        self.reasons: dict[DiscoveredRoot, str | None] = dict.fromkeys(
            repository.roots, "-changed is not given"
        )
        self.relying: set[DiscoveredRoot] = set()
        for root in repository.roots if changed else ():
            try:
                if root.checkout and root not in repository.errors:
                    settings = repository.servers.settings(root)
                    binary = find_binary(root.directory, root.directory, settings)
                    self.inputs[root] = skipping.read_inputs(
                        root, root.checkout, root.checkout.variables, binary, settings
                    )
            except (KilolockError, OSError) as exc:
                repository.errors[root] = str(exc)
        self._judge(list(self.inputs))

    def judge_again(self, root: DiscoveredRoot) -> None:
        """Decide again for a root, with the outputs that an upstream apply has just written."""
        self._repository.read_upstream([root])
        self._judge([root] if root in self.inputs else [])

    def _judge(self, roots: Sequence[DiscoveredRoot]) -> None:
        repository, digests = self._repository, {}
        for root in roots:
            head, inputs = repository.heads[root], self.inputs[root]
            self.relying.discard(root)
            self.reasons[root] = reason = (
                inputs.reason
                or skipping.find_unusable_state(head)
                or skipping.find_unseen_read(root, repository.upstream)
            )
            if not reason:
                place = recorded_path(root.directory, repository.top)
                digests[root] = skipping.digests(root, place, inputs, head, repository.upstream)
        wanted = [(root, root.address) for root in digests if root.address for _ in digests[root]]
        matched = iter(repository.servers.match(wanted, [d for ds in digests.values() for d in ds]))
        for root, own in digests.items():
            *found, relies = [next(matched) for _ in own]
            self.reasons[root] = None if found[-1] else skipping.REASONS[found.index(False)]
            if found[-1] and relies:
                self.relying.add(root)
