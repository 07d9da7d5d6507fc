"""Choose the scope of `-changed`, and widen it until nothing outside it can change.

A volatile block, such as a data source, is planned despite any receipt.

1. The first scope has the blocks without a receipt.
2. In each round, Terraform plans a cut. If no cut is possible or worthwhile, it plans the whole
   root module.
3. If the plan affects blocks outside the cut, `revise` adds them for another round.
4. If a plan with a refresh has a large block, those rounds are only probes. A further round then
   refreshes the instances that change (probing.py).
5. If an object was deleted by hand, a further round plans the blocks that wait for it. If a
   provider finds none of its objects, a further round plans all its blocks.
6. After the last round, `record` stores receipts for the unchanged blocks.

Without a refresh, the result has the same changes as `terraform plan -refresh=false`. With one, the
planned objects and their dependents have the same changes as in `terraform plan`.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from pyengine.client.configuration.cutting.cut import Cut
from pyengine.client.configuration.syntax.addresses import Node, addresses
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.caching.provider_settings import Confirmation
from pyengine.client.planning.caching.receipts import find_full_plan_reason
from pyengine.client.planning.caching.siblings import find_idle_siblings
from pyengine.client.planning.changed import report
from pyengine.client.planning.changed.cached_results import CachedResults
from pyengine.client.planning.changed.current_scope import CurrentScope
from pyengine.client.planning.changed.objections import find_objection
from pyengine.client.planning.changed.outline import Outline
from pyengine.client.planning.changed.probing import Phase
from pyengine.client.planning.changed.reserving import Reserving
from pyengine.client.planning.changed.samples import add_samples, is_spoiled
from pyengine.client.planning.changed.selection import Selection
from pyengine.client.planning.changed.storing import (
    find_drift_to_store,
)
from pyengine.client.planning.concurrency.locking import Reservation
from pyengine.client.planning.guards.accounts import check_place
from pyengine.client.planning.guards.verdict import Objection
from pyengine.client.planning.keys.closure import KeyClosure
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import FULL_BY_CHOICE, Request
from pyengine.client.planning.reverts.search import Revert
from pyengine.client.planning.round_options import RoundOptions
from pyengine.client.planning.rounds.one_round import Coverage, PlaceCheck, Round
from pyengine.client.terraform import flags as terraform_flags

_MOST_ROUNDS: Final = 6


class ChangedScope:
    """The `planner.Strategy` of `-changed`."""

    def __init__(self, root: RootModule, variables: Variables, request: Request) -> None:
        """Choose the first scope."""
        self.root, self._request = root, request
        self.flags, self.refreshes = request.plan_flags, request.refreshes
        self.pinned: set[Node] = set()  # stays empty, since any block may change
        is_special = request.is_destroy or terraform_flags.narrows_plan(self.flags)
        self.scope = scope = CurrentScope(
            root, request, may_probe=self.refreshes and not is_special
        )
        if not scope.outline.may_write:
            self.flags.insert(0, "-lock=false")  # a lock needs state:write
        self._rounds = 0
        # The version before the earliest round on which the final plan rests.
        self._seen_no = scope.outline.version_no
        # What the apply of the last round would lock, if that round had a cut.
        self.reservation: Reservation | None = None
        # What the reads of a cut's plan say about the places of the providers.
        self.place: PlaceCheck | None = None
        self._has_lost_place = False

        self._full_plan_reason = scope.orphans.unknown or find_full_plan_reason(
            root.configuration, variables, root.binary
        )
        if root.state.has_slice_token:
            self._full_plan_reason = "the token is limited to a slice"
        if request.full:
            self._full_plan_reason = FULL_BY_CHOICE

        self._cache: CachedResults | None = None
        if not self._full_plan_reason:
            self._cache = CachedResults(root, variables, request, self.flags, is_special=is_special)
            # Only the plan of a cut uses these two, and there is no cut without cached results.
            self._selection = Selection(scope, self._cache, request)
            self._reserving = Reserving(scope, self._cache, request, self.flags)
            if self._selection.choose():
                add_samples(scope, self._cache, request)
            else:
                self._full_plan_reason = "no results of earlier plans are cached"
        self.entries = self._cache.entries if self._cache else None

    def cut(self) -> Cut:
        """Return the cut for the next round. Raises FallbackError."""
        if self._full_plan_reason:
            raise FallbackError(self._full_plan_reason)
        if self.scope.is_too_large and not self._request.skip_reverts:  # that needs a cut
            raise FallbackError("most blocks must be planned")
        if self._rounds >= _MOST_ROUNDS:
            raise FallbackError("the scope keeps changing")
        return self.scope.cut()

    def options(self, cut: Cut) -> RoundOptions:
        """Return the options for the current phase of probing."""
        choice = self.scope.probing.partial_choice
        is_probe = self.scope.probing.phase is Phase.PROBING
        takes_lock = self._reserving.locking.takes_lock(cut, is_probe=is_probe)
        options = RoundOptions(
            takes_lock=takes_lock and not self.scope.causes.samples,
            is_probe=is_probe,
            is_optional=is_probe and not takes_lock and self._selection.may_skip_probe(),
            targets=choice.targets(cut) if choice else (),
        )
        if choice is None or takes_lock:  # a plan that waits must lock its blocks whole
            return options
        probed = choice.probe.plan.instances
        idle = find_idle_siblings(self.root, cut, options.targets, probed)
        return replace(options, idle=idle)

    def drop_precautions(self) -> bool:
        """Drop the samples, or else plan only the dependents that a round shows to be affected."""
        if self.scope.causes.remove_samples():
            return True
        self.scope.takes_precautions = False
        return self.scope.causes.remove_precautions()

    def drop_shortcuts(self, failed: RoundOptions) -> bool:
        """Plan whole blocks with a refresh, if the failed round has not done that."""
        if self.scope.causes.remove_samples():
            return True
        # A round that has waited for a lock would only wait again.
        took_shortcut = bool(failed.is_probe or failed.targets) and not failed.takes_lock
        if took_shortcut:
            self.scope.causes.remove_precautions()
            self.scope.probing.fail()
        return took_shortcut

    def targets(self, *, native: bool) -> list[str]:  # noqa: ARG002
        """Return none: the fallback is the full plan."""
        return []

    def revise(self, last: Round) -> bool:
        """Return whether Terraform must plan again. If not, store the final plan's receipts."""
        if self._cache is None:
            return False
        if is_spoiled(self.scope, self._cache, last):
            return self.scope.causes.remove_samples()
        self._rounds += 1
        before, self.scope.outline = self.scope.outline, self.scope.read_outline()
        has_replaced_probe = last.options.is_optional and not last.options.is_probe
        if last.cut is None or has_replaced_probe:
            self.scope.probing.stop()
        if self.scope.probing.partial_choice is None:
            self._seen_no = before.version_no
        if self.entries:
            self.entries.previous = last
        if last.options.is_probe:
            self._cache.record_entries(last, self.scope.outline, self._seen_no)

        if last.cut and (
            self._plans_again(last, last.cut, before)
            or self._selection.add_dependents_of_restored(last)
            or self._widens_to_lost_providers(last)
        ):
            self.scope.causes.remove_samples()
            return True
        if not self._stays_lost(last):  # such a plan says nothing about the state's own objects
            self.record(last)
        return False

    def _stays_lost(self, last: Round) -> bool:
        """Judge a lost place again, since the wider plan may have found the other objects."""
        if not self._has_lost_place:
            return False
        skipped = self._selection.find_skipped(last) if last.cut else ()
        self.place = check_place(self.root, last, self._request.flags, skipped)
        return self.place.objection is not None

    def _widens_to_lost_providers(self, last: Round) -> bool:
        """Check the places once. Return whether the blocks of a provider join the scope."""
        if self.place or not self.refreshes or terraform_flags.narrows_plan(self.flags):
            return False
        skipped = self._selection.find_skipped(last)
        self.place = check_place(self.root, last, self._request.flags, skipped)
        self._has_lost_place = self._selection.add_providers_of(self.place.witnesses, skipped)
        if self._has_lost_place:
            self._rounds = 0
        return self._has_lost_place

    def _plans_again(self, last: Round, chosen: Cut, before: Outline) -> bool:
        """Prepare the round that must follow the plan of a cut. Return whether there is one."""
        if choice := self.scope.probing.partial_choice:
            if self._selection.revise_choice(choice, last):
                return True
        else:
            state_changed = before.version_no != self.scope.outline.version_no
            is_wider = self._selection.widen(
                last, chosen, rounds=self._rounds, state_changed=state_changed
            )
            if is_wider or self.scope.outline.outputs != before.outputs:
                return True

        self.reservation = reservation = self._reserving.find(last, chosen)
        if self._reserving.must_wait(last, reservation):
            return True
        if last.options.is_probe:
            self._rounds = 0
            self._selection.choose_instances(last)
            return True
        return self._request.will_apply and not self._reserving.narrow(last, chosen, reservation)

    def coverage(self, last: Round) -> Coverage:
        """Return everything, since each block outside the scope has the receipt of a plan."""
        if terraform_flags.narrows_plan(self.flags):
            return Coverage([])
        return Coverage(omitted=addresses(self.scope.omitted(last) | self.scope.locked.created))

    def notices(self, last: Round) -> list[str]:
        """Return the summary and the warnings, and with -explain why each block was planned."""
        return list(report.notices(self, last, self._request))

    def failure_notices(self) -> list[str]:
        """Return none: the full plan would fail in the same way."""
        return []

    def objection(self, last: Round, reverts: Sequence[Revert]) -> Objection | None:
        """Return the reason not to save or apply the plan, if there is one."""
        return find_objection(self, last, reverts, self._request)

    def verify(self, last: Round) -> bool:
        """Return whether the plan equals the full plan, and drop contradicted receipts."""
        return report.verify(self, last)

    def record(self, last: Round) -> None:
        """Store receipts for the planned blocks that neither change nor read a changing value."""
        if self._cache:
            self._cache.record(last, self.scope, self._seen_no)

    def drift_to_store(self, last: Round) -> set[Node]:
        """Return the blocks that an apply stores although the plan has no change for them."""
        if last.cut:
            return self._reserving.drift_to_store(last)
        return find_drift_to_store(self.root, last, self.scope.edited) if self.refreshes else set()

    def has_confirmed_settings(self, last: Round) -> bool:
        """Return whether a plan with a refresh has used the current settings of all providers."""
        if self.place and self.place.objection:
            return False
        return self._cache is not None and self._cache.has_confirmed_settings(last, self.outline)

    @property
    def caches_results(self) -> bool:
        """Return whether `record` stores anything, which includes the drift of the plan."""
        return self._cache is not None and self.scope.outline.may_write

    @property
    def settings_to_confirm(self) -> Confirmation | None:
        """Return the provider settings that the plan's apply confirms."""
        return self._cache.settings.after_apply if self._cache else None

    @property
    def outline(self) -> Outline:
        """Return the outline of the state after the last round."""
        return self.scope.outline

    @property
    def keys(self) -> KeyClosure:
        """Return the dependencies between the instances of a cut."""
        return self._selection.cache.locked_keys

    @property
    def probed_no(self) -> int | None:
        """Return the version before the probe, if the final plan leaves out instances."""
        return self._seen_no if self.scope.probing.partial_choice else None
