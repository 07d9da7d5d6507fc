"""List what the manual shows, and the migrations, one a line.

`make surface` adds new lines to the record. To remove a name on purpose, delete its lines there.
"""

import re
from pathlib import Path

import click

from cli.main import kl
from pyengine.install import tree
from server.api import engine
from server.commands import kld
from tests.support.servers.clusters import running_cluster
from tests.support.servers.routes import routes

ROOT = Path(__file__).parents[3]
RECORD = ROOT / "tests" / "compatibility" / "surface.txt"

_CATALOG = """
    with public_functions as (
        select p.*
        from pg_proc as p
        join kl_internal.function_tags as tagged on tagged.id = p.oid
        where tagged.is_public
    )
    select format('view kl.%s column %s %s', c.relname, a.attname, format_type(a.atttypid, null))
    from pg_class as c
    join pg_attribute as a on a.attrelid = c.oid and a.attnum > 0
    where c.relnamespace = 'kl'::regnamespace and c.relkind = 'v'
    union all
    select format(
        'function kl.%s returns %s%s',
        p.proname, case when p.proretset then 'setof ' end, format_type(p.prorettype, null)
    )
    from public_functions as p
    union all
    select format('function kl.%s accepts %s arguments', p.proname, n)
    from public_functions as p,
        generate_series(p.pronargs - p.pronargdefaults, p.pronargs::integer) as n
    union all
    select format(
        'function kl.%s %s %s %s', p.proname,
        case when a.mode in ('o', 't') then 'column' else 'argument ' || a.position end,
        a.name, format_type(a.type, null)
    )
    from public_functions as p,
        unnest(coalesce(p.proallargtypes, p.proargtypes::oid[]), p.proargnames, p.proargmodes)
            with ordinality as a (type, name, mode, position)
    union all
    select format('function kl.%s is granted to analysts', p.proname)
    from public_functions as p
    where has_function_privilege('kl_analyst', p.oid, 'execute')
    union all
    select format('error %s %s', e.code, e.sqlstate) from kl.error_codes as e
"""


def recorded():
    return set(RECORD.read_text(encoding="utf-8").splitlines())


def catalog(database):
    with database.connect("postgres") as conn:
        return {line for (line,) in conn.execute(_CATALOG)}


def migrations():
    files = tree.load().migrations
    return {f"migration {Path(file).name} {tree.checksum(text)}" for file, text in files.items()}


def current(database):
    manual = "".join(page.read_text("utf-8") for page in (ROOT / "docs").rglob("*.md"))
    lines = catalog(database) | migrations() | {*_routes(manual), *_settings(manual)}
    return lines | {*_commands(kl, "kl"), *_commands(kld, "kld")}


def _routes(manual):
    """Yield the routes of the protocol, whose paths the manual shortens, and those it names."""
    for method, path in routes():
        fixed_part = re.escape(path.partition("{")[0])
        if path.startswith(engine.PREFIX) or re.search(rf"{fixed_part}(?![a-z-])", manual):
            yield f"route {method} {path}"


def _commands(command, path):
    """Yield a command with its flags and subcommands, as the generated reference shows them."""
    yield f"command {path}"
    for option in command.params:
        if isinstance(option, click.Option) and not option.hidden:
            for name in (*option.opts, *option.secondary_opts):
                yield f"command {path} {name}{'' if option.is_flag else ' VALUE'}"
                for choice in getattr(option.type, "choices", ()):
                    yield f"command {path} {name}={choice}"
    if isinstance(command, click.Group):
        ctx = click.Context(command)
        for word in command.list_commands(ctx):
            yield from _commands(command.get_command(ctx, word), f"{path} {word}")


def _settings(manual):
    """Yield the environment variables that both the source and the manual name."""
    documented = set(re.findall(r"KL_[A-Z_]+", manual))
    for package in ("pyengine", "server", "cli"):
        for path in (ROOT / package).rglob("*.py"):
            for name in re.findall(r'"(KL_[A-Z_]*[A-Z])"', path.read_text("utf-8")):
                if name in documented:
                    yield f"setting {name}"


if __name__ == "__main__":
    with running_cluster() as cluster, cluster.clone() as migrated:
        lines = sorted(recorded() | current(migrated))
    RECORD.write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
