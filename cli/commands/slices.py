"""kl slice: subsets of a state that Terraform uses as separate states.

In the rows of kl.list_slices, `writes` has the addresses that define a slice, and `made` any other
blocks that it got by an upload or by a repair. The slices that users create are `permanent`; a
scoped plan, such as `kl plan -target`, creates a temporary one.
"""

from typing import Final

import click

from cli.calls import call, rows_or_warn
from cli.options import TEXT, Group, format_of, shared_options
from cli.output import print_json, print_table
from cli.state_options import ADDRESS, state_argument, state_of, state_option
from pyengine.client.text import cell
from pyengine.text.wording import count


@click.group("slice", cls=Group)
def slice_() -> None:
    """Split a state between several root modules.

    A slice is a subset of a state that Terraform plans, locks and saves as a separate state. A root
    module uses a slice if its backend addresses end with ?slice=NAME. The slice "rest" contains
    everything that is in no other slice.

    Examples:
      kl slice create -state prod -name network module.network
      kl slice add -state prod -name network module.vpn
      kl slice list prod
      kl slice delete network -state prod
    """


@slice_.command()
@click.argument("addresses", metavar="ADDRESS...", nargs=-1, required=True, type=ADDRESS)
@click.option("-name", "slice_name", required=True, type=TEXT, help="The name of the slice.")
@state_option
@shared_options
@click.pass_context
def create(ctx: click.Context, addresses: tuple[str, ...], slice_name: str) -> None:
    """Create a slice. Each ADDRESS is a module, a resource or an output.

    Examples:
      kl slice create -name network module.network aws_vpc.main
    """
    state = state_of(ctx)
    call(ctx, "create_slice", state=state, slice=slice_name, writes=addresses)
    (created,) = call(ctx, "list_slices", state=state, slice=slice_name)
    if format_of(ctx) == "json":
        print_json({"state": state, "slice": slice_name, "writes": addresses})
    else:
        objects = count(created["objects"], "object")
        click.echo(
            f"{cell(state)}: slice {slice_name} has {objects}; use it with ?slice={slice_name}"
        )


@slice_.command()
@click.argument("addresses", metavar="ADDRESS...", nargs=-1, required=True, type=ADDRESS)
@click.option("-name", "slice_name", required=True, type=TEXT, help="The name of the slice.")
@state_option
@shared_options
@click.pass_context
def add(ctx: click.Context, addresses: tuple[str, ...], slice_name: str) -> None:
    """Extend a slice. Each ADDRESS is a module, a resource or an output.

    The objects leave the slice "rest", so move their configuration, too. The saved plans of both
    slices become stale.

    Examples:
      kl slice add -name network module.vpn
    """
    state = state_of(ctx)
    call(ctx, "extend_slice", state=state, slice=slice_name, writes=addresses)
    (extended,) = call(ctx, "list_slices", state=state, slice=slice_name)
    if format_of(ctx) == "json":
        print_json({"state": state, "slice": slice_name, "writes": extended["writes"]})
    else:
        objects = count(extended["objects"], "object")
        click.echo(f"{cell(state)}: slice {slice_name} now has {objects}")


@slice_.command("list")
@state_argument
@shared_options
@click.pass_context
def list_(ctx: click.Context, name: str | None) -> None:
    """List the slices of STATE. -json includes the temporary slices of scoped plans.

    Examples:
      kl slice list prod
    """
    slices = call(ctx, "list_slices", state=state_of(ctx, name))
    if format_of(ctx) == "json":
        print_json(slices)
        return
    print_table(
        ("slice", "objects", "serial", "locked by", "addresses"),
        [
            (
                item["slice"],
                item["objects"],
                item["serial"],
                ", ".join(item["locked_by"]) or None,
                ", ".join(item["writes"] + item["made"]) or "everything else",
            )
            for item in slices
            if item["permanent"]
        ],
    )


@slice_.command()
@click.argument("slice_name", metavar="SLICE", type=TEXT)
@state_option
@shared_options
@click.pass_context
def delete(ctx: click.Context, slice_name: str) -> None:
    """Delete the slice SLICE. Its objects go to "rest", and are listed.

    Examples:
      kl slice delete network
    """
    state = state_of(ctx)
    addresses = [] if slice_name == "rest" else _read_members(ctx, state, slice_name)
    call(ctx, "delete_slice", state=state, slice=slice_name)
    if format_of(ctx) == "json":
        print_json({"state": state, "slice": slice_name, "deleted": True, "objects": addresses})
        return
    if addresses:
        click.echo("these pass to the slice rest, whose configuration must declare them:")
        for address in addresses:
            click.echo(f"  {cell(address)}")
    click.echo(f"{cell(state)}: slice {slice_name} deleted")


def _read_members(ctx: click.Context, state: str, slice_name: str) -> list[str] | None:
    """Return the addresses of a slice's objects, or None if they cannot be listed."""
    purpose = "list the objects that go to the slice rest"
    members = rows_or_warn(ctx, purpose, "slice_members", state=state, slice=slice_name)
    return None if members is None else [member["address"] for member in members]


COMMANDS: Final[tuple[click.Command, ...]] = (slice_,)
