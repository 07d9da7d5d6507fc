"""Shrink the slice of a final plan with `-changed`, so that its apply blocks fewer colleagues.

An apply locks the whole slice that its plan has seen. The plan needed every block of the cut
configuration, but many of them turn out not to change. The apply reserves for writing only the
blocks that it must store, and for reading only their dependencies.
"""

from pyengine._workflows.configuration.addresses import Node, addresses, is_root_output
from pyengine._workflows.configuration.cut import Cut
from pyengine._workflows.planning.orphans import Orphans
from pyengine._workflows.planning.root_module import RootModule
from pyengine._workflows.planning.rounds import Round


def narrow_slice(
    root: RootModule, orphans: Orphans, last: Round, cut: Cut, to_store: set[Node]
) -> bool:
    """Narrow the slice of the round `last` to the blocks in `to_store` and their dependencies.

    `to_store` has the blocks that the plan changes, and those whose stored objects the apply must
    update without a planned change, for example after drift.

    Returns False if a colleague has written to the slice since the plan.
    """
    configuration = root.configuration
    writes = root.statements.connected(to_store)  # with both addresses of each move
    blocks = [node for node in writes if node in configuration and not is_root_output(node)]
    needed = configuration.closure([*blocks, *orphans.providers(writes)])
    reads = {node for node in needed if node.is_object}

    # The state may lack a dependency so far, such as a new data source.
    writes.update(filter(last.plan.state.is_new, reads))
    # An output that this plan does not change may change together with a colleague's apply.
    outputs = filter(is_root_output, cut.keep)
    writes |= {
        output for output in outputs if not configuration.closure([output]).isdisjoint(writes)
    }

    # The slice can only shrink. `seen` has the blocks in it that only outputs depend on.
    in_slice = cut.writes | cut.reads | cut.seen
    return bool(
        root.state.call(
            "narrow_slice",
            slice=last.run.name,
            writes=addresses(writes & in_slice),
            reads=addresses((reads & in_slice) - writes),
        )
    )
