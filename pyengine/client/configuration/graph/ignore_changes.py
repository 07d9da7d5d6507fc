"""Find the attributes that each resource block names in `ignore_changes`."""

import json

from pyengine.client.configuration.graph.bodies import nested_blocks, read_body
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.addresses import Node


def ignored_paths(configuration: Configuration, node: Node) -> list[str]:
    """Return the attribute paths of one block. "*" stands for `all`."""
    found = []
    # An override file's list comes last, and wins unless it is empty.
    for lifecycle in nested_blocks(read_body(configuration, node).get("lifecycle")):
        match lifecycle.fields.get("ignore_changes"):
            case terms.Name("all") | terms.Literal("all"):
                found = ["*"]
            case terms.Tuple(items) if items:
                found = list(filter(None, map(_path, items)))
    return found


def _path(term: terms.Term) -> str:
    """Return the text of a path, or "" for anything else."""
    match term:
        case terms.Name(text) | terms.Literal(str(text)):  # JSON and Terraform 0.11 quote it
            return text
        case terms.Step(base, terms.Literal(str(key))) if key.isidentifier():
            return f"{_path(base)}.{key}"
        case terms.Step(base, terms.Literal(key)):
            return f"{_path(base)}[{json.dumps(key, ensure_ascii=False)}]"
    return ""
