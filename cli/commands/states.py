"""kl list and kl status: the versions, locks and runs of states.

Each command prints the result of one SQL function. A run is an apply or a refresh. A lock is
Terraform's, on a whole state or on a slice, which is a subset of a state. A reservation is a read
or write lock on a set of addresses.
"""

from pathlib import Path
from typing import Any, Final

import click

from cli.calls import call
from cli.options import TEXT, Command, format_of, shared_options
from cli.output import (
    kl_command,
    operation,
    print_json,
    print_list,
    print_notice,
    print_pairs,
    print_table,
)
from cli.root_selection import selected_name
from cli.state_options import state_argument, state_or_all
from pyengine.client.text import local_time, name_part
from pyengine.text.wording import age, ago, count


@click.command("list", cls=Command)
@click.argument("prefix", required=False, type=TEXT)
@click.option("-deleted", is_flag=True, help="List the deleted states instead.")
@shared_options
@click.pass_context
def list_(ctx: click.Context, prefix: str | None = None, *, deleted: bool = False) -> None:
    """List all states with their current version and the holders of their locks.

    With PREFIX, list only the names that start with it. A narrow terminal gets fewer columns.

    Examples:
      kl list
      kl list team/ -deleted
    """
    states = call(ctx, "list_deleted_states" if deleted else "list_states")
    states = [item for item in states if item["name"].startswith(prefix or "")]
    if format_of(ctx) == "json":
        print_json(states)
        return
    if deleted:
        names = ("name", "state_id", "version_no", "objects")
        print_table(
            ("name", "id", "version", "objects", "deleted", "by"),
            [
                (
                    *(item[name] for name in names),
                    local_time(item["deleted_at"]),
                    item["deleted_by"],
                )
                for item in states
            ],
            optional=("version", "objects", "by"),
        )
        return
    print_table(
        ("name", "version", "serial", "objects", "written", "by", "source", "locked by"),
        [
            (
                item["name"],
                f"v{item['version_no']}",
                item["serial"],
                item["objects"],
                ago(item["written_at"]),
                item["author"],
                item["source"],
                item["locked_by"],
            )
            for item in states
        ],
        optional=("source", "serial", "by", "version", "objects", "written"),
    )


@click.command(cls=Command)
@state_argument
@shared_options
@click.pass_context
def status(ctx: click.Context, name: str | None) -> None:
    """Show the version, locks and runs of STATE. If no state is selected, list all states.

    Examples:
      kl status prod
    """
    state = state_or_all(ctx, name)
    if state is None:
        ctx.invoke(list_)
        return
    _warn_if_unfinished(selected_name(ctx))
    found = call(ctx, "state_status", state=state)
    if format_of(ctx) == "json":
        print_json(found)
        return

    _print_overview(found)
    checks = [check["address"] for check in found.get("failing_checks", ())]
    print_list("failing checks", checks, "-json")
    _print_activity(found)
    _print_problems(found)


def _print_overview(found: dict[str, Any]) -> None:
    """Print the current version, and any import, last refresh and failed apply."""
    pairs = [("state", found["name"])]
    if version := found["current_version"]:
        content = "encrypted" if version["encrypted"] else count(version["objects"], "object")
        written = f"{local_time(version['created_at'])} ({ago(version['created_at'])})"
        pairs += [
            ("version", f"v{version['version_no']}, serial {version['serial']}, {content}"),
            ("written", f"{written} by {version['author']} ({version['source']})"),
        ]
    if source := found.get("imported_from"):
        pairs += [("source", source["origin"]), ("compared", _comparison(source))]
    if refresh := found["last_refresh"]:
        change = f"from v{refresh['from_version_no']} to v{refresh['to_version_no']}"
        pairs.append(("refreshed", f"{local_time(refresh['finished_at'])}, {change}"))
    if failed := found.get("failed_apply"):
        ended = f"{local_time(failed['finished_at'])} ({ago(failed['finished_at'])})"
        reason = failed["error_summary"] or failed["status"]
        pairs.append(("apply failed", f"{ended} by {failed['actor']}: {reason}"))
    print_pairs(pairs)


def _print_activity(found: dict[str, Any]) -> None:
    """Print the locks, the requests that wait for a lock, the reservations and the runs."""
    locks = []
    for lock in found["locks"]:
        details = [operation(lock["operation"]), age(lock["age_seconds"])]
        # The system user names the machine on which to check whether the run is still alive.
        if lock["who"] and lock["who"] != lock["author"]:
            details.append(f"as {lock['who']}")
        line = f"{lock['author']} ({', '.join(details)}): {lock['lock_id']}"
        if lock["slice"]:
            line += f", {name_part(lock['addresses'], lock['slice'])}"
        if lock.get("reason"):
            line += f", reason: {lock['reason']}"
        locks.append(line)
    print_list("locks", locks, "-json")

    waiting = [
        f"{request['author']} ({operation(request['operation'])}) for"
        f" {name_part(request['addresses'], request['slice'])}; keeps its queue position for"
        f" {age(request['seconds_left'])}"
        for request in found["waiting"]
    ]
    print_list("waiting", waiting, "-json")

    reserved = [
        f"{item['address_glob']} ({item['mode']}) by {item['holder']},"
        f" {age(item['seconds_left'])} left"
        for item in found["reservations"]
    ]
    print_list("reserved", reserved, "-json")

    applies = [
        f"apply by {run['actor']} for {age(run['age_seconds'])}: run {run['apply_id']}"
        for run in found["apply_runs"]
    ]
    refreshes = [
        f"refresh by {run['actor']} for {age(run['age_seconds'])}" for run in found["refresh_runs"]
    ]
    print_list("running", applies + refreshes, "-json")


def _print_problems(found: dict[str, Any]) -> None:
    """Print the objects that make the state unreadable, and outputs that several slices define."""
    unreadable = [f"{item['address']}: {item['problem']}" for item in found["unreadable"]]
    print_list("unreadable", unreadable, "kl verify")
    clashes = [
        f"{clash['output']}: slice {clash['slice']} has its own value; while that of slice"
        f" {clash['owner']} differs, Terraform cannot read the whole state, so rename one"
        for clash in found.get("output_clashes", ())
    ]
    print_list("output clashes", clashes, "-json")


def _comparison(source: dict[str, Any]) -> str:
    """Describe the last comparison of an imported state, from its row of kl.state_sources."""
    moment = source["compared_at"]
    parts = [f"{local_time(moment)} ({ago(moment)})" if moment else "unknown"]
    if source["is_missing"]:
        parts.append("the state has left the source")
    if source.get("has_stopped"):
        parts.append("its mirror has stopped")
    if source["has_advanced"] and not source.get("is_mirrored"):
        parts.append("changed in Kilolock since the import")
    return "; ".join(parts)


def _warn_if_unfinished(root: str | None) -> None:
    """Print a notice if a `kl plan` or `kl apply` in this directory was interrupted."""
    from pyengine.client.planning.preparing.runs import ERRORED, is_applying, unfinished_runs
    from pyengine.hcl.module_directory import data_directory

    directory = Path.cwd()
    data = data_directory(directory)
    if is_applying(data):
        return
    has_unsaved_state = (directory / ERRORED).exists()
    if has_unsaved_state or unfinished_runs(data):
        recover = kl_command("recover", f"-root={root}") if root else "kl recover"
        print_notice(f"an apply in this directory did not finish; run: {recover}")


COMMANDS: Final[tuple[click.Command, ...]] = (list_, status)
