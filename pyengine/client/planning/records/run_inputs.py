"""Hash what the blocks and outputs of a plan are computed from, for its run to record.

A later command compares its own hashes with those (sql/functions/plans/record_run_inputs.sql).
"""

from collections.abc import Iterable, Sequence

from msgspec import Struct

from pyengine.client.configuration.files.fingerprints import Fingerprints, Surroundings, with_values
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node, is_root_output, show
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.rounds.one_round import Round


class Inputs(Struct, frozen=True, omit_defaults=True):
    """The source code, files and variables behind one block, output or variable."""

    # Empty if the configuration lacks the item.
    digest: str
    # For an output, the attributes of resources that it reads, each as a block and a name.
    reads: list[tuple[str, str]] = []


def describe_inputs(
    root: RootModule, last: Round, flags: Sequence[str], unplanned_outputs: Iterable[str]
) -> dict[str, Inputs]:
    """Return the inputs that the apply of a plan records, by address."""
    changed = {change.node for change in last.plan.changes}
    nodes = {*filter(is_root_output, changed), *map(Node.root_output, unplanned_outputs)}
    if last.cut:  # the server may withhold any output, and kl then computes it
        nodes.update(filter(is_root_output, last.cut.writes))
    if root.work_tree:  # without a commit, no other command compares the rest
        blocks = {change.node for change in last.plan.managed}
        sources = find_sources(root.configuration, blocks)
        nodes |= blocks | sources.intersection(root.configuration.root("var"))
    return hash_inputs(root, nodes, flags) if nodes and not root.configuration.unreadable else {}


def hash_inputs(root: RootModule, nodes: Iterable[Node], flags: Sequence[str]) -> dict[str, Inputs]:
    """Return the inputs of some resources, root outputs and root variables, by address."""
    configuration = root.configuration
    variables = Variables(root.directory, flags)
    for variable in configuration.root("var"):
        answer = root.binary.variables.get(f"TF_VAR_{variable.name}")  # as from a prompt
        if answer is not None and variable.name not in variables.texts:
            variables.assign(variable.name, answer)
        if configuration.fact(variable, "ephemeral") == "true":  # not even its hash may be stored
            variables.texts.pop(variable.name, None)
    fingerprints = Fingerprints(
        configuration, root.statements, variables, Surroundings((), (), {}, ())
    )

    def inputs_of(node: Node) -> Inputs:
        if node not in configuration:
            return Inputs("")
        if node.kind == "var":  # only the value that takes effect
            return Inputs(with_values(b"", variables.texts.get(node.name, [])[-1:]).hex())
        if not is_root_output(node):
            return Inputs(fingerprints.of(node).digest.hex())
        data_sources = sorted(each for each in configuration.closure([node]) if each.kind == "data")
        parts = [fingerprints.of(each) for each in (node, *data_sources)]
        reads = {edge for part in parts for edge in part.reads if edge[0].kind == "resource"}
        return Inputs(
            with_values(b"", (part.digest for part in parts)).hex(),
            [(show(block), attribute) for block, attribute in sorted(reads)],
        )

    return {show(node): inputs_of(node) for node in nodes}


def hash_digests(root: RootModule, nodes: Iterable[Node], flags: Sequence[str]) -> dict[str, str]:
    """Return only the digests of `hash_inputs`, which the server can compare."""
    return {address: each.digest for address, each in hash_inputs(root, nodes, flags).items()}


def find_sources(configuration: Configuration, blocks: Iterable[Node]) -> set[Node]:
    """Return the items that give values to some blocks. A provider's credentials give none."""
    providers = set(configuration.nodes("provider", "required"))
    found = set(providers)  # the search stops at these
    configuration.add_needs(found, {node for node in blocks if node in configuration})
    return found - providers
