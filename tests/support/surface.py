"""List the public surface, one name a line. `make surface` adds new lines to the record."""

from pathlib import Path

import click

from cli.main import kl
from server.commands import kld
from tests.support.clusters import running_cluster
from tests.support.routes import routes

RECORD = Path(__file__).parents[1] / "compatibility" / "surface.txt"

_CATALOG = """
    select format('view kl.%s column %s %s', c.relname, a.attname, format_type(a.atttypid, null))
    from pg_class as c
    join pg_attribute as a on a.attrelid = c.oid and a.attnum > 0
    where c.relnamespace = 'kl'::regnamespace and c.relkind = 'v'
    union all
    select format(
        'function kl.%s returns %s%s',
        p.proname, case when p.proretset then 'setof ' end, format_type(p.prorettype, null)
    )
    from pg_proc as p
    where p.pronamespace = 'kl'::regnamespace
    union all
    select format('function kl.%s requires %s arguments', p.proname, p.pronargs - p.pronargdefaults)
    from pg_proc as p
    where p.pronamespace = 'kl'::regnamespace
    union all
    select format(
        'function kl.%s %s %s %s', p.proname,
        case when a.mode in ('o', 't') then 'column' else 'argument ' || a.position end,
        a.name, format_type(a.type, null)
    )
    from pg_proc as p,
        unnest(coalesce(p.proallargtypes, p.proargtypes::oid[]), p.proargnames, p.proargmodes)
            with ordinality as a (type, name, mode, position)
    where p.pronamespace = 'kl'::regnamespace
"""


def recorded():
    return set(RECORD.read_text(encoding="utf-8").splitlines())


def current(database):
    with database.connect("postgres") as conn:
        lines = {line for (line,) in conn.execute(_CATALOG)}
    lines |= {f"route {method} {path}" for method, path in routes()}
    return lines | {*_commands(kl, "kl"), *_commands(kld, "kld")}


def _commands(command, path):
    yield f"command {path}"
    for option in command.params:
        if isinstance(option, click.Option):
            for name in (*option.opts, *option.secondary_opts):
                yield f"command {path} {name}{'' if option.is_flag else ' VALUE'}"
    if isinstance(command, click.Group):
        ctx = click.Context(command)
        for word in command.list_commands(ctx):
            yield from _commands(command.get_command(ctx, word), f"{path} {word}")


if __name__ == "__main__":
    with running_cluster() as cluster, cluster.clone() as migrated:
        lines = sorted(recorded() | current(migrated))
    RECORD.write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
