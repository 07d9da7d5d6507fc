"""Print the command that ends a stop, if the reverted work is merged or abandoned.

-allow-reverts on the user's own command would undo all open branches, too. So each branch gets a
command that targets only its objects.
"""

import shlex
from collections import defaultdict
from collections.abc import Sequence
from functools import partial
from typing import Final

from pyengine.client.configuration.syntax.addresses import Node, is_root_output, node_of
from pyengine.client.notices import NEXT_COMMAND, as_warning
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import ALLOW_REVERTS
from pyengine.client.planning.reverts.last_runs import LastRun, is_same_branch
from pyengine.client.planning.reverts.merges import find_fetched_runs
from pyengine.client.planning.reverts.search import Revert
from pyengine.client.planning.scoping.dependents import find_broken, find_triggered_by_creation
from pyengine.client.terraform import flags as terraform_flags
from pyengine.client.terraform.plan import PlannedChange
from pyengine.text.wording import listed

_MAX_COMMANDS: Final = 10


def name_ways_out(
    root: RootModule,
    variable_flags: Sequence[str],
    reverts: Sequence[Revert],
    changes: Sequence[PlannedChange] = (),
    *,
    only_first: bool = False,
) -> list[str]:
    """Return the notices for each reverted branch, or only those up to the first command.

    `variable_flags` is from `repeat_variables`.
    """
    by_work = defaultdict(set)
    fetched = find_fetched_runs(root, [revert.run for revert in reverts])
    for revert in reverts:
        # Such work is merged, but not here, so the command would undo it. An update ends the stop.
        if not (revert.has_stale_submodule or revert.run.run_id in fetched):
            by_work[name_work(revert.run)].update(revert.run.addresses)

    command_for = partial(_command, root, variable_flags, changes)
    notices = []
    for work, objects in list(by_work.items())[:_MAX_COMMANDS]:
        # Beside the target of an instance, Terraform skips most outputs.
        outputs = {each for each in objects if is_root_output(node_of(each))}
        resources = objects - outputs
        notices += _warn_of_destruction(root, resources, changes)
        condition = f"{work} is abandoned, or merged into this checkout"
        notices.append(f"only if {condition}, run: {command_for(resources or outputs)}")
        if only_first:
            break
        if resources and outputs:
            notices.append(f"and then, for its outputs: {command_for(outputs)}")
    return notices


def name_destructions(
    root: RootModule, variable_flags: Sequence[str], groups: Sequence[Sequence[PlannedChange]]
) -> list[str]:
    """Return the commands that destroy objects without a run: one for each of a few groups."""
    if len(groups) > _MAX_COMMANDS:
        groups = [[change for group in groups for change in group]]
    notices = []
    for group in groups:
        objects = {change.address for change in group}
        command = _command(root, variable_flags, group, objects)
        notices += _warn_of_destruction(root, objects, group)
        notices.append(f"only if you mean to destroy {listed(sorted(objects))}, run: {command}")
    return notices


def needs_way_out(root: RootModule, revert: Revert) -> bool:
    """Return whether a revert stops the apply, or is a pull request that its author may close."""
    run = revert.run
    is_other_pull_request = run.pull_request is not None and not is_same_branch(root, run)
    is_proven = revert.is_missing and run.is_certain and not revert.is_superseded
    return revert.stops_apply or (is_other_pull_request and is_proven)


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


def _warn_of_destruction(
    root: RootModule, objects: set[str], changes: Sequence[PlannedChange]
) -> list[str]:
    """Name the objects that their command destroys. They may be older than the reverted work."""
    destroyed = objects.intersection(change.address for change in changes if change.destroys)
    unplanned = objects.difference(change.address for change in changes)
    destroyed.update(each for each in unplanned if node_of(each) not in root.configuration)
    if not destroyed:
        return []
    return [
        as_warning(
            f"{NEXT_COMMAND}{', '.join(sorted(destroyed))}; an object that was only"
            " renamed or imported needs kl state mv or kl state rm instead"
        )
    ]


def _command(
    root: RootModule,
    variable_flags: Sequence[str],
    changes: Sequence[PlannedChange],
    objects: set[str],
) -> str:
    command = root.command("apply", *_select(root, objects, changes))
    return " ".join([command, *variable_flags, ALLOW_REVERTS])


def _select(root: RootModule, objects: set[str], changes: Sequence[PlannedChange]) -> list[str]:
    """Return the flags that apply some objects, and no others."""
    targets = set(objects)
    selected = [change for change in changes if change.address in targets]
    targets.update(change.stored_address for change in selected)

    # Dependents count as whole blocks, even if no instance uses these objects. The user's own
    # command plans them afterwards, but a replacement that these changes trigger would be lost.
    dependents: set[Node] = set(find_broken(root.certain_dependents, selected))
    dependents.update(
        find_triggered_by_creation(root.certain_dependents, selected, root.binary.release)
    )
    targets.update(
        each.address for each in changes if each.is_triggered and each.node in dependents
    )
    flags = [f"-target={address}" for address in sorted(targets)]
    if dependents or any(change.destroys for change in selected):
        flags.append("-allow-incomplete")
    return flags
