"""The command kl migrate switch, which rewrites a repository to use the imported states.

It reads the server's records of the imports, lets client/migration/switch plan the edits, and
saves them. `migrate_switch_report` prints the result.
"""

from collections.abc import Sequence
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

import click

from cli.calls import use
from cli.commands.migrate_options import name_prefixes, server_url
from cli.commands.migrate_switch_report import print_switch, report_of
from cli.options import TEXT, Command, format_of, settings_of, shared_options
from cli.output import print_json
from pyengine.client.migration.records import read_backend_states, record_switches
from pyengine.errors import EXIT_FAILED, KilolockError
from pyengine.settings.values import invalid

if TYPE_CHECKING:
    from pyengine.client.migration.switch.imports import Imports


@click.command("switch", cls=Command)
@click.argument("directory", type=click.Path(exists=True, file_okay=False, path_type=Path))
@click.option("-dry-run", is_flag=True, help="Show the diff, but write nothing.")
@click.option(
    "-prefix",
    multiple=True,
    metavar="PATH",
    type=TEXT,
    help="Only states that were imported with this prefix. Can be repeated.",
)
@click.option(
    "-backend-config",
    multiple=True,
    metavar="KEY=VALUE|FILE",
    help="The pipeline's backend arguments. In VALUE, {dir} is a root module's name, {path} its"
    " path below DIRECTORY, and {env} any environment. FILE is relative to each root module."
    " Can be repeated.",
)
@click.option(
    "-var",
    multiple=True,
    metavar="NAME=VALUE",
    type=TEXT,
    help="A variable that the pipeline passes, for the root modules that declare it. VALUE can"
    " also use {workspace} and the old backend's arguments, as in {backend.bucket}."
    " Can be repeated.",
)
@click.option(
    "-var-file",
    multiple=True,
    metavar="FILE",
    type=TEXT,
    help="A variable file that the pipeline passes, with the placeholders of -var. It is relative"
    " to each root module, or else to DIRECTORY. Can be repeated.",
)
@click.option(
    "-name",
    multiple=True,
    metavar="PATTERN",
    type=TEXT,
    help="Split the names of environments into placeholders, as in {app}-{env}. Can be repeated.",
)
@click.option("-edit-generated", is_flag=True, help="Also edit files that say DO NOT EDIT.")
@shared_options
@click.pass_context
def switch(
    ctx: click.Context,
    /,
    directory: Path,
    prefix: Sequence[str],
    backend_config: Sequence[str],
    *,
    var: Sequence[str],
    var_file: Sequence[str],
    name: Sequence[str],
    edit_generated: bool,
    dry_run: bool,
) -> int:
    """Point root modules at their imported states.

    Below DIRECTORY, kl rewrites s3, gcs, azurerm and local backend blocks and
    terraform_remote_state data sources. It declares workspaces and environments in .kl.toml, and
    replaces terraform.workspace by a variable. It lists the blocks that it cannot rewrite, and
    does not cover Terragrunt units. -var and -var-file also complete the tables of an earlier
    switch.

    An option that matches nothing is an error. The exit status is 1 if nothing could be switched,
    or while a data source may still read a switched state from the old backend.

    Examples:
      kl migrate switch . -dry-run    # show the diff
      kl migrate switch . -state-url https://kilolock.example.com
      kl migrate switch . -backend-config 'key={dir}/{env}.tfstate'
      kl migrate switch . -var 'environment={env}' -var-file 'environments/{env}.tfvars'
    """
    from pyengine.client.migration.switch.options import SwitchOptions
    from pyengine.client.migration.switch.repository import Switch
    from pyengine.client.terraform.binary import find_binary

    options = SwitchOptions(
        directory.resolve(), backend_config, var, var_file, name, edit_generated
    )
    options.validate()
    imports = _read_imports(ctx, prefix)

    settings = settings_of(ctx)
    planned = Switch(
        directory, imports, options, lambda root: find_binary(root, Path.cwd(), settings)
    )
    report = report_of(planned, dry_run=dry_run)
    if not dry_run:
        planned.save()
        states = [imports.state_at(origin) for root in planned.roots for origin in root.origins]
        use(ctx, lambda client: record_switches(client, states))

    if format_of(ctx) == "json":
        print_json(report)
    else:
        print_switch(planned, report)
    return EXIT_FAILED if planned.has_failed else 0


def _read_imports(ctx: click.Context, prefix: Sequence[str]) -> "Imports":
    """Read the server's records of the imports that -prefix selects. Fail if there are none."""
    from pyengine.client.migration.switch.imports import Imports

    if not (server := server_url(ctx)):
        raise invalid("backend blocks need the URL of a server; set KL_STATE_URL or -state-url")

    imports = use(ctx, lambda client: Imports.read(client, server, name_prefixes(prefix)))
    if not imports.states_by_origin:
        raise KilolockError(
            "state_not_found",
            "there is no imported state that you can read; run kl migrate from first",
        )
    for name_prefix in name_prefixes(prefix):
        if not any(state.startswith(name_prefix) for state in imports.statuses):
            raise invalid(f"-prefix {name_prefix} matches no state that you can read")
    use(ctx, imports.read_contents)
    imports.look_up = cache(
        lambda backend, pairs: use(
            ctx, lambda client: read_backend_states(client, backend, dict(pairs))
        )
    )
    if prefix:
        # -prefix may hide an environment of a root module. Only that check needs all imports.
        imports.read_all = cache(
            lambda: use(ctx, lambda client: Imports.read(client, server, [""]))
        )

    return imports
