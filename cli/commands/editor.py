"""Let the user edit attributes in a private file, and keep an edit that could not be stored.

The file has unmasked secrets, so a kept one is reduced to a patch of the changes if possible. That
is not possible for a list, which a patch would replace as a whole.
"""

import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import click

from cli.output import print_notice
from pyengine.client.editing import json_text
from pyengine.errors import KilolockError
from pyengine.text import textfile


@contextmanager
def edited(attributes: str) -> Iterator[str]:
    """Yield the attributes as the user has saved them. If the block fails, the file stays."""
    editor = os.environ.get("EDITOR") or os.environ.get("VISUAL")
    if not editor and not sys.stdin.isatty():
        raise click.UsageError("there is no terminal for an editor; use -patch FILE, or set EDITOR")
    original = f"{json_text.indented(attributes)}\n".encode()

    # The file has unmasked secrets. A private directory also covers the editor's backup files.
    directory = Path(tempfile.mkdtemp(prefix="kl-edit-"))
    path = directory / "attributes.json"
    is_kept = False
    # A closed terminal and a kill clean up as Ctrl-C does.
    handlers = {
        number: signal.signal(number, signal.default_int_handler)
        for number in (signal.SIGHUP, signal.SIGTERM)
    }
    try:
        path.touch(mode=0o600)
        path.write_bytes(original)
        _run(editor or "vi", path)
        if path.read_bytes() == original:
            print_notice("the file is unchanged; if the editor is still open, add --wait to EDITOR")
        yield _read(path)
    except BaseException:
        is_kept = path.exists() and path.read_bytes() != original
        if is_kept:
            _keep(path, attributes)
        raise
    finally:
        if not is_kept:
            shutil.rmtree(directory, ignore_errors=True)
        for number, handler in handlers.items():
            signal.signal(number, handler)


def _run(editor: str, path: Path) -> None:
    """Run the editor, which is a shell command as for git, such as `code --wait`."""
    status = subprocess.call(["/bin/sh", "-c", f'{editor} "$1"', "kl", path])
    if status != 0:
        raise click.ClickException(f"the editor exited with status {status}; nothing was written")


def _read(path: Path) -> str:
    text = textfile.read_text(path, code="invalid_request")
    return json_text.read_object(text, "the edited file")


def _keep(path: Path, attributes: str) -> None:
    """Reduce the file to a patch if possible: all attributes would undo a colleague's change."""
    path.chmod(0o600)  # some editors replace the file
    try:
        patch = json_text.patch_between(attributes, _read(path))
    except KilolockError:
        patch = None
    advice = "copy your changes from there into a new edit"
    if patch is not None:
        path.write_bytes(f"{json_text.indented(patch)}\n".encode())
        advice = "pass it to -patch to try again"
    name = shlex.quote(str(path))
    print_notice(f"your edit is kept in {name} (secrets are not masked); {advice}, then delete it")
