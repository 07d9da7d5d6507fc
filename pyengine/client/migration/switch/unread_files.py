"""Find the files that may configure a root module's backend, but that kl cannot read.

Terraform's -backend-config accepts a file of any name, and a pipeline may decrypt it or fill in
placeholders first. If `kl migrate switch` skipped such a file, that environment would lose its
backend block and get no [[root]] table. So the root module stays on its old backend.

The *used* files are the backend files that kl has read, and that select the root module's states.
Two files are *counterparts* if their paths differ in one segment, as dev/s3.hcl and prod/s3.hcl do.
"""

import os
import re
from collections.abc import Collection
from pathlib import Path
from typing import Final

from pyengine.client.migration.switch.backends import OldRoot
from pyengine.client.migration.switch.sources import ARGUMENTS
from pyengine.client.migration.switch.unswitched import CannotSwitchError, Cause
from pyengine.client.migration.switch.value_files import (
    are_counterparts,
    is_value_file,
    nearness,
)
from pyengine.errors import KilolockError
from pyengine.hcl import literals
from pyengine.text.textfile import decode_leniently

# Configurations, states, manuals, examples and programs can quote backend arguments.
_OTHER_PURPOSE: Final = re.compile(
    r"(?i)\.(?:tf|tofu|tfstate|tftest|tm|md|rst|adoc|sh|ps1|py|rb|go|js|ts|ya?ml|mk)(?![a-z\d])"
    r"|example|sample|readme|makefile|terragrunt"
)
_BACKEND_SUFFIX: Final = re.compile(r"\.(?:tf)?backend(?:\.|$)")
# The name in an assignment, in native or JSON syntax. It is also found in a file with errors.
_ASSIGNMENT: Final = re.compile(r'(?m)^[ \t]*(\w+)[ \t]*=|"(\w+)"\s*:')
_LARGEST_FILE: Final = 65_536  # bytes of a backend file


def require_readable_backend_files(root: OldRoot) -> None:
    """Raise CannotSwitchError if a file may name another state of a root module."""
    is_from_pattern = any(candidate.parts for candidate in root.candidates)
    if not root.checkout.backend():
        return
    used = {candidate.file for candidate in root.candidates if candidate.file}
    for path in _files_to_check(root, used):
        # A pattern lists the environments that a pipeline generates from a template.
        if is_from_pattern and not any(are_counterparts(path, other) for other in used):
            continue
        if problem := _find_problem(root, path, used):
            reason = f"{os.path.relpath(path)} may configure its backend, but {problem}"
            raise CannotSwitchError(reason, Cause.UNREADABLE)


def _files_to_check(root: OldRoot, used: Collection[Path]) -> list[Path]:
    """Return a root's own files, and the shared ones that are as near as those that it uses."""
    files = root.backend.files
    directory = root.directory
    found = list(files.by_module[directory])
    if root.backend.is_partial:
        least_nearness = min((nearness(path, directory) for path in used), default=0)
        shared = set(files.shared_backend_files)
        for path in used:
            shared.update(path.parent.iterdir())
            shared.update(path.parent.parent.glob(f"*/{path.name}"))
        modules = {None, *map(files.module_of, used)}
        for path in sorted(shared):
            is_near = nearness(path, directory) >= least_nearness
            if is_near and files.module_of(path) in modules:
                found.append(path)
    return [path for path in found if path not in used and not _OTHER_PURPOSE.search(path.name)]


def _find_problem(root: OldRoot, path: Path, used: Collection[Path]) -> str | None:
    """Return why a file cannot be read. Return None if it can, or if it is no backend file."""
    has_backend_suffix = bool(_BACKEND_SUFFIX.search(path.name))
    is_like_used = any(
        path.suffix == used_file.suffix and are_counterparts(path, used_file) for used_file in used
    )
    says_backend = "backend" in os.path.relpath(path, root.directory).lower()
    is_likely = has_backend_suffix or is_like_used or (says_backend and is_value_file(path))

    is_backend_file = root.backend.files.is_backend_file
    # Some pipelines keep backend arguments in files such as prod.tfvars.
    if not is_backend_file(path) and all(map(is_backend_file, used)):
        return None

    try:
        if path.stat().st_size > _LARGEST_FILE or not path.is_file():
            return None
        text = decode_leniently(path.read_bytes())
    except OSError as exc:
        return f"cannot be read: {exc.strerror}" if is_likely else None
    if "\0" in text:
        return "is encrypted or binary" if is_likely else None

    assigned = {native or in_json for native, in_json in _ASSIGNMENT.findall(text)}
    arguments = assigned & ARGUMENTS[root.backend.kind].keys()
    # Another program's file may have a `key`, too.
    fills_block = root.backend.is_partial and len(arguments) > 1
    names_state = arguments and (is_likely or says_backend or fills_block or ".tfstate" in text)
    if not has_backend_suffix and not names_state:
        return None
    return _find_parse_problem(path, text, arguments)


def _find_parse_problem(path: Path, text: str, arguments: Collection[str]) -> str | None:
    """Return why kl cannot take the values of these arguments from a file, or None if it can."""
    try:
        body = literals.parse(text, path.name)
    except KilolockError:
        return "has a syntax error or a placeholder"
    for name, value in body.entries:
        if name in arguments and not isinstance(value, str):
            return f"its {name} is not a constant"
        if name in arguments and not is_value_file(path):
            return "kl does not read files of that name; call it NAME.tfbackend"
    return None
