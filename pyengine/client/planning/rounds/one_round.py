"""Run one round of planning: `terraform plan`, and the reading of its plan file.

If a plan shows that it needs blocks outside its scope, `planner` plans again. It calls one of three
functions for each such round:

- `plan_cut` plans a cut, which is a copy of the configuration with only some blocks. The copy is in
  a scratch directory, and its backend is a slice: the matching subset of the state.
- `plan_directory` plans the real directory. It is the fallback if no cut is safe.
- `plan_plain` plans the real directory in the user's terminal, for a command without a scope.

The first two print only progress and keep the plan's text, since another round may replace it. All
three run Terraform through a `Workplace`.
"""

import subprocess
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

from pyengine.client.configuration.cutting.anchor import ANCHOR, add_anchor
from pyengine.client.configuration.cutting.cut import Cut
from pyengine.client.configuration.cutting.loop_edits import (
    drop_module_instances,
    evaluate_loops_once,
)
from pyengine.client.configuration.cutting.scratch import CUT_PROVIDER, Scratch
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.units import unit_instance
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.runs import Run
from pyengine.client.planning.round_options import ORDINARY, RoundOptions
from pyengine.client.planning.rounds import scratch_checks
from pyengine.client.planning.rounds.foreground import buffering_errors
from pyengine.client.planning.rounds.outdated import find_outdated
from pyengine.client.planning.rounds.plan_output import pass_progress
from pyengine.client.planning.rounds.relaying import (
    Texts,
    run_relayed,
    show_relayed,
    texts_of_plan,
)
from pyengine.client.terraform import flags as terraform_flags
from pyengine.client.terraform.backend import RECORD
from pyengine.client.terraform.errors import reports_error
from pyengine.client.terraform.plan import Plan
from pyengine.client.terraform.plan_file import read_plan
from pyengine.client.terraform.shown_plan import shown_json
from pyengine.client.terraform.state_blocks import Pulled, find_pulled_state
from pyengine.client.terraform.targeting import without_targeting_warnings
from pyengine.errors import KilolockError

# The lanes, which say how a plan ran: on a cut, or in the real directory.
NATIVE: Final = "native-slice"
FALLBACK: Final = "full-trunk-fallback"
# The exit code of `terraform plan -detailed-exitcode` for a plan with changes.
CHANGES: Final = 2

# Receives Terraform's progress lines while it runs.
OnProgress = Callable[[bytes], None] | None


class PlanFailedError(Exception):
    """Terraform could not plan."""

    def __init__(self, output: bytes, printed: bytes = b"") -> None:
        super().__init__(output)
        self.output = output
        # The errors that the user has already seen, and that `output` therefore lacks.
        self.printed = printed


@dataclass(frozen=True)
class PlaceCheck:
    """Whether providers use the account, cluster or server of the state (guards/accounts.py)."""

    # Why they probably do not, or None.
    objection: str | None = None
    # The blocks whose reads speak against the place.
    witnesses: AbstractSet[Node] = frozenset()
    # Names the drift that the check has read, and that the plan lacks.
    notice: str | None = None


@dataclass(frozen=True)
class Round:
    """A finished run of `terraform plan`."""

    # The plan's files and, for a cut, its slice.
    run: Run
    # The part of Terraform's output that has not been printed yet.
    output: bytes
    has_changes: bool
    plan: Plan
    # The resources whose stored provider configuration, dependencies or lifecycle an apply changes.
    outdated: set[Node]
    # None if Terraform planned the real directory.
    cut: Cut | None = None
    options: RoundOptions = ORDINARY
    # With -minimal-refresh, no provider has read the objects that the plan keeps or removes.
    is_minimal: bool = False
    # None unless the strategy has checked the place already.
    place: PlaceCheck | None = None

    @property
    def lane(self) -> str:
        """Return the name of the lane."""
        return NATIVE if self.cut else FALLBACK

    @property
    def needs_apply(self) -> bool:
        """Return whether an apply would change a resource, an output or a stored setting."""
        return self.has_changes or bool(self.outdated)

    @property
    def defers_outputs(self) -> bool:
        """Return whether -skip-reverts has left outputs for after the apply."""
        return bool(self.cut and self.options.skips_reverts and self.cut.skipped_outputs)


@dataclass(frozen=True)
class Coverage:
    """The addresses whose objects a plan has compared with the configuration."""

    # The empty address covers all.
    addresses: Sequence[str] = ("",)
    # The blocks below those addresses that the plan has left out.
    omitted: Sequence[str] = ()

    @property
    def is_complete(self) -> bool:
        """Return whether the plan rests on the whole configuration."""
        return "" in self.addresses


def plan_directory(
    root: RootModule, flags: Sequence[str], progress: OnProgress = None, *, relayed: bool = True
) -> Round:
    """Plan the real directory against its own backend address. Raises PlanFailedError."""
    workplace = Workplace(root, root.runs.new(), flags, relayed=relayed)
    workplace.plan(progress)
    last = workplace.read()
    return replace(last, outdated=find_outdated(root, last.plan, root.state.slice_name, flags))


def plan_plain(root: RootModule, flags: Sequence[str], progress: OnProgress) -> Round:
    """Plan the real directory in the user's terminal. Raises PlanFailedError."""
    # With -json, Terraform neither prompts nor wraps lines, and reports errors on standard output.
    in_foreground = not terraform_flags.is_on(flags, "-json")
    workplace = Workplace(root, root.runs.new(), flags, in_foreground=in_foreground)
    workplace.plan(progress)
    return workplace.read()  # without `outdated`, since kl applies a plain plan even if it is empty


def plan_cut(
    root: RootModule,
    cut: Cut,
    pinned: AbstractSet[Node],
    flags: Sequence[str],
    progress: OnProgress,
    options: RoundOptions = ORDINARY,
) -> Round:
    """Plan a cut configuration over a slice. Raises FallbackError and PlanFailedError.

    `pinned` has the dependencies whose pending changes the plan must leave out.
    """
    flags = [*flags, *(f"-target={address}" for address in options.targets)]
    if options.is_probe:
        flags.append("-refresh=false")
    if options.evaluates_all:
        flags.append(f"-target={ANCHOR}")
    with scratch_workplace(root, cut, pinned, flags, options) as (workplace, scratch):
        drop_module_instances(root.configuration, scratch, options.idle)
        if options.is_probe and not options.takes_lock:  # otherwise its errors reach the user
            several = (node for node in cut.keep if show(node) in root.state.block_sizes)
            evaluate_loops_once(root.configuration, scratch, several)
        if options.evaluates_all:
            add_anchor(root.configuration, cut, scratch)
        scratch_checks.before_plan(root.configuration, cut, scratch, flags)
        scratch.shadow.seal()  # so that kl's own files are never moved to the real directory
        _plan_until_files_agree(workplace, scratch, progress)
        last = workplace.read()
        planned = map(unit_instance, [*options.targets, *last.plan.instances])
        if options.idle and not set(options.idle).isdisjoint(planned):
            raise FallbackError("Terraform plans an instance that kl left out")
        if options.targets:
            last = _as_untargeted(last)
        scratch_checks.after_plan(root.configuration, cut, scratch, last.plan)
        outdated = find_outdated(root, last.plan, workplace.run.name, flags) & cut.writes
        return replace(last, outdated=outdated, cut=cut, options=options)


def _as_untargeted(last: Round) -> Round:
    """Remove the traces of kl's own targets: a warning, and objects that only seem to be found."""
    plan = replace(last.plan, state=last.plan.state.only_with(last.plan.instances))
    return replace(last, plan=plan, output=without_targeting_warnings(last.output))


def _plan_until_files_agree(workplace: "Workplace", scratch: Scratch, progress: OnProgress) -> None:
    """Plan in the scratch directory, and once more if the plan may have missed a new file.

    The program of an `external` data source runs in the real directory (`scratch.redirected`). It
    and Terraform see each other's new files only after the two directories are synchronized.
    """
    for _ in range(2):
        try:
            workplace.plan(progress)
        except PlanFailedError as exc:
            has_new_files = scratch.shadow.synchronize()
            # A cut provider block has this invalid argument, so using the block is an error.
            if CUT_PROVIDER.encode() in exc.output:
                raise FallbackError("Terraform needs a provider block that kl left out") from exc
            was_interrupted = b"Interrupt received" in exc.output
            if was_interrupted or not (has_new_files and scratch.redirected):
                raise
        else:
            has_new_files = scratch.shadow.synchronize()
            if not (has_new_files and scratch.redirected):
                return
    raise FallbackError("an external program creates new files in every plan")


@contextmanager
def scratch_workplace(
    root: RootModule,
    cut: Cut,
    pinned: AbstractSet[Node],
    flags: Sequence[str],
    options: RoundOptions = ORDINARY,
) -> Iterator[tuple["Workplace", Scratch]]:
    """Write a cut configuration and create its slice. The files last until the `with` ends."""
    # Outside the checkout: a tool that walks the checkout must not find the shadow's links.
    with tempfile.TemporaryDirectory(prefix="kl-") as temporary:
        scratch = Scratch(
            root.configuration,
            cut,
            (pinned | options.frozen) & cut.keep,
            Path(temporary).resolve(),
            allows_destroy=options.allows_destroy,
        )
        run = root.runs.new_with_slice(cut, options)
        (scratch.data / RECORD).write_bytes(root.backend.for_slice(run.name))
        if not options.has_providers:
            (scratch.shadow.root / ".terraform.lock.hcl").unlink(missing_ok=True)
        yield Workplace(root, run, flags, scratch, relayed=options.has_providers), scratch


class Workplace:
    """Runs Terraform's commands for one plan file, in the real directory or in a scratch one."""

    def __init__(
        self,
        root: RootModule,
        run: Run,
        flags: Sequence[str],
        scratch: Scratch | None = None,
        *,
        relayed: bool = True,
        texts: Texts | None = None,
        in_foreground: bool = False,
    ) -> None:
        """Prepare the commands. Without `scratch`, they run in the real directory.

        With `relayed`, kl serves large providers itself, with smaller schemas (see `relaying`).
        `texts` then replaces the files in which kl looks for the resource types to keep. With
        `in_foreground`, Terraform prompts and prints by itself, so the round has no output.
        """
        self._in_foreground = in_foreground
        self._texts = texts or self._read_texts
        self.run, self._root, self._scratch, self._relayed = run, root, scratch, relayed
        self._flags = terraform_flags.of_plan(flags)
        self._directory = scratch.shadow.root if scratch else None
        self._variables = {"TF_IN_AUTOMATION": "1"}  # without hints about the plan file
        if scratch:
            self._variables["TF_DATA_DIR"] = str(scratch.data)
        # The plan's exit code. It is None before the plan, and after a failure.
        self._code: int | None = None
        self._output = b""

    def plan(self, progress: OnProgress = None) -> None:
        """Run `terraform plan`. Raises PlanFailedError."""
        out = str(self.run.plan) if self._scratch else self._root.path_for_terraform(self.run.plan)
        args = ["plan", f"-out={out}", *self._flags, "-detailed-exitcode"]
        if not self._in_foreground:
            args.append("-input=false")

        def attempt(attach: Mapping[str, str]) -> bytes:
            self._code, self._output = self._run_plan(args, attach, progress)
            return self._output if self._code is None else b""

        if self._relayed:
            run_relayed(self._root, attempt, self._texts, self._directory, self._variables)
        else:
            attempt({})
        printed = b""
        if self._in_foreground:
            self._root.reporter.error_output(self._output)
            printed, self._output = self._output, b""
        if self._code is None:
            raise PlanFailedError(self._output, printed)

    def _run_plan(
        self, args: Sequence[str], attach: Mapping[str, str], progress: OnProgress
    ) -> tuple[int | None, bytes]:
        """Return the exit code, or None for a failure, and the output."""
        self.run.plan.unlink(missing_ok=True)
        run = partial(
            self._root.binary.run,
            args,
            self._directory,
            self._variables | dict(attach),
            pass_fds=[self._root.runs.lock_of(self.run)],
        )
        if self._in_foreground:
            errors = bytearray()
            with buffering_errors(self._root.reporter, errors) as options:
                code = run(**options)
            output = printed = bytes(errors)
        else:
            # Not a pipe: if kl is killed, Terraform must still be able to release its lock.
            with self.run.output.open("wb") as file, self.run.output.open("rb") as unread:
                code = run(
                    watch=progress and (lambda _: pass_progress(unread, progress)),
                    stdin=subprocess.DEVNULL,
                    stdout=file,
                    stderr=None if terraform_flags.is_on(args, "-json") else subprocess.STDOUT,
                )
                output = unread.read()
            printed = self.run.output.read_bytes()

        if self._scratch:
            output = self._scratch.with_real_paths(output)
        has_planned = code in (0, CHANGES) and self.run.plan.exists()  # a crash exits with 2, too
        if has_planned and reports_error(printed):
            self._root.reporter.notice(
                f"{self._root.binary.name} reported an error, so kl discards its plan"
            )
            has_planned = False
        return code if has_planned else None, output

    def read(self) -> Round:
        """Return the finished plan. Raises PlanFailedError."""
        plan = read_plan(self.run.plan, self.show, self._pull, tofu=self._root.binary.is_tofu)
        if plan.is_errored:
            raise PlanFailedError(self._output)
        # A wrapper may change the exit code, so it counts only where kl may overlook a change:
        # in a plan that it has read through `show -json`, and not from a known file format.
        has_changes = plan.has_changes or (self._code == CHANGES and not plan.is_tested)
        if terraform_flags.is_on(self._flags, "-refresh-only"):
            has_changes = has_changes or plan.has_drift or self._code == CHANGES
        is_minimal = terraform_flags.refreshes_minimally(self._flags)
        if is_minimal:
            read = (
                change.address
                for change in plan.managed
                if change.actions != ("no-op",) and not change.is_removal
            )
            plan = replace(plan, state=plan.state.only_with(read))
        return Round(self.run, self._output, has_changes, plan, set(), is_minimal=is_minimal)

    def show(self) -> bytes:
        """Return the plan as `terraform show -json` describes it."""
        root, plan = self._root, self.run.plan
        args = root.show_command(plan, self._flags, in_copy=bool(self._scratch))
        if self._relayed:
            return shown_json(show_relayed(root, args, plan, self._directory, self._variables))
        return shown_json(root.binary.output(args, self._directory, self._variables))

    def _pull(self) -> Pulled:
        """Return the stored state, which only the binary can decrypt."""
        root = self._root
        args = ["state", "pull", *root.variable_flags(self._flags)]
        document = find_pulled_state(root.binary.output(args, self._directory, self._variables))
        if document is None and root.state.read_version_no():
            raise KilolockError(
                "terraform_failed",
                f"{root.binary.name} state pull printed no state; a wrapper must not change that"
                " output",
            )
        # `show -json` does not say whether a module's empty provider block is a mere placeholder.
        configuration = root.configuration
        resources = configuration.nodes("resource") if configuration.providers.is_complete else []
        return Pulled(document, {node: configuration.providers.of(node) for node in resources})

    def _read_texts(self) -> list[bytes] | None:
        """Return the configuration files and the stored types, for the relay to cut schemas to."""
        root, scratch = self._root, self._scratch
        if scratch is None:
            return texts_of_plan(root, root.configuration, root.state.slice_name)
        copy = Configuration(scratch.shadow.root, scratch.data, tofu=root.binary.is_tofu)
        return texts_of_plan(root, copy, self.run.name)
