"""Make a plan with -target evaluate all values of a scratch copy, as a plan without it does.

Terraform drops whatever no target depends on: unused local values and module outputs, the
validations of unused variables, and root outputs that read no object. Any of those can reject an
edit. So the copy gets one more target, the *anchor*, which depends on them and has no instances.
"""

from typing import Final

from pyengine.client.configuration.cutting.cut import Cut
from pyengine.client.configuration.cutting.scratch import Scratch
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node, is_root_output, show
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.configuration.syntax.native_syntax import Edit, NativeFile, edited

ANCHOR: Final = "terraform_data.kl_anchor"
_BLOCK: Final = """
resource "terraform_data" "kl_anchor" {
  count      = 0
  depends_on = [%s]
}
"""
# `depends_on` with a module call covers everything in that module.
_AWAITED: Final = ("var", "local", "module", "ephemeral")


def add_anchor(configuration: Configuration, cut: Cut, scratch: Scratch) -> None:
    """Add the anchor to the root module. Raises FallbackError."""
    if checks := [node for node in cut.keep if node.kind == "check"]:
        raise FallbackError(f"targets would drop {show(min(checks))}")
    awaited = sorted(node.key for node in cut.keep if not node.module and node.kind in _AWAITED)
    scratch.append("", _BLOCK % ", ".join(awaited))

    # Nothing can depend on a root output, but Terraform keeps one that reads a target.
    outputs = {
        output
        for output in filter(is_root_output, cut.keep)
        if not any(node.is_object for node in configuration.closure([output], guesses=False))
    }
    files = (file for output in outputs for file in configuration.module("").files_of(output.key))
    for name in {file.name for file in files if not file.is_json}:
        copy = scratch.copy_of("") / name
        source = copy.read_bytes()
        copy.write_bytes(edited(source, _read_anchor(NativeFile(source), outputs)))


def _read_anchor(file: NativeFile, outputs: set[Node]) -> list[Edit]:
    """Return the edits with which some outputs refer to the anchor, and keep their values."""
    edits = []
    for block in file.elements():
        if block.name == "output" and Node.root_output(block.labels[0]) in outputs:
            for argument in block.members():
                if argument.name == "value":
                    text = f"value = [{argument.expression}\n, {ANCHOR}][0]"
                    edits.append((argument.start, argument.end, text.encode()))
    return edits
