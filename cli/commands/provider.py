"""kl provider: stored provider configurations, which refreshes use, and schemas for masking.

`kl refresh` starts provider plugins itself. A state names the provider block of each resource, but
lacks its arguments, such as a region. These commands store the arguments in the database, for each
state, so that a scheduled refresh needs no checkout of the root module.
"""

import json
import os
from pathlib import Path
from typing import Any, BinaryIO, Final

import click
import msgspec
from msgspec.structs import asdict

from cli.calls import call, use
from cli.commands.env import enter_root
from cli.commands.refresh import concurrency_option, search_path_option
from cli.commands.terraform_options import (
    TerraformCommand,
    flags_of,
    root_module_of,
    variable_flags,
)
from cli.options import TEXT, Group, format_of, shared_options
from cli.output import kl_command, print_json, print_notice, print_table
from cli.root_selection import selected_name
from cli.state_options import state_argument, state_of, state_option
from pyengine.client.connections import ServerClient
from pyengine.client.text import cell, local_time
from pyengine.errors import EXIT_FAILED, KilolockError
from pyengine.provider.address import config_address
from pyengine.provider.discovery import SearchPath
from pyengine.text import textfile
from pyengine.text.wording import count

_source = click.argument("source", type=TEXT)
_alias = click.option("-alias", metavar="NAME", help="Select the provider block with this alias.")


@click.group(cls=Group)
def provider() -> None:
    """Store provider configurations for refreshes, and provider schemas for masking.

    SOURCE is hashicorp/aws, HOST/NAMESPACE/TYPE, or the complete address in the state, such as
    'module.net.provider["registry.terraform.io/hashicorp/aws"].west'. With OpenTofu's for_each, the
    alias has a key: -alias 'west["eu"]'.

    Examples:
      kl provider configure -from .    # store this root module's provider blocks
      kl provider verify prod          # check that each provider starts
      kl provider import schemas.json  # unmask the states of old Terraform
    """


@provider.command(cls=TerraformCommand)
@click.argument("source", type=TEXT, required=False)
@_alias
@state_option
@click.option(
    "-from",
    "directory",
    type=click.Path(exists=True, file_okay=False),
    metavar="DIR",
    help="Store all provider blocks of the root module in this directory.",
)
@click.option(
    "-from-json",
    "file",
    type=click.File("rb"),
    metavar="FILE",
    help="Read the arguments of one block from this JSON object (- for standard input).",
)
@click.option(
    "-allow-literal-secrets",
    is_flag=True,
    help="Allow secrets as literal values in the stored configuration.",
)
@variable_flags
@search_path_option
@shared_options
@click.pass_context
def configure(
    ctx: click.Context,
    source: str | None,
    alias: str | None,
    directory: str | None,
    file: BinaryIO | None,
    search_path: tuple[Path, ...],
    *,
    allow_literal_secrets: bool,
) -> int:
    """Store the arguments of provider blocks.

    With -from, Terraform evaluates a root module's blocks. With SOURCE and -from-json, you give the
    arguments of one block. In place of any value, {"env": "NAME"} makes each refresh read that
    environment variable.

    Examples:
      kl provider configure -from .
      kl provider configure hashicorp/aws -alias west -from-json -
    """
    if directory is not None:
        given = ctx.ensure_object(dict)
        if source or alias or file or allow_literal_secrets or "state" in given:
            raise click.UsageError(
                "-from takes only -root, -var, -var-file and -provider-search-path", ctx
            )
        given.setdefault("started_in", Path.cwd())
        os.chdir(directory)
        if selected_name(ctx) is not None:
            enter_root(ctx)
        return _configure_all(ctx, search_path)

    if source is None or file is None or flags_of(ctx):
        raise click.UsageError("give -from DIR, or SOURCE and -from-json FILE", ctx)
    from pyengine.refresh.providers import Providers, Session, StoredConfig

    state = state_of(ctx)
    address = config_address(source, alias)
    config = _read_object(file)

    async def work(client: ServerClient) -> StoredConfig:
        search = SearchPath.from_environment(search_path)
        providers = Providers(Session(client), search, os.environ)
        return await providers.store_config(
            state, address, config, allow_secrets=allow_literal_secrets
        )

    stored = use(ctx, work, pool=True)
    _print_done(ctx, state, stored.provider, "configured")
    if not stored.is_used:
        print_notice("no resource in the state uses this provider block")
    return 0


def _read_object(file: BinaryIO) -> bytes:
    """Return the JSON object in a file. Errors never quote it, since it may contain secrets."""
    text = textfile.read_stream(file, code="invalid_request")
    try:
        json.loads(text, parse_float=str)  # unlike msgspec, it reports line and column
        msgspec.json.decode(text, type=dict[str, msgspec.Raw])
    except (ValueError, msgspec.MsgspecError, RecursionError) as exc:
        cause = f": {exc}" if isinstance(exc, json.JSONDecodeError) else ""
        raise KilolockError("invalid_request", f"{file.name} is not a JSON object{cause}") from exc
    return text.encode()


def _configure_all(ctx: click.Context, search_path: tuple[Path, ...]) -> int:
    """Store the provider blocks of the current directory, and report those that fail."""
    from pyengine.client.refreshing.configured.provider_blocks import store_blocks

    state = state_of(ctx)
    problems = store_blocks(
        root_module_of(ctx),
        lambda work: use(ctx, work),
        state,
        flags_of(ctx),
        SearchPath.from_environment(search_path),
    )
    if format_of(ctx) == "json":
        print_json(
            [{"state": state, "provider": name, "problem": problems[name]} for name in problems]
        )
    else:
        for name, problem in problems.items():
            outcome = f": {cell(problem)}" if problem else " configured"
            click.echo(f"{cell(state)}: {cell(name)}{outcome}")
    return EXIT_FAILED if any(problems.values()) else 0


@provider.command()
@_source
@_alias
@state_option
@shared_options
@click.pass_context
def get(ctx: click.Context, source: str, alias: str | None) -> None:
    """Print the stored arguments of one provider block as JSON.

    Examples:
      kl provider get hashicorp/aws -alias west
    """
    state = state_of(ctx)
    address = str(config_address(source, alias))
    found = call(ctx, "provider_configs", state=state, provider=address)
    if not found:
        raise _not_stored(state, address)
    print_json(found[0]["config"])


@provider.command("list")
@state_argument
@shared_options
@click.pass_context
def list_(ctx: click.Context, name: str | None) -> None:
    """List the configurations of STATE, with their argument names.

    Examples:
      kl provider list prod
    """
    found: list[dict[str, Any]] = call(ctx, "provider_configs", state=state_of(ctx, name))
    for item in found:
        item["arguments"] = sorted(item.pop("config"))
    if format_of(ctx) == "json":
        print_json(found)
        return
    print_table(
        ("provider", "arguments", "by", "updated"),
        [
            (
                item["provider"],
                ", ".join(item["arguments"]),
                item["actor"],
                local_time(item["updated_at"]),
            )
            for item in found
        ],
    )


@provider.command()
@_source
@_alias
@state_option
@shared_options
@click.pass_context
def remove(ctx: click.Context, source: str, alias: str | None) -> None:
    """Remove the stored configuration of one provider block.

    Examples:
      kl provider remove hashicorp/aws -alias west
    """
    state = state_of(ctx)
    address = str(config_address(source, alias))
    if not call(ctx, "remove_provider_config", state=state, provider=address):
        raise _not_stored(state, address)
    _print_done(ctx, state, address, "removed")


@provider.command()
@state_argument
@concurrency_option
@search_path_option
@shared_options
@click.pass_context
def verify(
    ctx: click.Context, name: str | None, concurrency: int, search_path: tuple[Path, ...]
) -> int:
    """Check that every provider of STATE can be started.

    kl starts and configures each provider as kl refresh -all does. Exits with status 1 if a
    provider is not ready.

    Examples:
      kl provider verify prod
    """
    from pyengine.client.refreshing.provider_check import check_providers

    state = state_of(ctx, name)
    found = use(
        ctx, lambda client: check_providers(client, state, search_path, concurrency), pool=True
    )
    if format_of(ctx) == "json":
        print_json([asdict(item) | {"object_count": item.objects} for item in found])
    else:
        print_table(
            ("provider", "version", "objects", "configured", "problem"),
            [
                (
                    item.provider,
                    item.version,
                    item.objects,
                    "yes" if item.is_configured else "no",
                    item.problem and " ".join(item.problem.split()),
                )
                for item in found
            ],
        )
    return EXIT_FAILED if any(item.problem for item in found) else 0


@provider.command("import")
@click.argument("file", type=click.File("rb"))
@shared_options
@click.pass_context
def import_(ctx: click.Context, file: BinaryIO) -> None:
    """Import provider schemas, so that queries can read states from Terraform before 1.8.

    FILE is the output of terraform providers schema -json, or - for standard input. Attributes that
    a schema knows and does not call sensitive become visible in all states, and this cannot be
    undone. kld views takes its columns from these schemas, too. The import needs state:write for
    the whole installation.

    Examples:
      kl provider import schemas.json
    """
    from pyengine.provider.shapes import read_shapes

    types = read_shapes(textfile.read_stream(file, code="invalid_request"), file.name)
    imported = call(ctx, "import_provider_schemas", types=types)
    if format_of(ctx) == "json":
        print_json(imported)
        return
    for row in imported:
        resources = count(row["resource_types"], "resource type")
        data_sources = count(row["data_sources"], "data source")
        click.echo(f"{cell(row['source'])}: imported {resources} and {data_sources}")


def _print_done(ctx: click.Context, state: str, address: str, outcome: str) -> None:
    if format_of(ctx) == "json":
        print_json({"state": state, "provider": address})
    else:
        click.echo(f"{cell(state)}: {cell(address)} {outcome}")


def _not_stored(state: str, address: str) -> KilolockError:
    return KilolockError(
        "address_not_found",
        f"state {state} has no configuration of {address}; run:"
        f" {kl_command('provider', 'list', state)}",
    )


COMMANDS: Final[tuple[click.Command, ...]] = (provider,)
