"""The one planner of `kl plan` and `kl apply`, with or without a scope.

1. A strategy chooses the first scope (`plain`, `named`, `changed`).
2. Terraform plans the cut configuration over a slice, or else the real directory (`rounds`).
3. The strategy reads the plan. If it widens the scope or pins a dependency, Terraform plans again.

A mistake in kl's analysis ends in an error or in the fallback, never in a different plan.
"""

import os
import re
from collections.abc import Sequence
from functools import partial
from typing import Final, Protocol

from pyengine.client.configuration.cutting.cut import Cut, find_encryption
from pyengine.client.configuration.syntax.addresses import Node, covers, node_of, show
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.planning.caching.entries.probe import Entries
from pyengine.client.planning.guards.verdict import Objection
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.state_client import bookkeeping
from pyengine.client.planning.request import FULL_BY_CHOICE
from pyengine.client.planning.reverts.search import Revert
from pyengine.client.planning.round_options import RoundOptions
from pyengine.client.planning.rounds.one_round import (
    Coverage,
    OnProgress,
    PlanFailedError,
    Round,
    plan_cut,
    plan_directory,
    plan_plain,
)
from pyengine.client.planning.skip_reverts.selection import SkippedReverts
from pyengine.client.terraform import flags as terraform_flags
from pyengine.errors import KilolockError

_PROTOCOLS: Final = ("state-engine", "http")
_VERSION_LINE: Final = re.compile(rb'(?m)^\{.*"type":"version".*\n')


class Strategy(Protocol):
    """Chooses the scope of a plan, widens it between rounds, and reports on the result."""

    flags: list[str]  # for Terraform
    pinned: set[Node]  # dependencies that must not change

    @property
    def entries(self) -> Entries | None:
        """Return the receipts with which a probe can omit instances."""
        ...

    def cut(self) -> Cut:
        """Return the cut for the next round. Raises FallbackError."""
        ...

    def options(self, cut: Cut) -> RoundOptions:
        """Return how Terraform is to plan that cut."""
        ...

    def targets(self, *, native: bool) -> Sequence[str]:
        """Return the addresses for Terraform's -target. `native` is true for a plan of a cut."""
        ...

    def drop_precautions(self) -> bool:
        """Remove the blocks that the scope has only to save a round. Return whether it had any."""
        ...

    def drop_shortcuts(self, failed: RoundOptions) -> bool:
        """Return whether a failed round may succeed as an ordinary plan, and prepare for that."""
        ...

    def revise(self, last: Round) -> bool:
        """Adjust the scope to the result of a round. Return whether Terraform must plan again."""
        ...

    def coverage(self, last: Round) -> Coverage:
        """Return the addresses in which the final plan overlooks no change."""
        ...

    def notices(self, last: Round) -> list[str]:
        """Return the notices that follow the final plan."""
        ...

    def failure_notices(self) -> list[str]:
        """Return the notices that follow Terraform's errors."""
        ...

    def objection(self, last: Round, reverts: Sequence[Revert]) -> Objection | None:
        """Return why the final plan must not be saved or applied as it is."""
        ...

    def verify(self, last: Round) -> bool:
        """Run the full plan and report the differences. Return whether the plans agree."""
        ...


class Planner:
    """Runs the rounds of one plan. Each round lets Terraform plan the current scope."""

    def __init__(self, root: RootModule, *, quiet: bool = False, is_plain: bool = False) -> None:
        """Decide whether a cut can be used. Raises `invalid_configuration` for a bad protocol.

        With `is_plain` (see `Request`), Terraform plans the real directory with the given flags.
        """
        self.root, self._quiet, self._is_plain = root, quiet, is_plain
        self._has_reported = False
        # The items, the writes and the pinned blocks of the previous round.
        self._announced: tuple[set[Node], ...] | None = None
        # The reason for planning the real directory instead of a cut. Once it is set, it applies to
        # all later rounds.
        self.fallback = FULL_BY_CHOICE if is_plain else _find_fallback_reason(root)

    def plan(self, strategy: Strategy, skipped: SkippedReverts | None = None) -> Round:
        """Return the final round. With `skipped`, it leaves out reverts. Raises PlanFailedError."""
        if not self._quiet and terraform_flags.values(strategy.flags, "-lock-timeout"):
            self.root.report_locks()  # the plan may have to wait for them
        self._announced = None
        while True:
            last = self._round(strategy, skipped)
            # The strategy must not widen its scope for a change that is about to be left out.
            if not ((skipped and skipped.revise(last)) or strategy.revise(last)):
                if self.fallback is None and self.root.state.slice_name == "rest":
                    _refuse_foreign_changes(self.root, last)
                return last
            with bookkeeping(self.root.reporter, "delete the slice of the previous round"):
                self.root.runs.end(last.run)

    def _round(self, strategy: Strategy, skipped: SkippedReverts | None) -> Round:
        """Plan the strategy's cut, or fall back to the real directory."""
        progress: OnProgress = None if self._quiet else self._report_progress

        def flags(*, native: bool) -> list[str]:
            return strategy.flags + [f"-target={each}" for each in strategy.targets(native=native)]

        if self._is_plain:
            return plan_plain(self.root, strategy.flags, progress)
        while self.fallback is None:
            try:
                cut = strategy.cut()
                chosen = strategy.options(cut)
                cut, options = skipped.leave_out(cut, chosen) if skipped else (cut, chosen)
                self._announce_cut(cut, strategy.pinned)
                plan = partial(
                    plan_cut, self.root, cut, strategy.pinned, flags(native=True), progress
                )
                entries = strategy.entries if options.is_probe else None
                return entries.probe(cut, options, plan) if entries else plan(options)
            except FallbackError as reason:
                if not strategy.drop_precautions():
                    self.fallback = str(reason)
            except PlanFailedError as exc:
                if self.root.binary.interrupts:
                    raise
                if not ((skipped and skipped.retry(exc.output)) or strategy.drop_shortcuts(chosen)):
                    raise
        strategy.pinned.clear()  # the real files stay as they are
        args = flags(native=False)
        what = "planning with -target" if args != strategy.flags else "planning all blocks"
        if self.fallback != FULL_BY_CHOICE:
            self._announce(f"{what}, because {self.fallback}")
        return plan_directory(self.root, args, progress)

    def _announce_cut(self, cut: Cut, pinned: set[Node]) -> None:
        """Announce the first round, and a later one that has more blocks, or pins more."""
        earlier, self._announced = self._announced, (cut.keep, cut.writes, set(pinned))
        if earlier is None:
            self._announce("running a scoped plan")
        elif not all(map(set.issubset, self._announced, earlier)):
            how = "without the dependencies' changes" if pinned else "with a wider scope"
            self._announce(f"planning again {how}")

    def _announce(self, message: str) -> None:
        if not self._quiet:
            self.root.reporter.notice(message)

    def _report_progress(self, lines: bytes) -> None:
        """With -json, all rounds are one stream, which has one version."""
        self.root.reporter.output(_VERSION_LINE.sub(b"", lines) if self._has_reported else lines)
        self._has_reported = self._has_reported or bool(lines)


def _find_fallback_reason(root: RootModule) -> str | None:
    """Return why no scope of this root module can be planned on a cut, or None."""
    protocol = root.settings.protocol
    setting = "KL_PROTOCOL" if os.environ.get("KL_PROTOCOL") else "protocol in .kl.toml"
    if protocol not in _PROTOCOLS:
        raise KilolockError(
            "invalid_configuration", f"invalid {setting} {protocol!r}: use state-engine or http"
        )
    if protocol == "http":
        return f"{setting} is http"
    if root.state.slice_name not in ("", "rest") or root.state.has_slice_token:
        return f"the backend address is the slice {root.state.slice_name}"
    if root.state.slice_name == "rest" and (output := _find_foreign_output(root)):
        return f"{output} belongs to another slice"
    return find_encryption(root.configuration)


def _find_foreign_output(root: RootModule) -> str | None:
    """Return an output that the slice of a plan would overwrite although `rest` does not own it."""
    declared = {f"output.{node.name}" for node in root.configuration.root("output")}
    return min(declared & _read_owners(root).keys(), default=None)


def _refuse_foreign_changes(root: RootModule, last: Round) -> None:
    """Keep a cut of `rest` from changing the objects of other slices, which its slice can reach."""
    if not last.plan.managed:
        return
    owners = {node_of(address): owner for address, owner in _read_owners(root).items()}
    for block in sorted({node_of(change.stored_address) for change in last.plan.managed}):
        for owned, owner in owners.items():
            if covers(owned, block):
                raise KilolockError(
                    "stopped",
                    f"this plan of the slice rest changes {show(block)}, which belongs to the slice"
                    f" {owner}; move the block to that slice's root module, or rename it",
                )


def _read_owners(root: RootModule) -> dict[str, str]:
    """Return the permanent slice of each address that `rest` does not own."""
    return {
        address: row["slice"]
        for row in root.state.call("list_slices")
        if row["permanent"] and row["slice"] != "rest"
        for address in row["writes"] + row["made"]
    }
