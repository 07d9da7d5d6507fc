"""The option -root, which selects one [[root]] table of .kl.toml.

A command that runs Terraform initializes that root, and enters its environment (commands/env.py).
Any other command needs only the root's backend, which `selected_backend` finds without Terraform.
"""

import os
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import click

from pyengine.errors import KilolockError
from pyengine.settings.backend_block import written_backend
from pyengine.text.wording import listed

# In `ctx.meta`, the name of the selected root.
_NAME_KEY: Final = "kilolock.root"
# In `ctx.meta`, the results of `selected_backend` and `selected_difference`.
_BACKEND_KEY: Final = "kilolock.root_backend"
_DIFFERENCE_KEY: Final = "kilolock.root_difference"


def locate(ctx: click.Context, _: click.Parameter, given: str | None) -> None:
    """Record the root's name, and change into its directory before other options look for files.

    `given` is NAME, DIRECTORY:NAME or DIRECTORY. A name wins over a directory with the same name.
    """
    if given is None or ctx.resilient_parsing:
        return
    directory, colon, name = given.rpartition(":")
    if not colon and given not in root_names() and Path(given).is_dir():
        directory, name = given, ""
    if directory:
        ctx.ensure_object(dict).setdefault("started_in", Path.cwd())
        os.chdir(directory)
    ctx.meta[_NAME_KEY] = name or "."


def selected_name(ctx: click.Context) -> str | None:
    """Return the name that -root gives, without its directory. A root without a name is "."."""
    name: str | None = ctx.meta.get(_NAME_KEY)
    return name


def required_name(ctx: click.Context) -> str:
    """Return the name that -root gives. Raises a usage error unless a table has it."""
    name, choices = str(selected_name(ctx)), root_names()
    if name not in choices:
        known = f"; the names are {listed(choices, 20)}" if choices else ""
        raise click.UsageError(f".kl.toml has no root module {name} in {Path.cwd()}{known}", ctx)
    return name


def root_names() -> list[str]:
    """Return the names of the current directory's roots. A root without a name is "."."""
    from pyengine.client.configuration.files.declarations import read_tables

    here = Path.cwd()
    tables = read_tables(here, [here])
    names = [table.name or "." for table in tables if table.directory == here]
    if names:
        return names
    is_matched = any(table.matches(here) for table in tables)
    return ["."] if is_matched else []


def use_environment(ctx: click.Context) -> None:
    """Declare that the command enters the root's environment, which then selects the backend."""
    ctx.meta[_BACKEND_KEY] = None


def selected_backend(ctx: click.Context) -> Mapping[str, Any] | None:
    """Return the backend arguments of the root that -root selects, in place of the last init's."""
    if selected_name(ctx) is not None and _BACKEND_KEY not in ctx.meta:
        ctx.meta[_BACKEND_KEY] = _find_backend(ctx)
    backend: Mapping[str, Any] | None = ctx.meta.get(_BACKEND_KEY)
    return backend


def selected_difference(ctx: click.Context) -> str | None:
    """Say so if the last `init` for the root of `selected_backend` recorded another state."""
    difference: str | None = ctx.meta.get(_DIFFERENCE_KEY)
    return difference


def _find_backend(ctx: click.Context) -> dict[str, Any]:
    """Return a root's backend, and replace the root that `kl env` has selected in this process."""
    from pyengine.client.roots.discovering.discovery import Discovery
    from pyengine.client.roots.running import environment

    environment.change(environment.leaving())
    name, here = required_name(ctx), Path.cwd()
    with tempfile.TemporaryDirectory(prefix="kl-") as scratch:
        discovery = Discovery(here, (), Path(scratch))
    own = {root.table_name or ".": root for root in discovery.roots if root.directory == here}
    if name not in own:
        # A Terragrunt unit is reported by its directory, and an old backend by its table.
        reason = discovery.uncovered.get(f".:{name}") or discovery.uncovered.get(".", "no backend")
        raise KilolockError(
            "invalid_configuration",
            f"cannot use {name} ({reason}); name its state with -state NAME",
        )
    root = own[name]
    if root.error:
        raise KilolockError("invalid_configuration", f"cannot use {name}: {root.error}")
    ctx.meta[_DIFFERENCE_KEY] = root.describe_difference()

    # The address must stay out of TF_HTTP_ADDRESS, where it would count as the user's own choice
    # of a server, and would get the user's token.
    os.environ["TF_DATA_DIR"] = root.data
    # As without -root, only the block's literals count: an expression could read a secret.
    written, recorded = written_backend(here) or {}, root.recorded_backend() or {}
    return {**written, **recorded, **root.overrides, "address": root.url}
