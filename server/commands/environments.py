"""kld workspace and kld environment: the namespaces of states."""

import click

from pyengine.text.wording import count
from server.commands.help import KldCommand, KldGroup, examples
from server.commands.options import call_as_administrator, database_options
from server.commands.output import as_json, print_json, print_table
from server.commands.place import place


@click.group(cls=KldGroup, epilog=examples("kld workspace create acme", "kld workspace list"))
def workspace() -> None:
    """Create and list workspaces, which group environments.

    A Kilolock workspace is not a Terraform workspace: each of those is a separate state.
    """


@workspace.command("create", epilog=examples("kld workspace create acme"))
@database_options
@click.argument("name")
@click.pass_context
def create_workspace(context: click.Context, name: str) -> None:
    """Create a workspace and print its public ID."""
    click.echo(call_as_administrator(context, "create_workspace", name=name))


@click.group(
    cls=KldGroup, epilog=examples("kld environment create acme production", "kld environment list")
)
def environment() -> None:
    """Create, list and move environments (namespaces of states).

    An environment has its own tokens, and can have its own database.
    """


@environment.command(
    "create", epilog=examples("kld workspace create acme", "kld environment create acme production")
)
@database_options
@click.argument("workspace_name", metavar="WORKSPACE")
@click.argument("name")
@click.pass_context
def create_environment(context: click.Context, workspace_name: str, name: str) -> None:
    """Create an environment in WORKSPACE, and print its ID.

    The ID has the form ws_.../env_..., and is the prefix of the names of the environment's states.
    """
    click.echo(
        call_as_administrator(context, "create_environment", workspace=workspace_name, name=name)
    )


@click.command(
    "list", cls=KldCommand, epilog=examples("kld workspace list", "kld environment list --json")
)
@database_options
@as_json
@click.pass_context
def list_environments(context: click.Context, *, as_json: bool) -> None:
    """List workspaces and their environments."""
    environments = call_as_administrator(context, "list_environments")
    if as_json:
        print_json(environments)
        return
    rows = [
        (
            item["environment"],
            f"{item['workspace_name']}/{item['environment_name'] or ''}",
            item["database"] or count(item["state_count"], "state"),
        )
        for item in environments
    ]
    print_table(("ID", "WORKSPACE/ENVIRONMENT", "STATES OR DATABASE"), rows)


workspace.add_command(list_environments)
environment.add_command(list_environments)
environment.add_command(place)
