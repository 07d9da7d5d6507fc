"""The entry point of `kl check`: run the policies, search the other states, and judge both."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from pyengine.client.checking.given_plans import GivenPlan
from pyengine.client.checking.other_states import find_users
from pyengine.client.conflicts.links import Link
from pyengine.client.invocation import Invocation
from pyengine.client.planning.guards.judging import Case, judge
from pyengine.client.planning.guards.verdict import Entrance, Verdict
from pyengine.client.planning.request import Request
from pyengine.client.policies.checking import by_environment, require_known, run_check
from pyengine.client.policies.plans import reduce_plan
from pyengine.client.policies.report import Report
from pyengine.policies.messages import Policy
from pyengine.settings import Settings

# The state of a plan, and the objects elsewhere that use or manage what the plan destroys.
Users = tuple[str, list[Link]]


@dataclass(frozen=True)
class Checked:
    """The result of a check."""

    policies: Report
    users: list[Users]
    verdict: Verdict


class GivenPlans(Case):
    """The case of all plans of a check together. They come without a configuration."""

    entrance = Entrance.CHECK

    def __init__(self, invocation: Invocation, links: Sequence[Link], policies: Report) -> None:
        self.invocation, self.request = invocation, Request("check", [])
        self.links, self.policies = links, policies


def check_states(
    invocation: Invocation,
    settings: Settings,
    plans: Sequence[GivenPlan],
    *,
    environment: str | None = None,
    policies: Sequence[Policy] = (),
    ignored: Sequence[str] = (),
) -> Checked:
    """Check the states as they will be after the plans, or as they are stored if there is none.

    If `policies` are given, they run instead of the stored policies.
    """
    report = _run_policies(invocation, settings, plans, policies, environment).ignoring(ignored)
    require_known(ignored, (result.name for result in report.policies))

    call = partial(invocation.connections.call, settings)
    users = [(given.state, find_users(call, given, plans)) for given in plans]
    links = [link for _, state_links in users for link in state_links]
    return Checked(report, users, judge(GivenPlans(invocation, links, report)))


def _run_policies(
    invocation: Invocation,
    settings: Settings,
    plans: Sequence[GivenPlan],
    policies: Sequence[Policy],
    environment: str | None,
) -> Report:
    """Run one check for each environment."""
    stored = invocation.connections.call(settings, "list_policies", environment=environment)
    if not (stored or policies):
        return Report()
    if plans:
        groups = by_environment(
            reduce_plan(given.plan, given.state, given.slice_name, (), given.configuration)
            for given in plans
        )
    elif policies:
        groups = {environment or "": []}
    else:
        groups = {policy["environment"]: [] for policy in stored}
    report = Report()
    for name, group in groups.items():
        report += run_check(invocation, settings, name, group, policies)
    return report
