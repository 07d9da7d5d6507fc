"""Find the reasons not to save or apply a finished plan with `-changed`."""

from collections.abc import Sequence

from pyengine.client.configuration.syntax.addresses import addresses
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.changed.overtaken import name_overtaken
from pyengine.client.planning.changed.report import ChangedResult, name_left_out
from pyengine.client.planning.guards.accounts import find_wrong_account
from pyengine.client.planning.guards.verdict import Guard, Objection
from pyengine.client.planning.request import Request
from pyengine.client.planning.reverts.deletions import find_own_deletions
from pyengine.client.planning.reverts.messages import advise_against
from pyengine.client.planning.reverts.search import (
    Revert,
    of_other_branches,
    only_for,
)
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.planning.scoping.hints import names
from pyengine.text.wording import count


def find_objection(
    changed: ChangedResult, last: Round, reverts: Sequence[Revert], request: Request
) -> Objection | None:
    """Object to deleted blocks, omitted edits of locked ones, and the wrong account."""
    if not request.allow_removed and (removed := _name_removed(changed, last, reverts)):
        return Objection(Guard.REMOVED_BLOCK, removed)
    if not last.needs_apply and (left_out := name_left_out(changed, last)):
        # That run may be dead, and this plan meant to undo its change.
        return Objection(Guard.LOCKED_BLOCK, left_out)
    if overtaken := name_overtaken(changed.root, changed.scope.outline, changed.flags):
        return Objection(Guard.LOCKED_BLOCK, overtaken)
    # With -recursive, the account is checked later, once the order of the roots is certain.
    if not request.is_recursive and (account := find_wrong_account(changed.root, last, request)):
        return Objection(Guard.WRONG_ACCOUNT, account)
    return None


def _name_removed(changed: ChangedResult, last: Round, reverts: Sequence[Revert]) -> str | None:
    """Object if a plan destroys resources without a block, unless they were deleted here."""
    configuration = changed.root.configuration
    orphans = []
    for change in last.plan.managed:
        destroys_orphan = change.destroys and change.node not in configuration
        if destroys_orphan and not changed.scope.orphans.is_announced(change.node):
            orphans.append(change)
    if not orphans:
        return None
    variables = Variables(changed.root.directory, changed.flags)
    own = find_own_deletions(changed.root, variables, orphans)
    removed = {change.node for change in orphans if change.address not in own}
    if not removed:
        return None
    objects = {change.address for change in last.plan.managed if change.node in removed}
    objects.update(addresses(removed))  # the reverts of an encrypted state name blocks
    others = of_other_branches(changed.root, only_for(objects, reverts))
    update = advise_against(changed.root, changed.flags, others, last.plan.managed)
    advice = update or "add -allow-removed or a removed block"
    return (
        f"this plan destroys {count(len(removed), 'resource')} without a block (deleted here, or"
        f" added by a change that this checkout lacks): {names(removed)}; {advice}"
    )
