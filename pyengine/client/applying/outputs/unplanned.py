"""Find the root outputs that a scoped plan affects, but has not evaluated."""

from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.planning.scoping.dependents import find_impacts


def find_unplanned_outputs(root: RootModule, last: Round) -> list[str]:
    """Return the names of the outputs that kl must compute after the apply of a scoped plan.

    A cut leaves some out. So does -target, if an output also reads a resource without a target.
    """
    plan = last.plan
    names = set(last.cut.skipped_outputs if last.cut else ())
    unevaluated = set(root.configuration.root("output")) - plan.evaluated
    if unevaluated and plan.managed:
        affected = find_impacts(root.dependents, plan.changes, plan.evaluated)
        names.update(node.name for node in unevaluated.intersection(affected))
    return sorted(names)
