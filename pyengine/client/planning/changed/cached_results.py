"""The results of earlier plans that `-changed` relies on, and adds its own to."""

from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.caching.entries.probe import Entries
from pyengine.client.planning.caching.provider_settings import ProviderSettings
from pyengine.client.planning.caching.reasons import PlanCause
from pyengine.client.planning.caching.receipts import Receipts
from pyengine.client.planning.caching.unused_drift import UnusedDrift
from pyengine.client.planning.changed.current_scope import CurrentScope
from pyengine.client.planning.changed.outline import Outline
from pyengine.client.planning.changed.readings import Readings
from pyengine.client.planning.changed.recording import Recorder
from pyengine.client.planning.keys.closure import KeyClosure
from pyengine.client.planning.keys.table import Table
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import Request
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.terraform import flags as terraform_flags


class CachedResults:
    """The receipts of blocks, provider settings and loop entries, for one plan."""

    def __init__(
        self,
        root: RootModule,
        variables: Variables,
        request: Request,
        flags: list[str],
        *,
        is_special: bool,
    ) -> None:
        """A plan `is_special` if it destroys, or if a flag such as -target narrows it."""
        self._root, self._refreshes = root, request.refreshes
        self.receipts = receipts = Receipts(root, variables, refreshes=request.refreshes)
        self.unused_drift = UnusedDrift(root, is_ignored=not is_special)

        table = Table(root, flags)
        self.locked_keys = KeyClosure(root, table, receipts.fingerprints, for_locks=True)
        self.refreshed_keys = KeyClosure(root, table, receipts.fingerprints, for_locks=False)
        self.settings = ProviderSettings(root, receipts)
        self._recorder = Recorder(
            root, variables, receipts, self.settings, self.unused_drift, request.refreshes
        )
        self.entries: Entries | None = None
        if not is_special:
            named = [*terraform_flags.values(flags, "-replace"), *request.reviewed]
            find_rewritten = Readings(root, receipts).with_edited_text
            self.entries = Entries(root, receipts, table, named, find_rewritten)

    def find_missing(self, outline: Outline) -> dict[Node, PlanCause]:
        """Return the blocks that have no usable receipt, whatever their data sources return."""
        if self._refreshes:
            self.settings.check(outline.version_no)
        return self.settings.causes | Readings(self._root, self.receipts).find_missing(outline)

    def has_confirmed_settings(self, last: Round, outline: Outline) -> bool:
        """Return whether a plan with a refresh has used the current settings of all providers."""
        self.settings.check(outline.version_no)
        self.settings.check_data(last.plan.state)
        return not self.settings.causes

    def record(self, last: Round, scope: CurrentScope, seen_no: int) -> None:
        """Store the receipts of a plan that rests on the version `seen_no`."""
        choice = scope.probing.partial_choice if last.cut else None
        self._recorder.record(last, scope.outline, seen_no, scope.edited, choice)
        if not (last.cut and scope.probing.choice):  # otherwise the probe has done this
            self.record_entries(last, scope.outline, seen_no)

    def record_entries(self, last: Round, outline: Outline, seen_no: int) -> None:
        """Store the receipts of loop entries, unless the state has changed since `seen_no`."""
        if self.entries and seen_no == outline.version_no:
            self._recorder.record_entries(self.entries, last, outline)
