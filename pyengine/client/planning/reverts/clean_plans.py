"""Record the objects that a plan from a clean commit has found unchanged.

A commit is *clean* if none of the files that the plan reads differs from it. Such a plan shows that
the commit agrees with the runs that last changed those objects, whatever became of their commits.
sql/functions/plans/record_clean_plans.sql stores this evidence.
"""

from collections.abc import Iterable

from pyengine.client.configuration.files.input_files import find_inputs
from pyengine.client.configuration.syntax.addresses import addresses
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.concurrency.retags import is_unbound_retag
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.state_client import bookkeeping
from pyengine.client.planning.reverts.last_runs import is_encrypted
from pyengine.client.planning.rounds.one_round import Coverage, Round


def record_clean_plan(
    root: RootModule,
    variables: Variables,
    last: Round,
    coverage: Coverage,
    version_no: int,
    left_out: Iterable[str],
) -> None:
    """Record a plan if its commit is clean. `version_no` was current before Terraform started.

    `left_out` has the addresses that would change without -skip-reverts.
    """
    tree, configuration = root.work_tree, root.configuration
    if tree is None or not (version_no and coverage.addresses):
        return
    nodes = last.cut.keep if last.cut and not coverage.is_complete else None
    if find_inputs(configuration, variables, tree.uncommitted, nodes):
        return
    directories = {configuration.module(module) for module in configuration.modules}
    if variables.was_edited() or any(directory.was_edited() for directory in directories):
        return

    changed = {*coverage.omitted, *left_out}
    changes = [change for change in last.plan.changes if not is_unbound_retag(root, change)]
    if is_encrypted(root):
        changed.update(addresses({change.node for change in changes}))
    else:
        for change in changes:
            changed.update((change.address, change.stored_address))
    with bookkeeping(root.reporter, "record this plan for the check of reverts"):
        root.state.call_server(
            "record_clean_plans",
            states=[root.state.name],
            slices=[root.state.slice_name],
            version_nos=[version_no],
            git_commit=tree.commit,
            planned=coverage.addresses,
            changed=sorted(changed),
        )
