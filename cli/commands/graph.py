"""kl graph: the dependencies between the resources of a state.

The database computes the graph from the dependencies that Terraform recorded in the state. This
module only draws it: as a text tree, for Graphviz (dot), or for Mermaid.
"""

from collections.abc import Iterator
from typing import Any, Final

import click

from cli.calls import call
from cli.options import Command, format_of, with_formats
from cli.output import print_json
from cli.state_options import ADDRESS, state_of, state_option
from pyengine.client.text import escaped

_MERMAID_ESCAPES: Final = str.maketrans({'"': "#quot;", "<": "#lt;", ">": "#gt;", "#": "#35;"})

# The text of each node, by its address.
Labels = dict[str, str]
# The addresses at the start and at the end of each arrow.
Edges = list[tuple[str, str]]


@click.command(cls=Command)
@click.argument("address", required=False, type=ADDRESS)
@state_option
@click.option("-dependents", is_flag=True, help="Show dependents instead of dependencies.")
@with_formats("tree", "dot", "mermaid", "json")
@click.pass_context
def graph(ctx: click.Context, address: str | None, *, dependents: bool) -> None:
    """Draw the dependency graph of a state, or the dependencies of ADDRESS.

    All instances of a resource are one node.

    Examples:
      kl graph aws_db_instance.main -dependents
      kl graph -state prod -format mermaid
    """
    if dependents and address is None:
        raise click.UsageError("-dependents needs an ADDRESS", ctx)
    nodes = call(
        ctx, "dependency_graph", state=state_of(ctx), address=address, dependents=dependents
    )
    if format_of(ctx) == "json":
        print_json(nodes)
        return
    labels = {node["config_address"]: _label(node) for node in nodes}
    edges = [(node["config_address"], other) for node in nodes for other in node["depends_on"]]
    if format_of(ctx) == "dot":
        lines = _dot(labels, edges)
    elif format_of(ctx) == "mermaid":
        lines = _mermaid(labels, edges)
    else:
        lines = _tree(labels, [(end, start) for start, end in edges] if dependents else edges)
    click.echo("\n".join(lines))


def _label(node: dict[str, Any]) -> str:
    count = "" if node["instances"] == 1 else f" ({node['instances']})"
    return escaped(node["config_address"]) + count


def _dot(labels: Labels, edges: Edges) -> Iterator[str]:
    yield "digraph {"
    yield "  rankdir = LR;"
    yield "  node [shape = box];"
    for address, label in labels.items():
        yield f"  {_quoted(address)} [label = {_quoted(label)}];"
    for start, end in edges:
        yield f"  {_quoted(start)} -> {_quoted(end)};"
    yield "}"


def _quoted(text: str) -> str:
    return '"' + escaped(text).replace("\\", "\\\\").replace('"', '\\"') + '"'


def _mermaid(labels: Labels, edges: Edges) -> Iterator[str]:
    numbers = {address: number for number, address in enumerate(labels)}
    yield "graph LR"
    for address, label in labels.items():
        yield f'  n{numbers[address]}["{label.translate(_MERMAID_ESCAPES)}"]'
    for start, end in edges:
        yield f"  n{numbers[start]} --> n{numbers[end]}"


def _tree(labels: Labels, edges: Edges) -> Iterator[str]:
    """Yield each node below the nodes that lead to it. "..." marks a subtree shown earlier."""
    below: dict[str, list[str]] = {address: [] for address in labels}
    for start, end in edges:
        below[start].append(end)
    reached = {end for _, end in edges}
    seen: set[str] = set()

    # Start at the nodes that no edge leads to. After that, only cycles are left.
    roots = [address for address in labels if address not in reached]
    for root in [*roots, *labels]:
        if root in seen:
            continue
        # Each entry has a node, the prefix of its own line, and the indentation of its children.
        stack = [(root, "", "")]
        while stack:
            address, prefix, indent = stack.pop()
            children = below[address]
            if address in seen and children:
                yield f"{prefix}{labels[address]} ..."
                continue
            seen.add(address)
            yield prefix + labels[address]

            # The last child is pushed first, so that it is printed last.
            if children:
                stack.append((children[-1], indent + "└─ ", indent + "   "))
                stack += [
                    (child, indent + "├─ ", indent + "│  ") for child in reversed(children[:-1])
                ]


COMMANDS: Final[tuple[click.Command, ...]] = (graph,)
