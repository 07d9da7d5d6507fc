"""Notice credentials for the wrong account, region, cluster or server.

With such credentials, a refresh reports every object as deleted, and the plan creates them all
again. A full plan shows that by itself. A scoped plan may have read only one object, which may
really be gone, or none at all, because its blocks are new. So kl reads a few more before it
decides. That takes a second plan, which is discarded. But a read that fails there is an error, and
its drift is named.

Finding an object does not prove the place: it may be a namesake, and some providers return an empty
object for a missing one. sql/functions/drift/place_evidence.sql says what each read shows. A
provider configuration is "lost" here if its reads speak against the place (`_proves_place`).
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Container, Iterable, Mapping, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from itertools import chain
from typing import Final

from pyengine.client.configuration.cutting.cut import Scope, cut
from pyengine.client.configuration.files.always_planned import EXPIRE
from pyengine.client.configuration.graph.provider_graph import ProviderAddress
from pyengine.client.configuration.graph.units import is_keyed, unit_of
from pyengine.client.configuration.syntax.addresses import Node, node_of, show
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.configuration.values.block_arguments import configured_arguments
from pyengine.client.planning.caching.unused_drift import find_drifted
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import Request
from pyengine.client.planning.reverts.last_runs import is_encrypted
from pyengine.client.planning.rounds.one_round import (
    PlaceCheck,
    PlanFailedError,
    Round,
    plan_cut,
    plan_directory,
)
from pyengine.client.planning.rounds.outdated import planned_provider
from pyengine.client.terraform import flags as terraform_flags
from pyengine.client.terraform.plan import Plan, PlannedChange
from pyengine.client.terraform.refresh_results import Reading, Readings
from pyengine.client.terraform.state_blocks import node_and_key
from pyengine.errors import KilolockError
from pyengine.text.wording import listed

# These providers say nothing about an account. Their objects exist only in the state, disappear
# from a fresh checkout, or expire.
_WITHOUT_ACCOUNT: Final = (
    *("terraform.io/builtin/terraform", "hashicorp/null", "hashicorp/random"),
    *("hashicorp/local", "hashicorp/archive", "hashicorp/time", "hashicorp/tls"),
    "hashicorp/cloudinit",
)
_SAMPLE_SIZE: Final = 3  # objects of each provider configuration
_MOST_CANDIDATES: Final = 200  # blocks whose dependencies are counted


def find_wrong_account(
    root: RootModule,
    last: Round,
    request: Request,
    is_explained: Callable[[Collection[Node]], bool] = lambda _lost: False,
) -> str | None:
    """Return why the credentials of a plan are probably for another account or region.

    `is_explained` says whether this command has itself caused the loss of some blocks' objects.
    """
    if not request.refreshes or request.accept_deletions:
        return None
    try:
        place = last.place or check_place(root, last, request.flags)
    except PlanFailedError as exc:  # the planner has ended, so it reports no more errors
        root.reporter.output(exc.output)
        message = f"the plan failed; correct the error that {root.binary.name} has printed"
        raise KilolockError("terraform_failed", message) from exc
    if place.notice and not last.place:  # otherwise it is among the plan's notices
        root.reporter.notice(place.notice)
    if place.witnesses and is_explained(place.witnesses):
        return None
    return place.objection


def check_place(
    root: RootModule, last: Round, flags: Sequence[str], skipped: Container[Node] = ()
) -> PlaceCheck:
    """Judge the reads of a plan with a refresh, and read further objects if they prove nothing.

    `skipped` has the blocks that the plan takes for unchanged. A file or a credential that kl does
    not see may select another place for them, so each of their providers must read an object.
    Raises PlanFailedError if a read fails.
    """
    reads = _reads_by_provider(last.plan)
    verdicts = {provider: _proves_place(root, last.plan, own) for provider, own in reads.items()}
    samples = {}
    if last.is_minimal or last.options.targets:
        # The blocks of such a plan also have instances that it has not read.
        samples = _choose_samples(root, last.plan, set(), verdicts, _unread_deletions(last))
    elif last.cut:
        samples = _choose_samples(root, last.plan, last.cut.keep, verdicts, [])
    idle = choose_idle_samples(root, skipped, {*reads, *samples}) if skipped else {}

    # One object usually proves the place of an idle provider. The others are for a second try.
    moved = {each.moved_from: each.address for each in last.plan.managed if each.moved_from}
    samples |= {provider: addresses[:1] for provider, addresses in idle.items()}
    drifted: set[str] = set()
    while sample := list(chain.from_iterable(samples.values())):
        try:
            second = _refresh(root, sample, last.plan, flags)
        except PlanFailedError:
            root.reporter.notice(f"could not read {listed(sample)} to check the account")
            raise
        drifted |= find_drifted(root, second)
        sampled = second.plan.state.reads()
        for provider, addresses in samples.items():
            keys = (node_and_key(moved.get(address, address), "") for address in addresses)
            own = reads.setdefault(provider, {})
            own.update({key: sampled[key] for key in keys if key in sampled})
            verdicts[provider] = _proves_place(root, second.plan, own)
        samples = {provider: idle[provider][1:] for provider in idle if not verdicts[provider]}
        samples, idle = {provider: rest for provider, rest in samples.items() if rest}, {}

    lost = {provider: reads[provider] for provider in verdicts if verdicts[provider] is False}
    if not lost:
        return PlaceCheck(notice=_name_drift(root, last.plan, drifted))
    return PlaceCheck(_describe(lost), {node for own in lost.values() for node, _ in own})


def proves_places(root: RootModule, plan: Plan) -> bool:
    """Return whether the reads of each provider configuration in a plan speak for its place."""
    return all(_proves_place(root, plan, reads) for reads in _reads_by_provider(plan).values())


def _reads_by_provider(plan: Plan) -> dict[str, Readings]:
    """Return the reads of each provider configuration that has an account."""
    found: dict[str, Readings] = defaultdict(dict)
    for key, read in plan.state.reads(_forgotten(plan)).items():
        # A credential that has expired says nothing about the account.
        may_expire = any(fnmatchcase(key[0].type, pattern) for pattern in EXPIRE)
        if read.live is not None or not may_expire:
            found[read.provider][key] = read
    return {provider: own for provider, own in found.items() if _has_account(provider)}


def _proves_place(root: RootModule, plan: Plan, reads: Readings) -> bool | None:
    """Return whether the reads of one provider configuration speak for the place or against it.

    Returns None if they do neither, as for one object that was created again by hand.
    """
    if all(read.live is None for read in reads.values()):
        return False
    evidence = _count_evidence(root, plan, reads)
    if evidence and evidence["elsewhere"]:  # a global object is the same in every region
        return False
    if evidence is None or evidence["same"]:
        return True
    if evidence["gone"] > 1:  # the found objects may be namesakes
        return False
    if evidence["unchanged"] and not evidence["other"]:
        return True
    gone = sum(read.live is None for read in reads.values())
    return False if evidence["other"] + gone > 1 else None


def _count_evidence(root: RootModule, plan: Plan, reads: Readings) -> Counter[str] | None:
    """Return the result of kl.place_evidence for the reads.

    Returns None if any found object must count as proof: because none has changed and at most one
    is gone, or because the server must not see their values.
    """
    if not plan.state.has_stored_values or is_encrypted(root):
        return None
    changed, gone, unchanged = [], [], {}
    for (node, _), read in reads.items():
        if read.live is None:
            gone.append((node, read))
        elif read.has_changed:
            changed.append((node, read))
        else:
            unchanged[node.type] = (node, read)  # one shows whether the type has an identifier
    if not changed and len(gone) <= 1:
        return None

    sent = [_as_argument(root, node, read) for node, read in (*changed, *gone, *unchanged.values())]
    rows = root.state.call("place_evidence", reads=sent, slice=root.state.slice_name)
    return Counter({row["evidence"]: row["objects"] for row in rows})


def _as_argument(root: RootModule, node: Node, read: Reading) -> dict[str, object]:
    """Return a read as kl.place_evidence takes it."""
    has_block = node in root.configuration
    return {
        "type": node.type,
        "stored": bytes(read.stored).decode(),
        "live": None if read.live is None else bytes(read.live).decode(),
        "arguments": list(configured_arguments(root.configuration, node)) if has_block else None,
    }


def _describe(lost: Mapping[str, Readings]) -> str:
    """Return the objection for the lost provider configurations."""
    names = listed([str(ProviderAddress.parse(text) or text) for text in sorted(lost)])
    if all(read.live is None for reads in lost.values() for read in reads.values()):
        return (
            f"the refresh found none of the objects of {names}; the credentials are probably for"
            " another account or region. If the objects are really gone, apply with"
            " -accept-deletions"
        )
    return (
        f"the refresh found none of the objects of {names} as the state has them: they are gone,"
        " changed, or other objects of the same name. The provider probably uses another account,"
        " cluster or server. If it uses the right one, apply with -accept-deletions"
    )


def _name_drift(root: RootModule, plan: Plan, drifted: Iterable[str]) -> str | None:
    """Name the drifted objects that a plan has not read itself."""
    left_out = sorted(address for address in drifted if not plan.state.has_drifted(address))
    if not left_out:
        return None
    return (
        f"{listed(left_out)} changed outside Terraform, as the check of the account has found. This"
        f" plan leaves that out; to record all drift, run: {root.command('refresh')}"
    )


def _forgotten(plan: Plan) -> set[Node]:
    """Return the blocks that leave the state. Terraform does not refresh their objects."""
    return {change.node for change in plan.changes if change.actions == ("forget",)}


def _unread_deletions(last: Round) -> list[PlannedChange]:
    """Return the deletions of objects that Terraform has not looked for.

    In the wrong account, such a deletion would succeed, and the object would only leave the state.
    """
    if not last.is_minimal:
        return []
    deletions = (change for change in last.plan.managed if change.actions == ("delete",))
    return [change for change in deletions if not change.deposed]


def _has_account(text: str) -> bool:
    """Like `is_cloud`, for an address from a state. A legacy address counts as a cloud."""
    provider = ProviderAddress.parse(text)
    return provider is None or is_cloud(provider)


def is_cloud(provider: ProviderAddress) -> bool:
    """Return whether a provider's objects live in an account, from which a refresh reads them."""
    return provider.source not in _WITHOUT_ACCOUNT


def _find_used_providers(root: RootModule, plan: Plan) -> set[ProviderAddress]:
    """Return the cloud providers that make a plan's changes, or supply data for them."""
    configuration = root.configuration
    used = {planned_provider(root, plan, change.node) for change in plan.managed}
    changing = [change.node for change in plan.changes if change.node in configuration]
    data_sources = [node for node in configuration.closure(changing) if node.kind == "data"]
    used.update(map(configuration.providers.of, data_sources))
    return {provider for provider in used if provider and is_cloud(provider)}


def _choose_samples(
    root: RootModule,
    plan: Plan,
    planned: set[Node],
    verdicts: Mapping[str, bool | None],
    unread: Sequence[PlannedChange],
) -> dict[str, list[str]]:
    """Return the addresses of a few unplanned objects to read, by provider configuration.

    Only configurations that are lost or that the changes use need a sample, and only if the plan
    has not proved their place. The objects of the `unread` deletions are the sample of a
    configuration that has no other block.
    """
    lost = {provider for provider, verdict in verdicts.items() if verdict is False}
    used = _find_used_providers(root, plan)
    if not (used or lost or unread) or not root.state.read_version_no():
        return {}
    # With a computed source, a data source may use any configuration.
    may_use_any = root.configuration.providers.has_computed_source
    samples = {}
    for row in root.state.call("stored_providers", slice=root.state.slice_name):
        provider = row["provider"]
        blocks = set(map(node_of, row["blocks"]))
        deleted = [change.address for change in unread if node_of(change.stored_address) in blocks]
        is_used = provider in lost or ProviderAddress.parse(provider) in used
        may_be_used = (may_use_any or bool(deleted)) and _has_account(provider)
        if (is_used or may_be_used) and not verdicts.get(provider):
            configured = [node for node in blocks - planned if node in root.configuration]
            if chosen := _choose_objects(root, configured) or deleted[:_SAMPLE_SIZE]:
                samples[provider] = chosen
    return samples


def choose_idle_samples(
    root: RootModule, skipped: Container[Node], reading: Container[str]
) -> dict[str, list[str]]:
    """Return a few skipped objects of each provider configuration that is not `reading` any."""
    samples = {}
    for row in root.state.call("stored_providers", slice=root.state.slice_name):
        provider = row["provider"]
        if provider not in reading and _has_account(provider):
            blocks = [node for node in map(node_of, row["blocks"]) if node in skipped]
            if chosen := _choose_objects(root, blocks):
                samples[provider] = chosen
    return samples


def _choose_objects(root: RootModule, blocks: Iterable[Node]) -> list[str]:
    """Return the addresses of a few stored objects of these blocks.

    Terraform reads their dependencies too. One with keys may be large, so its dependents come last.
    """
    candidates = sorted(blocks)[:_MOST_CANDIDATES]
    dependents = [node for node in candidates if _keyed_dependencies(root, node)]
    sample = _first_objects(root, [node for node in candidates if node not in dependents])
    if len(sample) < _SAMPLE_SIZE:
        sample += _first_objects(root, dependents)
    return sample[:_SAMPLE_SIZE]


def _first_objects(root: RootModule, blocks: Iterable[Node]) -> list[str]:
    """Return a few objects. Prefer blocks of different types, and with few dependencies."""
    candidates = sorted(blocks, key=lambda node: len(root.configuration.closure([node])))
    # Move the first block of each type to the front. The sort is stable.
    first_of_type = {node.type: node for node in reversed(candidates)}
    candidates.sort(key=lambda node: node != first_of_type[node.type])
    chosen = candidates[:_SAMPLE_SIZE]
    if not chosen:
        return []

    # The address of a block finds no object below a module with keys, but its outermost call does.
    prefixes = {Node(node.module.partition(".")[0]) if node.module else node for node in chosen}
    rows = root.state.call(
        "list_resources", addresses=list(map(show, prefixes)), slice=root.state.slice_name
    )
    current = (row["address"] for row in rows if not row["deposed_key"])
    instances = [address for address in current if node_of(address) in chosen]
    # Take one instance of each block before a second one of any.
    first_of_block = {node_of(address): address for address in reversed(instances)}
    instances.sort(key=lambda address: chosen.index(node_of(address)))
    instances.sort(key=lambda address: address != first_of_block[node_of(address)])
    return instances[:_SAMPLE_SIZE]


def _keyed_dependencies(root: RootModule, block: Node) -> set[Node]:
    """Return the other units with `count` or `for_each` that a block depends on."""
    configuration = root.configuration
    needed = configuration.closure([block])
    units = {unit_of(configuration, node) for node in needed if is_keyed(configuration, node)}
    return units - {unit_of(configuration, block)}


def _refresh(root: RootModule, sample: Sequence[str], plan: Plan, flags: Sequence[str]) -> Round:
    """Read some objects with the providers of the configuration. Raises PlanFailedError."""
    args = terraform_flags.without(
        flags, "-replace", "-destroy", "-minimal-refresh", *terraform_flags.JSON_OUTPUT
    )
    targets = list(sample)
    for change in plan.managed:
        if change.moved_from:  # Terraform refuses targets that leave out a pending move
            targets += [change.moved_from, change.address]
    args += ["-lock=false", *(f"-target={address}" for address in targets)]
    blocks = frozenset(map(node_of, sample))
    try:
        return _plan_blocks(root, blocks, [*args, "-refresh-only"])
    except PlanFailedError as exc:
        # That mode gives a block only its stored keys, so a reference to a new key fails.
        configured = (node for node in blocks if node in root.configuration)
        keyed = {unit for node in configured for unit in _keyed_dependencies(root, node)}
        if not keyed or b"Interrupt received" in exc.output:
            raise
    return _plan_blocks(root, blocks, [*args, *(f"-target={show(unit)}" for unit in sorted(keyed))])


def _plan_blocks(root: RootModule, blocks: frozenset[Node], args: Sequence[str]) -> Round:
    if all(node in root.configuration for node in blocks):
        with suppress(FallbackError):
            reduced = cut(root.configuration, root.statements, Scope(blocks))
            return plan_cut(root, reduced, set(), args, None)
    return plan_directory(root, args)
