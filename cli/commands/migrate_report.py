"""Print the results of kl migrate, and the steps that the user must take next."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

import click

from cli.migration.batch import Batch
from cli.migration.store import split_name, state_url
from cli.migration.switch.left import NEXT_STEPS, Left
from cli.migration.transfer import TransferResult
from cli.options import format_of
from cli.output import escaped, print_json, print_notice, print_table, shorten
from pyengine.errors import EXIT_FAILED
from pyengine.wording import count

if TYPE_CHECKING:
    from cli.migration.switch.repository import Switch

_BACKEND: Final = """
Backend settings for {name}; for another state, change the name:

  terraform {{
    backend "http" {{
      address        = "{address}"
      lock_address   = "{address}"
      unlock_address = "{address}"
    }}
  }}

If the server requires a token, set TF_HTTP_USERNAME=kl and TF_HTTP_PASSWORD to the token.
In a checkout without .terraform and local state files, run `terraform init`.
`terraform plan` must then show no changes.
`kl migrate switch DIRECTORY` rewrites backend blocks and terraform_remote_state for you."""
_WORKSPACES: Final = (
    'with the http backend, terraform.workspace is always "default". kl migrate switch replaces it'
    " with a variable. If you switch by hand, do the same, or Terraform may REPLACE RESOURCES."
)
_UNLINKED: Final = (
    "secrets from terraform_remote_state stay unmasked if the state that it reads is encrypted or"
    " not imported. Before you grant state:view, import that state or see docs/migration-rules.md."
    " Readers:"
)
_STALE_READS: Final = (
    "These data sources still read another backend. Its values go stale once you switch:"
)
_AFTER_SWITCH: Final = """
Before you merge, stop applies and repeat `kl migrate from` for each bucket. Then run
`kl plan -recursive`, which initializes each root module. It must show no changes."""
_LISTS: Final = {
    "empty_states": "These states are empty, so their [[root]] tables are commented out:",
    "unclaimed_states": "No root module here matches these imported states:",
    "scripts": "These scripts and tests still use a workspace or -backend-config:",
}
_NOT_REWRITTEN: Final = {
    False: "Not rewritten:",
    True: "Not rewritten, and may be STALE after the switch:",
}
_READ_COLUMNS: Final = ["state", "address", "backend", "location", "workspace", "linked"]
_RULES: Final = {
    "backup": "backups",
    "cache": "cache directories",
    "link": "links to directories",
    "excluded": "excluded files",
    "other": "files that are not states",
}


def print_import(
    ctx: click.Context,
    batch: Batch,
    results: list[TransferResult],
    reads: list[dict[str, Any]],
    server: str,
) -> int:
    """Print an import with its warnings, and return the exit status.

    reads: the rows of kl.external_state_reads.
    """
    names = [one.state for one in results if one.outcome in ("imported", "unchanged", "advanced")]
    addresses = {name: state_url(server, name) for name in names}
    ignored = dict(batch.ignored)
    code = print_totals(
        ctx, batch, results, addresses=addresses, external_reads=reads, ignored=ignored
    )
    if ignored and format_of(ctx) != "json":
        counts = (f"{text}: {ignored[rule]}" for rule, text in _RULES.items() if rule in ignored)
        click.echo(f"Ignored {'; '.join(counts)}")
    if names and format_of(ctx) != "json":
        if not batch.dry_run:
            click.echo(_BACKEND.format(name=escaped(names[0]), address=addresses[names[0]]))
        if reads:
            click.echo(f"\n{_STALE_READS}\n")
            rows = [row | {"linked": "yes" if row.get("linked") else "no"} for row in reads]
            print_table(_READ_COLUMNS, [[row[name] for name in _READ_COLUMNS] for row in rows])
    unlinked = {row["state"] for row in reads if not row.get("linked")}
    if exposed := [one.state for one in results if one.state in unlinked]:
        print_notice(f"warning: {_UNLINKED} {shorten(exposed)}")
    # Always, because workspaces under an unknown key prefix look like ordinary states.
    workspaces = [name for name in names if split_name(name)[1]]
    affected = " If you use only the default workspace, this does not affect you."
    if workspaces:
        affected = f" Workspaces: {escaped(shorten(workspaces))}"
    print_notice(f"warning: {_WORKSPACES}{affected}")
    return code


def print_totals(
    ctx: click.Context, batch: Batch, results: list[TransferResult], **fields: object
) -> int:
    """Print the problems and totals, and return the exit status."""
    for result in results:
        for problem in result.problems:
            print_notice(f"{result.location}: {problem}")
    if format_of(ctx) == "json":
        print_json({"dry_run": batch.dry_run, "states": results, **fields})
    else:
        totals = Counter(result.outcome for result in results)
        summary = ", ".join(f"{number} {outcome}" for outcome, number in sorted(totals.items()))
        note = " (dry run: nothing was written)" if batch.dry_run else ""
        click.echo(f"{count(len(results), 'state')}: {summary}{note}")
    return EXIT_FAILED if any(result.problems for result in results) else 0


def print_switch(planned: "Switch", report: dict[str, Any]) -> None:
    """Print the diffs of a switch, what it did not rewrite, and last the totals."""
    lines = [line.expandtabs() for diff in report["diffs"] for line in diff.split("\n")]
    lines += [f"{path} becomes a backup" for path in report["backups"]]
    lists = {title: report[name] for name, title in _LISTS.items()}
    lists["Check that these directories are copies of these buckets:"] = planned.unnamed_copies
    for is_stale, title in _NOT_REWRITTEN.items():
        lists[title] = [f"{e.place}: {e.reason}" for e in planned.left if e.is_stale == is_stale]
    for title, items in lists.items():
        if items:
            lines += ["", title, *(f"  {item}" for item in items)]
    if planned.roots and not report["dry_run"]:
        lines += _AFTER_SWITCH.split("\n")
        if any(root.needs_tables for root in planned.roots):
            lines.append("Check the variables of each new [[root]] in .kl.toml.")
    if lines:
        lines.append("")
    lines += _switch_totals(planned, dry_run=report["dry_run"])
    click.echo("\n".join(map(escaped, lines)).lstrip("\n"))


def _switch_totals(planned: "Switch", *, dry_run: bool) -> Iterator[str]:
    if planned.roots or planned.readers:
        note = " (dry run: nothing was written)" if dry_run else ""
        yield f"Switched {_blocks(len(planned.roots), planned.readers)}{note}"
    elif planned.left:
        yield "NOTHING was switched."
    else:
        yield "Nothing was switched: no backend block or reader here names an old backend."
        if planned.unclaimed_states:
            yield "To add a state to a switched directory, restore its files and switch again."
    if planned.left:
        yield f"Left on the old backend: {_left(planned.left)}"
    for cause, step in NEXT_STEPS.items():
        if found := [left for left in planned.left if left.cause == cause]:
            yield f"- {cause} ({_left(found)}): {step}"


def _left(found: Sequence[Left]) -> str:
    readers = sum(left.is_reader for left in found)
    return _blocks(len(found) - readers, readers)


def _blocks(roots: int, readers: int) -> str:
    return f"{count(roots, 'root module')} and {count(readers, 'reader')}"
