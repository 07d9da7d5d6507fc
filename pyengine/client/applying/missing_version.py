"""Decide whether a successful apply that has saved no new version of the state lost its changes.

A proxy may have answered the upload itself, and then the changes are lost. But Terraform also saves
nothing if a provider returns the stored values instead of the planned ones: it normalizes a JSON
document, for example, or the configuration has a perpetual diff.

A refresh-only plan of the changed objects tells the two apart: if it finds no drift, the stored
state is right. Without that proof, apply.py reports the apply as failed.

That plan needs the variables of the applied one. It cannot check a value that the provider never
reads, such as a password, so the loss of such a change goes unnoticed.
"""

from collections.abc import Sequence
from pathlib import Path

from pyengine.client.planning.guards.accounts import is_cloud
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.rounds.one_round import PlanFailedError, plan_directory
from pyengine.client.terraform.plan import Plan, PlannedChange
from pyengine.client.terraform.plan_file import read_plan
from pyengine.client.terraform.state_changes import changes_more_than_values, find_state_changes
from pyengine.errors import KilolockError
from pyengine.text.wording import listed


def is_state_current(root: RootModule, plan_file: Path, flags: Sequence[str]) -> bool:
    """Return whether the objects that a plan has changed provably equal the stored ones."""
    binary = root.binary
    show = root.show_command(plan_file, flags)
    try:
        plan = read_plan(plan_file, lambda: binary.output(show), tofu=binary.is_tofu)
        changes = list(find_state_changes(plan))
        if not changes or not all(_can_read_again(plan, change) for change in changes):
            return False

        addresses = [change.address for change in changes]
        args = ["-refresh-only", "-lock=false", *(f"-target={address}" for address in addresses)]
        variables = [flag for flag in flags if flag.startswith("-var")]
        refreshed = plan_directory(root, [*variables, *args]).plan.state
    except (PlanFailedError, KilolockError):
        return False

    for change in changes:
        if not refreshed.has_instance(change.address) or refreshed.drifted(change.node):
            return False
    root.reporter.notice(
        f"after the apply, {listed(addresses)} had the stored values instead of the planned ones;"
        " the next plan may show the same change"
    )
    return True


def _can_read_again(plan: Plan, change: PlannedChange) -> bool:
    """Return whether a refresh would show that the result of a change is not stored."""
    provider = plan.providers.get(change.node)
    if provider is None or not is_cloud(provider) or changes_more_than_values(change):
        return False
    return plan.state.stored_values(change.address) is not None
