"""Keep the variable files that can be read only once, for a plan or an apply without a scope."""

from dataclasses import replace
from pathlib import Path
from typing import Final

from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import Request

# Terraform does not inherit the files that these names stand for.
_DESCRIPTORS: Final = ("/dev/stdin", "/dev/fd/", "/proc/self/fd/")


def with_lasting_files(root: RootModule, request: Request) -> Request:
    """Replace each -var-file that can be read only once, such as a pipe, by a copy.

    Terraform needs it again for the apply, and for a plan that is repeated. The copy is in the
    private directory of a run, which ends with the command.
    """
    given = []
    for flag in request.flags:
        name, _, value = flag.partition("=")
        path = root.directory / value
        if name == "-var-file" and _is_stream(path):
            copy = root.runs.new().directory / f"variables{path.suffix}"
            copy.write_bytes(path.read_bytes())
            given.append(f"-var-file={root.path_for_terraform(copy)}")
        else:
            given.append(flag)
    return replace(request, flags=given)


def _is_stream(path: Path) -> bool:
    return str(path).startswith(_DESCRIPTORS) or path.is_fifo() or path.is_char_device()
