"""Name the other states that read an output which a plan changes."""

from collections.abc import Container
from typing import Final

from pyengine.client.configuration.syntax.addresses import is_root_output
from pyengine.client.notices import as_warning
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.terraform.plan import Plan
from pyengine.errors import KilolockError
from pyengine.settings.state_url import name_with_slice
from pyengine.text.wording import listed

_MOST_READERS: Final = 20
# A first plan, or a token that sees no other state.
_EXPECTED: Final = ("forbidden", "state_not_found")


def reader_notices(root: RootModule, plan: Plan, omitted: Container[str]) -> list[str]:
    """Name the states, except `omitted`, that read an output which a plan changes or removes."""
    changed = {
        change.node.name: "removed" if change.actions == ("delete",) else "changed"
        for change in plan.changes
        if is_root_output(change.node) and change.actions != ("create",)
    }
    try:
        consumers = root.state.call("output_consumers") if changed else []
    except KilolockError as exc:
        if exc.code in _EXPECTED:
            return []
        return [f"cannot list the states that read the changed outputs: {exc.message}"]
    affected: dict[str, dict[str, bool]] = {}  # for each output, whether it is certainly read
    for row in consumers:
        name = name_with_slice(row["state"], row["slice"])
        if name in omitted:
            continue
        outputs = row["outputs"]
        for output in changed.keys() & (changed if outputs is None else outputs):
            found = affected.setdefault(name, {})
            found[output] = found.get(output, False) or outputs is not None
    lines = []
    for verb, is_certain in (("reads", True), ("may read", False)):
        for name, found in sorted(affected.items()):
            read = [output for output in found if found[output] == is_certain]
            read.sort(key=lambda output: (changed[output] != "removed", output))
            if read:
                phrases = [f"the {changed[output]} output {output}" for output in read]
                line = f"state {name} {verb} {listed(phrases)}"
                will_break = is_certain and changed[read[0]] == "removed"
                lines.append(as_warning(line) if will_break else line)
    if len(lines) > _MOST_READERS:
        lines[_MOST_READERS:] = ["more states read these outputs; see kl.output_consumers"]
    return lines
