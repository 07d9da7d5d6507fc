"""Save the second run of Terraform that an unedited root needs to check its providers' places.

A plan of only data sources reads no object, so guards/accounts.py would read some in a further
plan. With -recursive, most roots are like that. So their first round includes these *samples*.

The samples must never change the result. A round with them is final only if it has nothing to
apply, and every further round lacks them. It takes no lock, so that it blocks no colleague.
"""

from pyengine.client.configuration.syntax.addresses import Node, node_of, show
from pyengine.client.planning.caching.reasons import PlanCause, Reason
from pyengine.client.planning.changed.cached_results import CachedResults
from pyengine.client.planning.changed.current_scope import CurrentScope
from pyengine.client.planning.changed.probing import Phase
from pyengine.client.planning.guards.accounts import choose_idle_samples, proves_places
from pyengine.client.planning.request import Request
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.terraform import flags as terraform_flags


def add_samples(scope: CurrentScope, cache: CachedResults, request: Request) -> None:
    """Add a block of each provider configuration to a first scope, if its plan is likely final."""
    reads_all = request.refreshes and not terraform_flags.refreshes_minimally(request.flags)
    if request.is_recursive and reads_all and _is_unedited(scope):
        scope.causes.add(dict.fromkeys(_choose_blocks(scope, cache), PlanCause(Reason.SAMPLE)))


def is_spoiled(scope: CurrentScope, cache: CachedResults, last: Round) -> bool:
    """Return whether a round has samples, and must be repeated without them."""
    if not scope.causes.samples:
        return False
    if last.needs_apply or cache.unused_drift.find_used(last):
        return True
    return not proves_places(scope.root, last.plan)


def _is_unedited(scope: CurrentScope) -> bool:
    """Return whether only data sources are to be planned, in a state that no apply is changing."""
    # A plan that destroys, or that a flag narrows, has the phase WHOLE.
    is_ordinary = scope.probing.phase is Phase.UNDECIDED
    if not is_ordinary or scope.orphans.all or scope.outline.applying:
        return False
    return all(
        node.kind == "data" and cause.reason is Reason.VOLATILE
        for node, cause in scope.causes.items()
    )


def _choose_blocks(scope: CurrentScope, cache: CachedResults) -> list[Node]:
    """Return the blocks whose objects the check would read first, if they are cheap to plan."""
    configuration = scope.root.configuration
    provider_of = configuration.providers.of
    planned = configuration.closure(scope.causes, order=True)
    reading = {provider_of(node) for node in planned if node.kind == "resource"}
    skipped = cache.receipts.digests.keys() - planned

    chosen = []
    for addresses in choose_idle_samples(scope.root, skipped, reading=()).values():
        block = node_of(addresses[0])
        # The round has no targets, so it would read all instances of these.
        needed = configuration.closure([block], order=True) - planned
        has_several = any(show(node) in scope.outline.instances for node in needed)
        if provider_of(block) not in reading and not has_several:
            chosen.append(block)
    return chosen
