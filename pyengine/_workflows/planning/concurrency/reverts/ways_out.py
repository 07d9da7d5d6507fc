"""Print the command that ends a stop, if the reverted work is merged or abandoned.

-allow-reverts on the user's own command would undo all open branches, too. So each branch gets a
command that targets only its objects.
"""

import shlex
from collections import defaultdict
from collections.abc import Sequence
from typing import Final

from pyengine._workflows.configuration.addresses import Node, is_root_output, node_of
from pyengine._workflows.planning.concurrency.reverts.last_runs import LastRun
from pyengine._workflows.planning.concurrency.reverts.merges import find_fetched_runs
from pyengine._workflows.planning.concurrency.reverts.search import Revert
from pyengine._workflows.planning.dependents import find_broken
from pyengine._workflows.planning.guards.verdict import ALLOW_REVERTS
from pyengine._workflows.planning.root_module import RootModule
from pyengine._workflows.terraform import flags as terraform_flags
from pyengine._workflows.terraform.plan import PlannedChange

_MAX_COMMANDS: Final = 10


def name_ways_out(
    root: RootModule,
    variable_flags: Sequence[str],
    reverts: Sequence[Revert],
    changes: Sequence[PlannedChange] = (),
) -> list[str]:
    """Return a notice for each reverted branch. `variable_flags` is from `repeat_variables`."""
    by_work = defaultdict(set)
    fetched = find_fetched_runs(root, [revert.run for revert in reverts])
    for revert in reverts:
        # Such work is merged, but not here, so the command would undo it. An update ends the stop.
        if not (revert.has_stale_submodule or revert.run.run_id in fetched):
            by_work[name_work(revert.run)].update(revert.run.addresses)

    def command_for(objects: set[str]) -> str:
        command = root.command("apply", *_select(root, objects, changes))
        return " ".join([command, *variable_flags, ALLOW_REVERTS])

    notices = []
    for work, objects in list(by_work.items())[:_MAX_COMMANDS]:
        # Beside the target of an instance, Terraform skips most outputs.
        outputs = {each for each in objects if is_root_output(node_of(each))}
        resources = objects - outputs
        condition = f"{work} is abandoned, or merged into this checkout"
        notices.append(f"only if {condition}, run: {command_for(resources or outputs)}")
        if resources and outputs:
            notices.append(f"and then, for its outputs: {command_for(outputs)}")
    return notices


def name_work(run: LastRun) -> str:
    """Name the pull request or the branch of a run."""
    if run.pull_request:
        return f"pull request {run.pull_request.number}"
    branch = f" on branch {run.branch}" if run.branch else ""
    return f"the work of {run.actor}{branch}"


def repeat_variables(root: RootModule, flags: Sequence[str]) -> list[str]:
    """Return the variable flags for a shell, without any value, which may be a secret.

    The shell refuses the command until the user supplies the values, so no default is applied by
    mistake.
    """
    inherited = [*terraform_flags.from_environment("apply"), *root.declared_flags]
    words = []
    for flag in flags:
        option, _, argument = flag.partition("=")
        if option == "-var-file" and flag not in inherited:
            words.append(shlex.quote(flag))
        elif option == "-var" and flag not in inherited:
            name = argument.partition("=")[0]
            words.append(f'-var={name}="${{TF_VAR_{name.replace("-", "_")}?}}"')
    return words


def _select(root: RootModule, objects: set[str], changes: Sequence[PlannedChange]) -> list[str]:
    """Return the flags that apply some objects, and no others."""
    targets = set(objects)
    selected = [change for change in changes if change.address in targets]
    targets.update(change.stored_address for change in selected)

    # Dependents count as whole blocks, even if no instance uses these objects. The user's own
    # command plans them afterwards, but a replacement that these changes trigger would be lost.
    dependents: set[Node] = set(find_broken(root.certain_dependents, selected))
    targets.update(
        each.address for each in changes if each.is_triggered and each.node in dependents
    )
    flags = [f"-target={address}" for address in sorted(targets)]
    if dependents or any(change.destroys for change in selected):
        flags.append("-allow-incomplete")
    return flags
