"""List the public surface, one name a line. `make surface` adds new lines to the record."""

import ast
import inspect
import pkgutil
import re
from importlib import import_module
from pathlib import Path

import click

import pyengine
from cli.compatibility import SPELLINGS
from cli.main import kl
from pyengine.install import tree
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
    select format('function kl.%s accepts %s arguments', p.proname, n)
    from pg_proc as p, generate_series(p.pronargs - p.pronargdefaults, p.pronargs::integer) as n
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
    union all
    select format('function kl.%s is granted to analysts', p.proname)
    from pg_proc as p
    where p.pronamespace = 'kl'::regnamespace
        and has_function_privilege('kl_analyst', p.oid, 'execute')
    union all
    select format('error %s %s', e.code, e.sqlstate) from kl.error_codes as e
"""


def recorded():
    return set(RECORD.read_text(encoding="utf-8").splitlines())


def is_importable(line):
    """Return whether the line is a Python name that has moved, and still has its import path."""
    kind, name, *_ = line.split()
    try:
        return kind == "python" and line in set(_describe(name, pkgutil.resolve_name(name)))
    except (ImportError, AttributeError):
        return False


def catalog(database):
    with database.connect("postgres") as conn:
        return {line for (line,) in conn.execute(_CATALOG)}


def migrations():
    files = tree.load().migrations
    return {f"migration {Path(file).name} {tree.checksum(text)}" for file, text in files.items()}


def current(database):
    lines = catalog(database) | migrations() | {*_python_names(), *_settings()}
    lines |= {f"spelling kl {spelling.old}" for spelling in SPELLINGS}
    lines |= {f"route {method} {path}" for method, path in routes() if "/ui/files/" not in path}
    return lines | {*_commands(kl, "kl"), *_commands(kld, "kld")}


def _commands(command, path):
    yield f"command {path}"
    for option in command.params:
        if isinstance(option, click.Option):
            for name in (*option.opts, *option.secondary_opts):
                yield f"command {path} {name}{'' if option.is_flag else ' VALUE'}"
                for choice in getattr(option.type, "choices", ()):
                    yield f"command {path} {name}={choice}"
    if isinstance(command, click.Group):
        ctx = click.Context(command)
        for word in command.list_commands(ctx):
            yield from _commands(command.get_command(ctx, word), f"{path} {word}")


def _settings():
    """Yield the environment variables that the source names."""
    root = Path(pyengine.__file__).parents[1]
    for package in ("pyengine", "server", "cli"):
        for path in (root / package).rglob("*.py"):
            for name in re.findall(r'"(KL_[A-Z_]*[A-Z])"', path.read_text("utf-8")):
                yield f"setting {name}"


def _python_names():
    """Yield what the modules of pyengine define or export, except generated or private ones."""
    for found in pkgutil.walk_packages(pyengine.__path__, "pyengine."):
        if ".proto" in found.name or "._" in found.name:
            continue
        module = import_module(found.name)
        names = set(getattr(module, "__all__", ()))
        for node in ast.parse(inspect.getsource(module)).body:
            targets = getattr(node, "targets", [getattr(node, "target", node)])
            names |= {getattr(target, "id", getattr(target, "name", "_")) for target in targets}
        for name in names:
            if not name.startswith("_") and len(name) > 1:  # not a type variable
                yield from _describe(f"{found.name}:{name}", getattr(module, name))


def _describe(name, value):
    yield f"python {name}"
    if not getattr(value, "__module__", "").startswith("pyengine"):
        return
    if inspect.isclass(value):
        for attribute in vars(value):
            if not attribute.startswith("_"):
                yield from _describe(f"{name}.{attribute}", getattr(value, attribute))
    elif not inspect.isfunction(inspect.unwrap(value)):
        return
    try:
        parameters = inspect.signature(value).parameters.values()
    except ValueError:  # the constructor is built in
        return
    for position, parameter in enumerate(parameters, start=1):
        place = "keyword" if parameter.kind is parameter.KEYWORD_ONLY else f"argument {position}"
        yield f"python {name} {place} {parameter.name}"
    required = sum(parameter.default is parameter.empty for parameter in parameters)
    for count in range(required, len(parameters) + 1):
        yield f"python {name} accepts {count} arguments"


if __name__ == "__main__":
    with running_cluster() as cluster, cluster.clone() as migrated:
        lines = sorted(recorded() | current(migrated))
    RECORD.write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
