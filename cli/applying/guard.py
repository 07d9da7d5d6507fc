"""Protect other states from an apply of one root module."""

import os
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from cli.configuration.addresses import node_of
from cli.output import print_notice, shorten
from cli.planning import links
from cli.planning.links import Link, Relation
from cli.planning.request import PARTIAL
from cli.planning.root_module import RootModule
from cli.planning.rounds import PlanFailedError, plan_directory
from cli.planning.state_reads import read_plan_file
from cli.terraform import flags
from cli.terraform.plan_file import Plan
from pyengine.errors import KilolockError

STOPPED: Final = f"an apply without a prompt stops here; to continue, add {links.OVERRIDE}"
_STREAMS: Final = ("/dev/stdin", "/dev/fd/", "/proc/self/fd/")


def run_saved(
    root: RootModule, path: Path, given: Sequence[str], apply: Callable[[], int], *, may_stop: bool
) -> int:
    """Apply a saved plan. Another state may have imported an object since it was saved."""
    version_no, plan = root.state.read_version_no(), read_plan_file(root, path, given)
    followed = _enforce(root, plan, may_stop=may_stop)
    code = apply()
    if code == 0:  # the plan may be partial, so it proves only that a block is there
        keyless = (m for m in followed if m.relation is Relation.ARRIVED and "[" not in m.address)
        proven = (move for move in keyless if node_of(move.address) in plan.evaluated)
        links.settle_moves(root.state, proven, version_no)
    return code


def run_whole(
    root: RootModule, given: Sequence[str], apply: Callable[[], int], *, may_stop: bool
) -> int:
    """Run Terraform's own `apply`, whose plan kl cannot see. Plan first if that could matter."""
    possible = [] if flags.is_on(given, "-refresh-only") else links.find_possible(root)
    gaps = [link for link in possible if link.relation in (Relation.UNSEARCHED, Relation.UNKNOWN)]
    could_stop, plan, version_no = any(link.stops_apply for link in possible), None, 0
    if gaps != possible:
        print_notice("this root module may share objects with other states, so kl plans it first")
        version_no = root.state.read_version_no()
        # A mere warning is not worth a second refresh.
        plan = _plan_first(root, given if could_stop else [*given, "-refresh=false"])
    elif causes := [link.address for link in gaps]:
        print_notice(f"the search for users of its objects is incomplete: {shorten(causes)}")
    if plan is None and could_stop and may_stop:
        raise KilolockError(
            "invalid_request",
            f"nothing was applied; fix the problem above, or skip the check with {links.OVERRIDE}",
        )
    followed = _enforce(root, plan, may_stop=may_stop) if plan else set()
    code = apply()
    if code == 0 and not flags.values(given, *PARTIAL, "-destroy"):
        links.settle_moves(root.state, followed, version_no)
    return code


def _plan_first(root: RootModule, given: Sequence[str]) -> Plan | None:
    names = set(flags.values(given, "-var-file")) - {os.devnull}
    if any(name.startswith(_STREAMS) or not (root.directory / name).is_file() for name in names):
        print_notice("kl cannot plan first: a -var-file is missing, or can be read only once")
        return None
    plan = None
    try:
        plan = plan_directory(root, flags.without(given, "-json")).plan
    except PlanFailedError as exc:
        print_notice("that plan failed:")
        sys.stderr.buffer.write(exc.output)  # standard output belongs to the apply
        sys.stderr.flush()
    root.runs.close()
    if root.binary.interrupts:
        raise KeyboardInterrupt
    return plan


def _enforce(root: RootModule, plan: Plan, *, may_stop: bool) -> set[Link]:
    """Print the warnings, and raise if the apply must stop. Return the moves that a plan keeps."""
    moves = links.read_moves(root.state)
    found = links.find_links(root, plan, moves)
    for warning in links.warnings(found):
        print_notice(warning)
    if may_stop and any(link.stops_apply for link in found):
        raise KilolockError("invalid_request", STOPPED)
    return set(moves) - set(found)
