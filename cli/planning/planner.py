"""Plan a part of a configuration with the real program, over a slice of the state.

1. Find the scope, and cut the configuration to it and to its neighbours (`cli.configuration`).
2. Ask the server for a slice with the same resources.
3. Run `terraform plan` in a scratch folder.
4. If something outside the scope has a change waiting, hold it as it is, and plan once more.
"""

import os
import re
import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

import click
import msgspec
from msgspec import Struct

from cli.configuration.cut import Cut, Scope, cut, with_old_addresses
from cli.configuration.graph import Node, node_of, show
from cli.configuration.syntax import FullPlanNeededError
from cli.output import shorten
from cli.planning.project import Project, Run, tell
from cli.planning.scope import Unconfigured, as_targets, find_scope, removal_hint
from cli.planning.scratch_run import PlanFailedError, Scratch
from pyengine.errors import KilolockError

_FLAG_VARIABLES: Final = ("TF_CLI_ARGS", "TF_CLI_ARGS_plan", "TF_CLI_ARGS_apply")
_OF_APPLY: Final = ("-lock", "-input", "-parallelism", "-compact-warnings", "-no-color")
# They would reach further than the scope, or take something out of it.
_REFUSED: Final = {"target", "exclude", "destroy", "refresh-only", "out", "state"}


@dataclass(frozen=True)
class Request:
    """What the user asked for. flags: what Terraform gets, as -name=value."""

    files: Sequence[str] = ()
    targets: Sequence[str] = ()
    flags: Sequence[str] = ()

    def __post_init__(self) -> None:
        """Refuse flags that contradict a scope, also those in the variables of Terraform."""
        given = {"the command": self.flags}
        given |= {name: shlex.split(os.environ.get(name, "")) for name in _FLAG_VARIABLES}
        for place, words in given.items():
            names = {word.lstrip("-").partition("=")[0] for word in words if word[:1] == "-"}
            for name in names & _REFUSED:
                raise KilolockError(
                    "invalid_request", f"to use -f or -target, remove -{name} from {place}"
                )


class Change(Struct, frozen=True):
    """An object in Terraform's plan."""

    class Actions(Struct, frozen=True):
        """What happens to it."""

        actions: list[str]

        importing: dict[str, Any] | None = None

    address: str
    mode: str
    change: Actions
    previous_address: str | None = None

    @property
    def matters(self) -> bool:
        """Tell whether it changes the cloud or the state. Reading a data source does not."""
        stays = self.change.actions == ["no-op"] and not self.change.importing
        return self.mode == "managed" and not (stays and self.previous_address is None)


class _Plan(Struct, frozen=True):
    resource_changes: list[Change] = []


@dataclass(frozen=True)
class Planned:
    """A plan of a scope.

    output: what Terraform printed. held: neighbours that stay as they are, although they have a
    change waiting. outputs: names of outputs that need one of them, and stay as they are, too.
    flags: what `terraform apply` needs beside the plan.
    """

    run: Run
    output: bytes
    has_changes: bool
    held: list[str]
    outputs: list[str]
    flags: list[str]


def plan_scope(project: Project, request: Request) -> Planned:
    """Plan what a request names, and show the plan.

    Raises FullPlanNeededError if the scope cannot be cut out safely.
    """
    _require_slices(project)
    program, flags = project.program, list(request.flags)
    if any("[" in target for target in request.targets):
        if request.files:
            raise KilolockError("invalid_request", "-f cannot be combined with one instance")
        flags += [f"-target={target}" for target in request.targets]
    configuration = project.configuration
    objects = list(configuration.objects())
    unconfigured = _find_unconfigured(project, objects)
    scope, left = find_scope(configuration, request.files, request.targets, unconfigured)
    _require_replaced(scope, flags)
    if any(flag.startswith("-lock-timeout=") for flag in flags):
        project.tell_locks()  # the plan may have to wait for them
    try:
        planned = _plan(project, scope, flags)
    except PlanFailedError as exc:
        click.echo(exc.output, nl=False)
        project.tell_locks()
        raise click.exceptions.Exit(exc.code) from exc
    click.echo(planned.output, nl=False)
    named = len(scope.nodes.intersection(objects) | scope.removed)
    summary = f"{program.name} planned {named} of {len(objects) + len(scope.removed)} blocks"
    if planned.held:
        summary += f"; not changed, although a change is pending: {shorten(planned.held)}"
    if planned.outputs:
        summary += f"; not planned: output {shorten(planned.outputs)}"
    tell(summary)
    if left and request.files:
        tell(removal_hint(left))
    return planned


def _require_slices(project: Project) -> None:
    """Raise FullPlanNeededError if the server cannot cut the state."""
    if project.slice_name not in ("", "rest"):
        raise FullPlanNeededError(f"this folder has only the slice {project.slice_name}")
    encryption = os.environ.get("TF_ENCRYPTION", "") if project.program.is_tofu else ""
    if re.search(r"\bstate\b", encryption):
        raise FullPlanNeededError("TF_ENCRYPTION encrypts the state")


def _require_replaced(scope: Scope, flags: Sequence[str]) -> None:
    """Raise if something is to be replaced that is not in the scope."""
    for flag in flags:
        name, _, address = flag.partition("=")
        if name == "-replace" and not scope.has(address):
            raise KilolockError("invalid_request", f"to replace {address}, add -target={address}")


def plan_outputs(project: Project, names: Sequence[str], flags: Sequence[str]) -> Planned:
    """Plan some root outputs. Everything that they read stays as it is."""
    nodes = frozenset(("", f"output.{name}") for name in names)
    return _plan(project, Scope(nodes & set(project.configuration.outputs())), flags)


def _find_unconfigured(project: Project, objects: Sequence[Node]) -> list[Unconfigured]:
    """Ask which resources the state has and the configuration has not."""
    known = with_old_addresses(project.configuration, objects)
    try:
        found = project.call(
            "unconfigured_resources", addresses=list(map(show, known)), slice=project.slice_name
        )
    except KilolockError as exc:
        if exc.code == "state_not_found":
            project.require_not_deleted()
            return []
        if exc.code == "unsupported_capability":
            raise FullPlanNeededError("the state is encrypted") from exc
        raise
    return msgspec.convert(found, list[Unconfigured])


def _plan(project: Project, scope: Scope, flags: Sequence[str]) -> Planned:
    """Plan a scope. If neighbours have a change waiting, hold them and plan once more."""
    held: set[Node] = set()
    while True:
        chosen = cut(project.configuration, scope, frozenset(held))
        scratch = Scratch(project, chosen, flags, frozenset(held))
        output, has_changes = scratch.plan()
        plan = scratch.read_plan(_Plan) if has_changes else _Plan()
        changes = [change for change in plan.resource_changes if change.matters]
        waiting = {node_of(item.address) for item in changes if not scope.has(item.address)}
        if not waiting:
            names = [show(node) for node in sorted(held & chosen.keep)]
            flags = _flags_of_apply(chosen, flags)
            return Planned(scratch.run, output, has_changes, names, chosen.skipped_outputs, flags)
        project.end_run(scratch.run)
        if stuck := waiting & (held | scope.dependents):
            raise _cannot_hold(sorted(map(show, stuck)))
        held |= waiting


def _flags_of_apply(chosen: Cut, flags: Sequence[str]) -> list[str]:
    """Return the flags for `terraform apply PLAN`. Only some variables are not in the plan."""
    words = (*_OF_APPLY, "-var") if chosen.needs_variables else _OF_APPLY
    return [flag for flag in flags if flag.startswith(words)]


def _cannot_hold(addresses: list[str]) -> KilolockError:
    return KilolockError(
        "invalid_request",
        f"the scope needs a change of {shorten(addresses)}, too; add {as_targets(addresses)}",
    )
