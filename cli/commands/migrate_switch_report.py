"""Print the result of kl migrate switch, and the steps that the user must take next.

`report_of` collects the fields for -json, and `print_switch` prints them for people. In this
output, a *table* is a [[root]] entry in .kl.toml, and a *reader* is a terraform_remote_state block.
A block is *stale* if it still uses the old copy of a state that has switched to Kilolock.

The field "copies" lists the imported states that no root module here owns, and that manage the same
objects as a state in use. A copy of a *bucket* is unrelated: a local directory with its files.
"""

import os
import shlex
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

import click

from pyengine.client.migration.switch.unswitched import NEXT_STEPS, UnswitchedBlock
from pyengine.client.text import escaped
from pyengine.text.wording import count, listed

if TYPE_CHECKING:
    from pyengine.client.migration.switch.repository import Switch

_AFTER_SWITCH: Final = """
Before you merge, stop applies and any scheduled import, and repeat `kl migrate from` for each
bucket. Then run `kl plan -recursive`, which initializes each root module.
It must show no changes.

Tell your colleagues to run `terraform init -reconfigure` after they pull the switch, and to
decline any offer to copy the state. Terraform suggests -migrate-state instead, which uploads the
old copy. Once the state has changed in Kilolock, that fails with "HTTP error: 409"."""
_AFTER_TABLES: Final = """\
In a directory with [[root]] tables, they run `kl plan -root NAME` instead.
Check the variables of each new [[root]] in .kl.toml."""
# The heading for each field of the report that is printed as a plain list.
_LISTS: Final = {
    "empty_states": "These states are empty, so their [[root]] tables are commented out:",
    "unclaimed_states": "No root module here matches these imported states:",
    "scripts": "These scripts and tests still use a workspace or -backend-config:",
    "generated_files": "These edited files are generated; make the same change in their sources:",
    "notes": "Check that this is what your pipeline does:",
    "conflicts": "The options could not be applied to these tables; edit them in .kl.toml:",
}
# The headings for the blocks that stay on the old backend, by whether they may be stale.
_NOT_REWRITTEN: Final = {
    False: "Not rewritten:",
    True: "Not rewritten, and may be STALE after the switch:",
}


def report_of(planned: "Switch", *, dry_run: bool) -> dict[str, Any]:
    """Return the result as -json prints it. Call this before the files are saved."""
    return {
        "dry_run": dry_run,
        "roots": [os.path.relpath(root.directory) for root in planned.roots],
        "readers": planned.rewritten_remote_states,
        "diffs": [file.diff(os.path.relpath(file.path)) for file in planned.changed],
        "backups": [os.path.relpath(path) for path in planned.state_files],
        "left": planned.unswitched,
        "empty_states": planned.empty_states,
        "unclaimed_states": planned.unowned_states,
        "scripts": [os.path.relpath(path) for path in planned.scripts],
        "copies": planned.copies,
        "generated_files": [
            os.path.relpath(file.path) for file in planned.changed if file.is_generated
        ],
        "completed_tables": planned.completed_tables,
        "notes": planned.notes,
        "conflicts": planned.conflicts,
        "missing_variables": planned.missing_variables,
        "unused_variable_files": [os.path.relpath(path) for path in planned.unused_variable_files],
    }


def print_switch(planned: "Switch", report: dict[str, Any]) -> None:
    """Print the diffs of a switch, what it did not rewrite, and last the totals."""
    lines: list[str] = []
    for diff in report["diffs"]:
        lines += [line.expandtabs() for line in diff.split("\n")]
    lines += [f"{path} becomes a backup" for path in report["backups"]]

    lists = {title: report[name] for name, title in _LISTS.items()}
    lists["Check that these directories are copies of these buckets:"] = (
        planned.assumed_bucket_copies
    )
    lists["These imports are copies, and stop unattended applies. If they are abandoned, run:"] = [
        f"kl delete {shlex.quote(copy)}    # a copy of {original}"
        for copy, original in report["copies"].items()
    ]
    lists["These root modules lack required variables:"] = [
        f"{table}: {listed(names, 8)}" for table, names in report["missing_variables"].items()
    ]
    for is_stale, title in _NOT_REWRITTEN.items():
        lists[title] = [
            f"{block.place}: {block.reason}"
            for block in planned.unswitched
            if block.is_stale == is_stale
        ]
    for title, items in lists.items():
        if items:
            lines += ["", title, *(f"  {item}" for item in items)]

    if planned.roots and not report["dry_run"]:
        lines += _AFTER_SWITCH.split("\n")
        if any(root.needs_tables for root in planned.roots):
            lines += _AFTER_TABLES.split("\n")

    if lines:
        lines.append("")
    lines += _switch_totals(planned, dry_run=report["dry_run"])
    lines += _variable_totals(report)
    click.echo("\n".join(map(escaped, lines)).lstrip("\n"))


def _switch_totals(planned: "Switch", *, dry_run: bool) -> Iterator[str]:
    note = " (dry run: nothing was written)" if dry_run else ""
    if planned.completed_tables:
        yield f"Added variables to {count(len(planned.completed_tables), 'table')}{note}"
    if planned.roots or planned.rewritten_remote_states:
        yield f"Switched {_count_blocks(len(planned.roots), planned.rewritten_remote_states)}{note}"
    elif planned.unswitched:
        yield "NOTHING was switched."
    elif planned.is_finished:
        yield "Nothing was switched: every root module and reader here already uses Kilolock."
        if set(planned.unowned_states) - planned.copies.keys():
            yield "To add a state to a switched directory, restore its files and switch again."
    else:
        yield "NOTHING was switched: no root module here uses an old backend or this server."

    if planned.unswitched:
        yield f"Left on the old backend: {_count_unswitched(planned.unswitched)}"
    for cause, step in NEXT_STEPS.items():
        if blocks := [block for block in planned.unswitched if block.cause == cause]:
            yield f"- {cause} ({_count_unswitched(blocks)}): {step}"


def _variable_totals(report: dict[str, Any]) -> Iterator[str]:
    if missing := report["missing_variables"]:
        names = sorted(set().union(*missing.values()))
        yield (
            f"{count(len(missing), 'table lacks', 'tables lack')} a required variable"
            f" ({listed(names, 3)}): repeat this whole command with -var or -var-file, or set"
            " TF_VAR_NAME"
        )
    if unused := report["unused_variable_files"]:
        yield "No table uses these variable files; if your pipeline does, pass them with -var-file:"
        yield from (f"  {path}" for path in unused)


def _count_unswitched(blocks: Sequence[UnswitchedBlock]) -> str:
    readers = sum(block.is_reader for block in blocks)
    return _count_blocks(len(blocks) - readers, readers)


def _count_blocks(roots: int, readers: int) -> str:
    return f"{count(roots, 'root module')} and {count(readers, 'reader')}"
