"""Compute the receipts that let `-changed` skip a root module.

A receipt's digest covers the root's local inputs (inputs.py), its state, and the outputs that it
reads from upstream states.

`receipts_for` builds the receipts after an empty plan. A later run calls `digests_of`, and skips
the root if the server has one of the digests that allow a skip (survey.py).
"""

from dataclasses import dataclass, replace
from enum import Enum
from typing import Final

from pyengine.client.configuration.syntax.addresses import show
from pyengine.client.configuration.values.evaluation import UNKNOWN
from pyengine.client.configuration.values.remote_state_urls import StateRead
from pyengine.client.planning.caching.examined import find_unexamined, is_assumed
from pyengine.client.planning.caching.reasons import PlanCause, Reason
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.records.planned_reads import planned_urls
from pyengine.client.roots.discovering.repository import Repository, Upstream
from pyengine.client.roots.discovering.servers import StateHead, own_states, recorded_path
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.roots.skipping.inputs import (
    Inputs,
    find_hidden_input,
    hash_values,
    read_inputs,
)
from pyengine.client.terraform.plan import Plan

# The reason for planning, by the number of `Digests.steps` that have a receipt.
REASONS: Final = (
    "a file or another input changed, or no plan in the last 7 days found it unchanged",
    "its state changed",
    "an output that it reads changed",
    "a state that its data sources may depend on changed, or a setting in .kl.toml",
)


class SkipRule(Enum):
    """The rule under which a receipt allows a skip. The names are part of the stored digests."""

    # The digest covers all inputs, so no setting is needed.
    EXACT = (None, False)
    # The root has data sources, and .kl.toml lists all their types as unchanging.
    ASSUMED = ("assume_unchanged", True)
    # The root has no data sources, and .kl.toml lists its resource types of unexamined providers.
    ASSUMED_RESOURCES = ("assume_unchanged", False)
    # The user accepts inputs that kl cannot compare, such as the clock or an unpinned module.
    UNEDITED = ("skip_unedited", False)
    # The same, for a root that has data sources.
    UNEDITED_WITH_DATA = ("skip_unedited", True)

    def __init__(self, setting: str | None, has_data_sources: bool) -> None:
        self.setting, self.has_data_sources = setting, has_data_sources


@dataclass(frozen=True)
class Digests:
    """The hashes under which the server keeps the receipts of one root."""

    # Each covers more inputs than the one before, so the first without a receipt tells what has
    # changed (see REASONS). None of them allows a skip.
    steps: list[str]
    # A receipt for any of these allows a skip.
    skips: dict[SkipRule, str]

    @property
    def unconfirmed_skips(self) -> dict[SkipRule, str]:
        """Return the digests for plans with unconfirmed settings (caching/provider_settings.py).

        Their receipts allow a skip only in a run without a refresh.
        """
        return {rule: hash_values(each, "unconfirmed").hex() for rule, each in self.skips.items()}

    def accepted(self, *, refreshes: bool) -> dict[str, SkipRule]:
        """Return the digests that allow a skip in a run, with the strictest rule first."""
        kinds = [self.skips] if refreshes else [self.skips, self.unconfirmed_skips]
        return {digests[rule]: rule for rule in self.skips for digests in kinds}


def digests_of(
    root: DiscoveredRoot,
    repository: Repository,
    inputs: Inputs,
    head: StateHead,
    upstream: Upstream,
) -> Digests:
    """Return the digests of the receipts that the root's settings accept."""
    outputs = [_used_outputs(read, upstream[read.address]) for read in root.reads if read.address]
    directory = recorded_path(root.directory, repository.top)
    steps = [hash_values(directory, inputs.digest, inputs.lock_file)]
    steps.append(hash_values(steps[-1], head.digest))
    steps.append(hash_values(steps[-1], outputs))

    # A data source may look up an upstream object, whoever has changed it.
    looked_up = map(upstream.get, repository.looked_up_by(root))
    versions = [state.version_no if state else None for state in looked_up]
    settings = repository.servers.settings(root)
    # For each rule that the settings allow, the further values that its digest must cover.
    facts: dict[SkipRule, object] = {SkipRule.EXACT: None}
    if settings.assume_unchanged:
        facts[SkipRule.ASSUMED] = (versions, settings.assume_unchanged)
        facts[SkipRule.ASSUMED_RESOURCES] = settings.assume_unchanged
    if settings.skip_unedited:
        facts |= {SkipRule.UNEDITED: None, SkipRule.UNEDITED_WITH_DATA: versions}
    if None in versions:  # a change of that state would go unnoticed
        facts = {rule: fact for rule, fact in facts.items() if not rule.has_data_sources}

    skips = {rule: hash_values(steps[-1], rule.name, facts[rule]).hex() for rule in facts}
    return Digests([step.hex() for step in steps], skips)


def _used_outputs(read: StateRead, state: StateHead | None) -> list[tuple[str, str]]:
    """Return the name and digest of each output that a remote state block may use."""
    assert state is not None  # find_unusable_state has checked
    return sorted(
        (name, digest)
        for name, digest in (state.outputs or {}).items()
        if read.outputs is None or name in read.outputs
    )


def find_unusable_state(root: DiscoveredRoot, head: StateHead, upstream: Upstream) -> str | None:
    """Return why no receipt can stand for a root's own state, or for one that it reads."""
    if not head.version_no:
        return "its state does not exist yet, or was deleted (see kl list -deleted)"
    if not head.digest:  # the server does not say which of the two applies
        return (
            "its state is encrypted, or has a resource that kl refresh did not find (see"
            " kl drift list)"
        )

    for read in root.reads:
        if read.url is UNKNOWN:
            return f"kl cannot evaluate the state address in {show(read.node)}"
        if read.address is None:
            return f"{show(read.node)} reads the state of another backend"
        other = upstream.get(read.address)
        if other is None or other.outputs is None or not other.version_no:
            return f"it reads the state {read.address}, which does not exist or cannot be read"
    return None


class NoReceiptError(Exception):
    """An empty plan gets no receipt. The message says why."""


def receipts_for(
    root: DiscoveredRoot,
    repository: Repository,
    module: RootModule,
    before: Inputs,
    upstream: Upstream,
    plan: Plan,
    *,
    has_confirmed_settings: bool,
) -> tuple[int, list[dict[str, object]]]:
    """Return the state's version, and the receipts of an empty plan. Raises NoReceiptError.

    `before` and `upstream` are the inputs and states as they were read before `init`. Both are read
    again, because a receipt must describe exactly what Terraform has planned.
    """
    checkout = repository.read_again(root)
    # A later run sees only the checkout. Terraform has also seen the downloaded modules.
    after = read_inputs(root, checkout, checkout.variables, module.binary, module.settings)
    initialized = read_inputs(
        root, module.configuration, checkout.variables, module.binary, module.settings
    )

    reason = (
        after.never_skip_reason
        or initialized.never_skip_reason
        or find_unusable_state(root, repository.heads[root], upstream)
        or find_hidden_input(checkout, after, module, initialized, plan)
    )
    if reason:
        raise NoReceiptError(reason)
    if planned_urls(module.configuration, plan) - {(read.node, read.url) for read in root.reads}:
        raise NoReceiptError(f"{module.binary.name} read a state that kl did not expect")
    initialized = _with_unexamined(initialized, module)
    if reason := initialized.find_reason(module.settings):
        raise NoReceiptError(reason)
    head = _unchanged_head(root, repository, upstream)
    if after.digest != before.digest or head is None:
        raise NoReceiptError("a file or a state changed during the plan")

    receipts: list[dict[str, object]] = []
    for lock_file, rule in _rules_by_lock_file(before, after, initialized).items():
        digests = digests_of(root, repository, replace(after, lock_file=lock_file), head, upstream)
        skips = digests.skips if has_confirmed_settings else digests.unconfirmed_skips
        if rule not in skips:
            continue
        # The server also keeps receipts of single blocks, with the addresses that they read. The
        # prefix "root:" marks the receipt of a whole root, whose digest already covers its reads.
        for number, digest in enumerate([*digests.steps, skips[rule]]):
            address = f"root:{module.state.slice_name}:{number}"
            receipts.append({"address": address, "digest": digest, "reads": []})
    return head.version_no, receipts


def _with_unexamined(inputs: Inputs, module: RootModule) -> Inputs:
    """Add what the resources of unexamined providers mean for a skip."""
    unexamined = find_unexamined(module)
    for node, source in unexamined.items():
        if not is_assumed(module, node):
            reason = f"{show(node)}: {PlanCause(Reason.UNEXAMINED, source)}"
            return replace(inputs, unproven_reason=inputs.unproven_reason or reason)
    return replace(inputs, has_assumed_resources=bool(unexamined))


def _rules_by_lock_file(
    before: Inputs, after: Inputs, initialized: Inputs
) -> dict[bytes | None, SkipRule]:
    """Return the hash of each lock file for which the plan holds, with the rule that it needs.

    `init` may have created or extended the lock file. A fresh checkout has the earlier one, so that
    gets a receipt too, unless `init` has changed a version in it.
    """
    is_unproven = bool(initialized.unproven_reason)
    rules = {after.lock_file: _rule_for(initialized, is_unproven=is_unproven)}

    kept_versions = all(
        after.versions.get(source, version) == version
        for source, version in before.versions.items()
    )
    if kept_versions:
        had_unpinned = any(source not in before.versions for source in after.versions)
        rules[before.lock_file] = _rule_for(initialized, is_unproven=is_unproven or had_unpinned)
    return rules


def _unchanged_head(
    root: DiscoveredRoot, repository: Repository, upstream: Upstream
) -> StateHead | None:
    """Return a root's state, unless it or an upstream state changed since it was read."""
    (head,) = repository.servers.heads(own_states([root]), outputs=False)
    if not isinstance(head, StateHead) or head.digest != repository.heads[root].digest:
        return None
    now = repository.read_upstream([root])
    return head if all(now[address] == upstream.get(address) for address in now) else None


def _rule_for(inputs: Inputs, *, is_unproven: bool) -> SkipRule:
    """Return the rule that a skip needs. `is_unproven` means that kl cannot compare some input."""
    if is_unproven:
        return SkipRule.UNEDITED_WITH_DATA if inputs.lookups else SkipRule.UNEDITED
    if inputs.lookups:
        return SkipRule.ASSUMED
    return SkipRule.ASSUMED_RESOURCES if inputs.has_assumed_resources else SkipRule.EXACT
