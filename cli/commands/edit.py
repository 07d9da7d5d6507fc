"""kl state edit: change the attributes of one instance. client/editing has the steps."""

import shlex
from typing import Any, BinaryIO

import click
from msgspec import Raw

from cli.calls import call, invocation_of, rows_or_warn, use
from cli.commands import editor
from cli.commands.history import change_cells
from cli.options import Command, format_of, shared_options
from cli.output import print_json, print_list, print_notice, print_table
from cli.state_options import ADDRESS, slice_of, state_option
from pyengine.client.editing import json_text, protocol
from pyengine.client.editing.attributes import attributes_of, with_attributes
from pyengine.client.editing.protocol import Reading
from pyengine.client.text import cell
from pyengine.errors import KilolockError
from pyengine.text import textfile


@click.command(cls=Command)
@click.argument("address", type=ADDRESS)
@state_option
@click.option(
    "-patch",
    metavar="FILE",
    type=click.File("rb"),
    help="Apply this JSON merge patch instead of opening an editor; - is standard input. In it,"
    " null sets an attribute to null, and removes a key of a map.",
)
@click.option("-dry-run", is_flag=True, help="Show the changes, but do not make them.")
@shared_options
@click.pass_context
def edit(ctx: click.Context, address: str, patch: BinaryIO | None, *, dry_run: bool) -> None:
    """Edit the attributes of one resource instance.

    Opens the instance at ADDRESS in $EDITOR, with its secrets, and stores the result as a new
    version. Only the state changes: nothing in the cloud is touched. No lock is held while the
    editor is open. If the instance changes meanwhile, nothing is written, and your edit is kept.

    Examples:
      kl state edit aws_db_instance.main
      kl state edit 'aws_subnet.private["a"]' -patch - -dry-run  # reads standard input
    """
    state, slice_name = slice_of(ctx)
    reading = use(ctx, lambda client: protocol.read(client, state, address))
    if slice_name:
        _warn_of_other_slice(ctx, reading, slice_name)
    try:
        if patch is None:
            result = _edit_in_editor(ctx, reading, dry_run=dry_run)
        else:
            result = _edit_with_patch(ctx, reading, patch, dry_run=dry_run)
    except RecursionError:
        raise KilolockError("invalid_request", "the JSON is nested too deeply to edit") from None
    _print_result(ctx, result)
    if result["new_version_id"] and format_of(ctx) != "json":
        # By then, "last" may mean a colleague's write.
        undo = ["kl", "rollback", f"-state={state}", f"-undo={result['new_version_id']}"]
        print_notice(f"to undo the edit, run: {shlex.join(undo)}")


def _warn_of_other_slice(ctx: click.Context, reading: Reading, slice_name: str) -> None:
    arguments = {"state": reading.state, "addresses": [reading.address]}
    for member in rows_or_warn(ctx, "check the slice", "slice_members", **arguments) or ():
        if member["slice"] != slice_name:
            print_notice(
                f"warning: {member['address']} belongs to the slice {member['slice']}, not to"
                f" {slice_name}"
            )


def _edit_in_editor(ctx: click.Context, reading: Reading, *, dry_run: bool) -> dict[str, Any]:
    attributes = attributes_of(reading)
    # Refuse a read-only token or a mirror before the user has typed anything.
    if not dry_run:
        call(ctx, "require_access", state=reading.state, permission="state:write")
    _store(ctx, reading, attributes, dry_run=True)
    with editor.edited(attributes) as edited:
        return _store(ctx, reading, edited, dry_run=dry_run)


def _edit_with_patch(
    ctx: click.Context, reading: Reading, file: BinaryIO, *, dry_run: bool
) -> dict[str, Any]:
    patch = json_text.read_object(textfile.read_stream(file, code="invalid_request"), "the patch")
    return _store(ctx, reading, json_text.patched(attributes_of(reading), patch), dry_run=dry_run)


def _store(
    ctx: click.Context, reading: Reading, attributes: str, *, dry_run: bool
) -> dict[str, Any]:
    """Preview the new attributes, and commit them if they differ."""
    stored = attributes_of(reading)
    attributes = json_text.respelled(stored, attributes)
    resources = with_attributes(reading, attributes)
    committed: dict[str, Any] = {}
    try:
        preview = call(
            ctx,
            "preview_edit",
            state=reading.state,
            address=reading.address,
            version_id=reading.version_id,
            resources=Raw(resources.encode()),
        )
        if attributes != stored and not dry_run:
            reporter = invocation_of(ctx).reporter
            committed = use(
                ctx, lambda client: protocol.commit(reporter, client, reading, resources)
            )
    except KilolockError as exc:
        if exc.code == "state_serial_conflict":
            message = f"{reading.address} has changed since it was read; nothing was written"
        elif "attribute" in exc.details:
            message = f"{exc.message}. To change it anyway, use kl state pull and kl state push"
        else:
            raise
        raise KilolockError(exc.code, message, exc.details) from exc
    return {
        "preview": preview,
        "committed_serial": committed.get("committed_serial"),
        "new_version_id": committed.get("new_version_id"),
    }


def _print_result(ctx: click.Context, result: dict[str, Any]) -> None:
    if format_of(ctx) == "json":
        print_json(result)
        return
    preview, serial = result["preview"], result["committed_serial"]
    if serial is None and not preview["changes"]:
        click.echo(cell(f"{preview['state']}: nothing differs"))
        return
    print_table(("attribute", "old", "new"), map(change_cells, preview["changes"]))
    unchecked = "not checked, because no refresh has cached their types"
    print_list(unchecked, preview["unchecked"], "-json")
    if serial is None:
        print_list("locked by", [lock["holder"] for lock in preview["conflicts"]], "-json")
        outcome = "would be edited. Only the state would change, nothing in the cloud"
    else:
        outcome = f"edited, serial {serial}. Only the state changed, nothing in the cloud"
    click.echo(cell(f"{preview['state']}: {preview['address']} {outcome}"))
