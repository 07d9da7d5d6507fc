"""Print the results of `kl migrate from` and `to`, and the steps that the user must take next.

An import also reports the terraform_remote_state blocks that still read another backend. Such a
read is *linked* if the server has matched its location to an imported state. Only then can the
server mask that state's sensitive outputs in the reader.
"""

from collections import Counter
from typing import Any, Final

import click

from cli.calls import read_incomplete_notices
from cli.commands.migrate_options import server_url
from cli.options import format_of
from cli.output import print_json, print_notice, print_table
from pyengine.client.migration.batch import Batch
from pyengine.client.migration.copies import Copy, probably_abandoned
from pyengine.client.migration.importing import Importer
from pyengine.client.migration.remarks import Topic
from pyengine.client.migration.sources.kinds import GITLAB, TFE, kind_at
from pyengine.client.migration.sources.store import NO_HISTORY, split_name, state_url
from pyengine.client.migration.transfer import TransferResult
from pyengine.client.text import escaped
from pyengine.errors import EXIT_FAILED, KilolockError
from pyengine.settings.state_url import environment_prefix
from pyengine.text.wording import count, listed

_BACKEND_SETTINGS: Final = """
Backend settings for {name}; for another state, change the name:

  terraform {{
    backend "http" {{
      address        = "{address}"
      lock_address   = "{address}"
      unlock_address = "{address}"
    }}
  }}

If the server requires a token, set TF_HTTP_PASSWORD to it, and TF_HTTP_USERNAME to your own name.
In a checkout without .terraform and local state files, run `terraform init`.
`terraform plan` must then show no changes."""
_SWITCH_HINT: Final = (
    "`kl migrate switch DIRECTORY` rewrites backend blocks and terraform_remote_state for you."
)
_WORKSPACE_WARNING: Final = (
    'with the http backend, terraform.workspace is always "default". kl migrate switch replaces it'
    " with a variable. If you switch by hand, do the same, or Terraform may REPLACE RESOURCES."
)
_CLOUD_WARNING: Final = (
    'with the http backend, terraform.workspace is always "default", and the variables of a'
    " workspace are not set. Replace both, or Terraform may REPLACE RESOURCES; see"
    " docs/move-in/hcp-terraform-and-gitlab.md"
)
_UNLINKED_WARNING: Final = (
    "secrets from terraform_remote_state stay unmasked if the state that it reads is encrypted or"
    " not imported. Before you grant state:view, import that state or see"
    " docs/move-in/sources.md#secrets-in-imported-states. Readers:"
)
_RESTAMPED_WARNING: Final = (
    "terraform state pull writes its own release into a file. If a release before 1.8 wrote a"
    " pulled state, its secrets may show in queries. Before you grant state:view, see"
    " docs/move-in/sources.md#pulled-states. States:"
)
_STALE_READS: Final = (
    "These data sources still read another backend. Its values go stale once you switch:"
)
_READ_COLUMNS: Final = ["state", "address", "backend", "location", "workspace", "linked"]
_IGNORED_LABELS: Final = {
    "backup": "backups",
    "cache": "cache directories",
    "link": "links to directories",
    "unused": "workspaces without a state",
    "excluded": "excluded files",
    "other": "files that are not states",
}


def print_import(
    ctx: click.Context,
    importer: Importer,
    results: list[TransferResult],
    reads: list[dict[str, Any]],
    copies: list[Copy],
) -> int:
    """Print an import with its warnings, and return the exit status.

    `reads` has the rows of kl.external_state_reads, and `copies` the states that duplicate another.
    """
    batch = importer.batch
    gaps = read_gaps(ctx, batch)
    incomplete = "\n".join(gaps) or None
    usable_outcomes = ("imported", "unchanged", "advanced")
    names = [result.state for result in results if result.outcome in usable_outcomes]
    server = server_url(ctx) or "https://SERVER"
    addresses = {name: state_url(server, name) for name in names}
    copies = [
        copy
        for copy in probably_abandoned(copies)
        if copy.state in addresses or copy.copy_of in addresses
    ]
    ignored = dict(batch.ignored)

    exit_status = print_totals(
        ctx,
        batch,
        results,
        addresses=addresses,
        external_reads=reads,
        ignored=ignored,
        copies=copies,
        incomplete=incomplete,
    )
    if ignored and format_of(ctx) != "json":
        counts = (
            f"{label}: {ignored[kind]}"
            for kind, label in _IGNORED_LABELS.items()
            if kind in ignored
        )
        click.echo(f"Ignored {'; '.join(counts)}")
    if names and format_of(ctx) != "json":
        has_imported = any(result.outcome == "imported" for result in results)
        if has_imported and not batch.dry_run:
            click.echo(
                _BACKEND_SETTINGS.format(name=escaped(names[0]), address=addresses[names[0]])
            )
            if kind_at(batch.store.url) not in (TFE, GITLAB):
                click.echo(_SWITCH_HINT)
        if reads:
            _print_reads(reads)

    _warn_of_unlinked_readers(results, reads)
    warn_of_pulled_states(results)
    _warn_of_workspaces(names, batch.store.url)
    _print_leftovers(batch, results, copies)
    _warn_of_missing_history(results)
    _warn_of_unexplained_locks(results)
    for error in importer.errors:
        print_notice(error)
    for line in gaps:
        print_notice(f"warning: {escaped(line)}")
    return exit_status


def read_gaps(ctx: click.Context, batch: Batch) -> list[str]:
    """Return the lines about the states of the import's environment that queries cannot see."""
    environment = environment_prefix(f"{batch.prefixes[-1]}state").rstrip("/")
    try:
        return read_incomplete_notices(ctx, environment=environment)
    except KilolockError as exc:
        if exc.code != "environment_not_found":
            raise
        return []


def warn_of_pulled_states(results: list[TransferResult]) -> None:
    """Name the imported files whose secrets the server may not recognize."""
    if states := [result.state for result in results if result.may_be_restamped]:
        print_notice(f"warning: {_RESTAMPED_WARNING} {escaped(listed(states))}")


def _warn_of_unexplained_locks(results: list[TransferResult]) -> None:
    """Name every such state, because the user must check each lock."""
    if states := [result.state for result in results if result.may_be_locked]:
        print_notice(
            "warning: a lock without a reason may be that of a running apply; unless you have"
            " locked these workspaces yourself, wait for the apply to end, and import again:"
            f" {escaped(', '.join(states))}"
        )


def _warn_of_missing_history(results: list[TransferResult]) -> None:
    """Name all of it, also from earlier runs: the source may be deleted after this one."""
    lacking = [result for result in results if Topic.MISSING_HISTORY in result.remarks]
    for result in lacking:
        detail = result.remarks[Topic.MISSING_HISTORY]
        print_notice(escaped(f"warning: the history of {result.state} is incomplete: {detail}"))
    if any(result.remarks[Topic.MISSING_HISTORY] != NO_HISTORY for result in lacking):
        print_notice(
            "to get that history, make its versions readable, run kl delete on the state before"
            " you switch, and import again without -no-history"
        )


def _print_reads(reads: list[dict[str, Any]]) -> None:
    click.echo(f"\n{_STALE_READS}\n")
    words = {True: "yes", False: "no", None: None}  # tfe_outputs needs no link
    rows = [row | {"linked": words[row.get("linked", False)]} for row in reads]
    print_table(_READ_COLUMNS, [[row[name] for name in _READ_COLUMNS] for row in rows])


def _warn_of_unlinked_readers(results: list[TransferResult], reads: list[dict[str, Any]]) -> None:
    unlinked = {row["state"] for row in reads if row.get("linked", False) is False}
    if exposed := [result.state for result in results if result.state in unlinked]:
        print_notice(f"warning: {_UNLINKED_WARNING} {listed(exposed)}")


def _warn_of_workspaces(names: list[str], source: str) -> None:
    """Warn in any case, since workspaces under an unknown key prefix look like ordinary states."""
    if kind_at(source) is GITLAB:  # its states already use the http backend
        return
    if kind_at(source) is TFE:
        print_notice(f"warning: {_CLOUD_WARNING}")
        return
    workspaces = [name for name in names if split_name(name)[1]]
    affected = " If you use only the default workspace, this does not affect you."
    if workspaces:
        affected = f" Workspaces: {escaped(listed(workspaces))}"
    print_notice(f"warning: {_WORKSPACE_WARNING}{affected}")


def _print_leftovers(batch: Batch, results: list[TransferResult], copies: list[Copy]) -> None:
    """Name the states that copy another one, and those that have left the source."""
    for copy in copies:
        print_notice(f"warning: {escaped(copy.advice())}")
    for result in results:
        if result.is_missing and not result.problems:
            print_notice(f"{result.state} has left the source; {_describe_missing(result, batch)}")


def _describe_missing(missing: TransferResult, batch: Batch) -> str:
    """Describe what became of a state that has left the source."""
    if missing.kept_because:
        return f"it stays, because {missing.kept_because}"
    if missing.outcome != "removed":
        return "it stays. To delete it from a mirror, add -delete-missing"
    if batch.dry_run:
        return "it would be deleted"
    return "it was deleted, and kl undelete restores it"


def print_totals(
    ctx: click.Context, batch: Batch, results: list[TransferResult], **fields: object
) -> int:
    """Print the problems and totals, and return the exit status. -json also prints `fields`."""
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
