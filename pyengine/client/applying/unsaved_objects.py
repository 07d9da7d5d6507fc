"""Name the objects that a failed Terraform has created, or may have left in no state.

Terraform saves at most every 20 seconds, and never knows the ID of an object before its creation
has ended. Only its progress lines, which stay in the directory of the run, tell what it has begun:

    aws_vpc.main: Creating...
    aws_vpc.main: Creation complete after 2s [id=vpc-1]

The address alone does not show that the state has such an object. The state may still have the
replaced object there, or one that a colleague has created since. So the IDs are compared, too.
"""

import re
from contextlib import suppress
from typing import Final

import msgspec

from pyengine.client.applying.terraform_output import read_printed
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.runs import Run
from pyengine.client.terraform.errors import ADDRESS, plain_text, reports_error
from pyengine.client.terraform.state_blocks import NO_STATE, object_address, read_blocks
from pyengine.client.text import cell

_CREATION: Final = re.compile(
    rf"(?m)^(?P<address>{ADDRESS}): "
    r"(?:Creating\.\.\.|(?P<complete>Creation complete) after \w+(?: \[id=(?P<id>.*)\])?)"
)
_DESTRUCTION: Final = re.compile(rf"(?m)^({ADDRESS}): Destroying\.\.\.")
_SUCCESS: Final = re.compile(r"(?m)^(?:Apply|Destroy) complete!")
# After this line, Terraform prints an error, but does not wait for its providers or save.
_SECOND_SIGNAL: Final = re.compile(r"(?m)^Two interrupts received\.")


def find_unsaved(root: RootModule, run: Run) -> list[str]:
    """Describe each object that the ended Terraform of a run may have left in no state."""
    progress = _read_progress(run)
    if _has_saved(run, progress):
        return []

    last_lines = {line["address"]: line for line in _CREATION.finditer(progress)}
    if not last_lines:
        return []
    stored: dict[str, object] = {}
    with suppress(msgspec.DecodeError):  # an encrypted state shows no object
        stored = managed_ids(root.state.read(root.state.slice_name) or NO_STATE)

    unsaved = []
    for address, line in last_lines.items():
        if not line["complete"]:
            unsaved.append(f"{address} (was being created)")
        elif line["id"] and stored.get(address) != line["id"]:
            unsaved.append(f"{address} (created with the ID {line['id']})")
        elif address not in stored:
            unsaved.append(f"{address} (created)")
    return [cell(description) for description in unsaved]


def find_new_objects(run: Run) -> list[str]:
    """Return the addresses at which the ended Terraform of a run has saved a new object, or none.

    A creation that fails may leave a tainted object. But with create_before_destroy it leaves the
    old one, so it counts only if that was destroyed first.
    """
    progress = _read_progress(run)
    if not _has_saved(run, progress):
        return []
    destroyed = set(_DESTRUCTION.findall(progress))
    creations = _CREATION.finditer(progress)
    return sorted(
        {line["address"] for line in creations if line["complete"] or line["address"] in destroyed}
    )


def _read_progress(run: Run) -> str:
    return "\n".join(map(_message_of, plain_text(read_printed(run, "stdout")).split("\n")))


def _has_saved(run: Run, progress: str) -> bool:
    """Return whether Terraform has printed its result, which follows its attempt to save."""
    stdout, stderr = read_printed(run, "stdout"), read_printed(run, "stderr")
    has_result = _SUCCESS.search(progress) or reports_error(stdout) or reports_error(stderr)
    is_cancelled = _SECOND_SIGNAL.search(progress) or _SECOND_SIGNAL.search(plain_text(stderr))
    return bool(has_result and not is_cancelled)


def describe_unsaved(unsaved: list[str]) -> str:
    """Return the message for the result of `find_unsaved`."""
    return (
        f"the apply was cut off, so these objects may be in no state: {', '.join(unsaved)}."
        " Before the next apply, import or delete each one that exists. If the state has another"
        " object at its address, check that one, too"
    )


def managed_ids(document: bytes) -> dict[str, object]:
    """Map the address of each managed object in a state document to its attribute `id`."""
    ids = {}
    for node, instances in read_blocks(document).items():
        if node.kind != "resource":
            continue
        for key, instance in instances.items():
            address = object_address(node, key)
            if instance.deposed:
                address += f" (deposed object {instance.deposed})"
            ids[address] = (msgspec.json.decode(instance.attributes) or {}).get("id")
    return ids


def _message_of(line: str) -> str:
    """Return the text of a line, which with -json is one field of an event."""
    with suppress(msgspec.DecodeError, LookupError, TypeError):
        return str(msgspec.json.decode(line)["@message"])
    return line
