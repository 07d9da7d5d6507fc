"""The manifest of a plan, and the files of `kl plan -out`.

A *manifest* has the facts that `kl apply` needs besides Terraform's plan file. `describe` makes it
from the planner's last round. An immediate apply keeps it in memory. `save` adds it to the plan
file, a zip archive, as an entry that Terraform ignores, and `read_manifest` reads it back.

Only the minor release that saved a plan applies it, because another one has other guards.
"""

import os
import shutil
import zipfile
import zlib
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from importlib.metadata import version
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Raw, Struct

from pyengine.client import git
from pyengine.client.applying.outputs.unplanned import find_unplanned_outputs
from pyengine.client.applying.turn_facts import TurnFacts, find_turn_facts
from pyengine.client.configuration.syntax.addresses import (
    addresses,
    is_root_output,
    node_of,
    show,
)
from pyengine.client.planning.caching.provider_settings import Confirmation
from pyengine.client.planning.changed.strategy import ChangedScope
from pyengine.client.planning.entry import Planned
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.records import inventory
from pyengine.client.planning.records.inventory import Inventory
from pyengine.client.planning.records.run_inputs import Inputs, describe_inputs
from pyengine.client.planning.records.state_reads import FinalRound, Reads
from pyengine.client.planning.reverts.search import objects_of
from pyengine.client.planning.reverts.shared_values import SharedValues
from pyengine.client.planning.reverts.source import RunSource
from pyengine.client.planning.reverts.ways_out import repeat_variables
from pyengine.client.planning.rounds.one_round import FALLBACK, Round
from pyengine.client.terraform.flags import ADDED
from pyengine.client.terraform.plan import Plan
from pyengine.client.terraform.state_changes import changes_state
from pyengine.errors import KilolockError
from pyengine.settings.state_url import StateUrl

_ENTRY: Final = "kilolock.json"


def _minor_release() -> str:
    return ".".join(version("kilolock").split(".")[:2])


class Manifest(Struct, frozen=True):
    """The lane and the contents of a plan. The defaults are for a plan that kl has not made."""

    # NATIVE or FALLBACK.
    lane: str
    # The slice in the plan's backend address, or "" for the whole state.
    slice: str
    # The minor release of kl, such as "1.2".
    release: str = msgspec.field(default_factory=_minor_release)
    state: str | None = None
    # Why the fallback lane was used.
    reason: str | None = None
    # The git commit of the configuration.
    commit: str | None = None
    # The number of changed objects.
    changes: int | None = None
    # The blocks of the changed objects, and the changed root outputs.
    blocks: list[str] = []
    # The outputs that the plan left out, and that kl computes after the apply.
    outputs: list[str] = []
    # What the changed blocks and the outputs are computed from, by address. The apply of a saved
    # plan computes an output only if its digest is still the same.
    inputs: dict[str, Inputs] = {}
    # The apply must be given the variables again, because the plan file does not suffice.
    needs_variables: bool = True
    # The temporary slice lists objects that the plan replaces or destroys. The plan is stale if
    # they get new dependents.
    destroys: bool = False
    # The reads from other states.
    reads: Reads | None = None
    # The modules and providers that the plan used.
    inventory: Inventory | None = None
    # The plan has no scope (blocks to which kl limits it), so its apply accepts any Terraform flag.
    is_plain: bool = False
    # A successful apply must save a new version of the state. If not, the upload may be lost.
    changes_state: bool = False
    # The plan has nothing to apply. Its apply may still store refreshed values.
    is_empty: bool = False
    # The edits that the plan applies.
    source: RunSource | None = None
    # `Revert.is_missing` for the ID of each run that the plan may undo.
    reverted_runs: dict[str, bool] = {}
    # The objects that the plan may revert. None: all objects of those runs count.
    reverted_objects: list[str] | None = None
    # Those with `Revert.is_superseded`.
    superseded_objects: list[str] = []
    # The new address of each `state mv` that the plan undoes.
    reverted_moves: list[str] = []
    # For a saved plan: its variable flags without their values, for the commands in notices.
    variable_flags: list[str] = []
    # With -skip-reverts: the instances that the plan has not seen, and that its outputs must not.
    hidden: list[str] = []
    # With -skip-reverts: the IDs of the runs whose changes the outputs must keep.
    skipped_runs: list[str] | None = None
    # With -skip-reverts: the outputs to which this checkout gives the value that such a run wrote.
    equal_outputs: list[str] = []
    # kl has narrowed the plan with -target, of which Terraform's apply would warn.
    has_own_targets: bool = False
    # The keyed hash of the text of each changed block and of each call around one. None: unknown.
    block_texts: dict[str, str] | None = None
    # The keyed hashes of the values that the changed instances read. None: they are unknown.
    shared_values: SharedValues | None = None
    # For each block that refers to updated blocks, those blocks. Its objects may be their children.
    referrers: dict[str, list[str]] = {}
    # None in the fallback lane, whose lock needs no turns.
    turn_facts: TurnFacts | None = None
    # The provider settings that a successful apply confirms.
    confirmation: Confirmation | None = None
    # For a saved plan: the sources of the providers that the relay has served in it.
    relayed: set[str] = set()


def describe(
    root: RootModule, planned: Planned, reason: str | None, *, is_plain: bool = False
) -> Manifest:
    """Return the manifest of a plan. `reason` says why the fallback lane was used."""
    last, strategy = planned.last, planned.strategy
    outputs = [] if is_plain else find_unplanned_outputs(root, last)
    block_texts, shared_values = planned.hash_source()
    return Manifest(
        lane=last.lane,
        slice=last.run.name if last.cut else root.state.slice_name,
        state=root.state.name,
        reason=reason,
        commit=root.work_tree.commit if root.work_tree else None,
        changes=len(last.plan.managed),
        blocks=changed_blocks(last.plan),
        outputs=outputs,
        inputs=describe_inputs(root, last, strategy.flags, outputs),
        needs_variables=_needs_variables(root),
        destroys=bool(last.cut and last.plan.destroyed),
        reads=last.reads if isinstance(last, FinalRound) else None,
        inventory=last.inventory if isinstance(last, FinalRound) else None,
        is_plain=is_plain,
        changes_state=changes_state(last.plan),
        is_empty=not last.needs_apply,
        source=planned.source,
        block_texts=block_texts,
        shared_values=shared_values,
        skipped_runs=planned.skipped_runs,
        equal_outputs=planned.equal_outputs,
        has_own_targets=bool(last.options.targets),
        reverted_runs={revert.run.run_id: revert.is_missing for revert in planned.reverts},
        reverted_objects=sorted(objects_of(planned.reverts)),
        reverted_moves=[move.new_address for move in planned.reverted_moves],
        superseded_objects=sorted(
            objects_of(each for each in planned.reverts if each.is_superseded)
        ),
        hidden=list(last.options.hidden) if last.options.skips_reverts else [],
        referrers=_find_referrers(root, last.plan) if last.cut else {},
        turn_facts=find_turn_facts(root, last.plan) if last.cut else None,
        confirmation=strategy.settings_to_confirm if isinstance(strategy, ChangedScope) else None,
    )


def changed_blocks(plan: Plan) -> list[str]:
    """Return the blocks of the changed objects, and the changed root outputs."""
    return addresses(
        {change.node for change in plan.changes if change.is_managed or is_root_output(change.node)}
    )


def _find_referrers(root: RootModule, plan: Plan) -> dict[str, list[str]]:
    """Return the resources that refer to updated ones, which are named as in the state."""
    updates = [change for change in plan.managed if change.actions == ("update",)]
    referrers = defaultdict(set)
    for block, stored in {(change.node, node_of(change.stored_address)) for change in updates}:
        for dependent in root.dependents.reach([block]):
            if dependent.kind == "resource":
                referrers[show(dependent)].add(stored)
    return {address: addresses(blocks) for address, blocks in referrers.items()}


def _needs_variables(root: RootModule) -> bool:
    """Return whether the apply needs variable values that it cannot take from the plan file."""
    configuration = root.configuration
    # OpenTofu evaluates the backend, encryption and module sources before it opens the plan.
    if root.binary.is_tofu:
        return True
    for variable in configuration.root("var"):
        if any(configuration.fact(variable, name) == "true" for name in ("ephemeral", "const")):
            return True
    return False


def describe_foreign(root: RootModule, plan: Path) -> Manifest:
    """Return a manifest for a plan that Terraform has saved without kl.

    The plan may be older than the configuration, so its reads are unknown. It also has no number of
    changes, because the server takes that number as a sign that kl has made the plan.
    """
    return Manifest(
        FALLBACK,
        root.state.slice_name,
        commit=git.current_commit(root.directory),
        inventory=inventory.take(root, saved_plan=plan),
        is_plain=True,
    )


def save(
    root: RootModule, last: Round, manifest: Manifest, flags: Sequence[str], destination: Path
) -> None:
    """Add the manifest to a plan file, and move the file to `destination`."""
    plan = last.run.plan
    manifest = msgspec.structs.replace(
        manifest, variable_flags=repeat_variables(root, flags), relayed=root.binary.relayed
    )

    if zipfile.is_zipfile(plan):
        with zipfile.ZipFile(plan, "a") as parts:
            parts.writestr(_ENTRY, msgspec.json.encode(manifest))
            if ADDED in os.environ:  # kl has put the address into the environment
                parts.comment = _label(root)
    else:  # OpenTofu has encrypted it, and the envelope is JSON
        envelope = msgspec.json.decode(plan.read_bytes(), type=dict[str, Raw])
        # The manifest is not encrypted, so it omits the details of the configuration.
        public = msgspec.structs.replace(
            manifest,
            blocks=[],
            reason=None,
            inputs={},
            reads=None,
            inventory=None,
            reverted_objects=None,
            superseded_objects=[],
            reverted_moves=[],
            hidden=[],
            block_texts=None,
            relayed=set(),
            shared_values=manifest.shared_values and manifest.shared_values.without_labels(),
        )
        if public.source and public.source.uncommitted:  # a secret could be guessed from a hash
            source = msgspec.structs.replace(public.source, uncommitted=None)
            public = msgspec.structs.replace(public, source=source)
        plan.write_bytes(msgspec.json.encode({**envelope, _ENTRY: public}))

    plan.chmod(0o600)  # it has secrets
    if destination.exists() and not destination.is_file():  # such as /dev/null
        destination.write_bytes(plan.read_bytes())
    else:
        shutil.move(plan, destination)


def require_own_label(root: RootModule, name: str) -> None:
    """Raise if a saved plan is labelled for another state or server."""
    with suppress(zipfile.BadZipFile), zipfile.ZipFile(root.directory / name) as parts:
        if parts.comment not in (b"", _label(root)):
            state = parts.comment.decode(errors="replace")
            raise KilolockError("invalid_request", f"{name} was planned for the state {state}")


def _label(root: RootModule) -> bytes:
    """Return the zip comment that ties a saved plan to this state and server.

    Terraform saves no backend address that comes from the environment. Without the label, such a
    plan could be applied to another state: Terraform compares only the lineage and the serial and,
    since 1.10, the variables.
    """
    address = StateUrl.read(str(root.settings.state_url))
    return f"{address} on {address.server}".encode()


def read_manifest(plan: Path) -> Manifest | None:
    """Return the manifest of a saved plan, or None if plain Terraform made it.

    Raise if kl has saved the plan, but this release cannot use its manifest. Applying it as plain
    Terraform's plan would skip the guards that need the manifest.
    """
    try:
        entry = _read_entry(plan)
        if entry is None:
            return None
        fields = msgspec.json.decode(entry, type=dict[str, object])
        if fields.get("release") == _minor_release():
            return msgspec.json.decode(entry, type=Manifest)
        problem = f"was saved by another release of kl than {_minor_release()}"
    except (zipfile.BadZipFile, zlib.error, msgspec.DecodeError):
        problem = "is damaged"
    raise KilolockError("invalid_request", f"{plan} {problem}; plan again")


def _read_entry(plan: Path) -> bytes | None:
    """Return kl's entry of a plan file, which is a zip archive or OpenTofu's JSON envelope."""
    if zipfile.is_zipfile(plan):
        with zipfile.ZipFile(plan) as parts:
            return parts.read(_ENTRY) if _ENTRY in parts.namelist() else None
    try:
        envelope = msgspec.json.decode(plan.read_bytes(), type=dict[str, Raw])
    except msgspec.DecodeError:  # Terraform cannot read the file either, and says why
        return None
    return bytes(envelope[_ENTRY]) if _ENTRY in envelope else None
