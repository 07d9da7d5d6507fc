"""The functions of schema kl, by task, for the reference pages that sql.py writes.

A function's task follows from the directory of its file in sql/functions.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import Any

from psycopg import Connection
from psycopg.rows import class_row

from pyengine.install import tree

# The directories of each task, in the order of the pages.
TASKS = {
    "Find states and resources": ("states", "core"),
    "Explore history and dependencies": ("history",),
    "Query the inventory": ("inventory", "typed_views"),
    "Find references between states": ("references",),
    "Refresh and find drift": ("refresh", "drift"),
    "Find unmanaged objects": ("unmanaged",),
    "Work with locks and runs": ("locks",),
    "Select part of a state": ("scopes", "slices"),
    "Change and repair a state": ("writing", "edits", "repairs"),
    "Plan, review and apply": ("plans", "reviews"),
    "Check policies": ("policies",),
    "Check whether a result is complete": ("notices",),
    "Import and mirror states": ("imports",),
    "Mask and reveal secrets": ("masking",),
    "Manage environments and access": ("access", "environments"),
    "Operate the database": ("operations", "cache"),
}

_FUNCTIONS = """
    select
        p.proname as name,
        array(
            select concat(
                argument.name, ' ', format_type(argument.type, null),
                ' default ' || pg_get_function_arg_default(p.oid, argument.no::integer)
            )
            from unnest(
                p.proargnames, coalesce(p.proallargtypes, p.proargtypes::oid[]), p.proargmodes
            ) with ordinality as argument (name, type, mode, no)
            where coalesce(argument.mode, 'i') not in ('o', 't')
            order by argument.no
        ) as arguments,
        array(
            select argument.name || ' ' || format_type(argument.type, null)
            from unnest(p.proargnames, p.proallargtypes, p.proargmodes)
                with ordinality as argument (name, type, mode, no)
            where argument.mode in ('o', 'b', 't')
            order by argument.no
        ) || array(
            select field.attname || ' ' || format_type(field.atttypid, null)
            from pg_type as result
            join pg_attribute as field on field.attrelid = result.typrelid
            where result.oid = p.prorettype and field.attnum > 0 and not field.attisdropped
            order by field.attnum
        ) as columns,
        format_type(p.prorettype, null) as result_type,
        p.proretset as returns_set,
        tagged.description as comment,
        has_function_privilege('kl_analyst', p.oid, 'execute') as is_for_analysts
    from pg_proc as p
    join kl_internal.function_tags as tagged on tagged.id = p.oid
    where tagged.is_public
    order by p.proname collate "C", p.proargtypes::oid[]  -- of overloads, text comes first
"""
_WIDTH = 100


@dataclass(frozen=True)
class Function:
    """A function of schema kl. An overload is a function of its own."""

    name: str
    # Each argument with its type and default, such as "p_all boolean default false".
    arguments: list[str]
    # Each column with its type. This is empty unless the function returns rows.
    columns: list[str]
    result_type: str
    returns_set: bool
    comment: str
    is_for_analysts: bool


def read_functions(conn: Connection[Any]) -> list[Function]:
    """Return the functions of schema kl that are not private, sorted by name."""
    return conn.cursor(row_factory=class_row(Function)).execute(_FUNCTIONS).fetchall()


def group_by_task(functions: Sequence[Function]) -> dict[str, list[Function]]:
    """Return the functions under their tasks, without the tasks that have none."""
    task_of = {directory: task for task, directories in TASKS.items() for directory in directories}
    files = {
        statement.name: PurePosixPath(statement.file)
        for statement in tree.order(tree.load().functions)
        if statement.kind == "function"
    }
    groups: dict[str, list[Function]] = {task: [] for task in TASKS}
    for function in functions:
        file = files[f"kl.{function.name}"]
        if file.parent.name not in task_of:
            raise LookupError(
                f"kl.{function.name} has no task: add the directory of sql/{file} to TASKS in"
                " docs/generators/functions.py"
            )
        groups[task_of[file.parent.name]].append(function)
    return {task: members for task, members in groups.items() if members}


def signature(function: Function) -> str:
    """Return a function's name, arguments and result, with long lists wrapped."""
    arguments = [_shorten(argument) for argument in function.arguments]
    if function.columns:
        kind = "returns table " if function.returns_set else "returns record "
        result = _parenthesize(kind, [_shorten(column) for column in function.columns])
    elif function.returns_set:
        result = f"returns setof {_shorten(function.result_type)}"
    else:
        result = f"returns {_shorten(function.result_type)}"
    return f"{_parenthesize(function.name, arguments)}\n{result}"


def _parenthesize(start: str, items: Sequence[str]) -> str:
    one_line = f"{start}({', '.join(items)})"
    if len(one_line) <= _WIDTH:
        return one_line
    lines = [""]
    for item in items:
        if len(f"    {lines[-1]}{item},") > _WIDTH:
            lines.append("")
        lines[-1] += f"{item}, "
    body = "\n".join(f"    {line.rstrip()}" for line in lines).removesuffix(",")
    return f"{start}(\n{body}\n)"


def _shorten(declaration: str) -> str:
    """Write types and defaults as the files in sql/ do, without PostgreSQL's casts."""
    declaration = declaration.replace("timestamp with time zone", "timestamptz")
    declaration = re.sub(r"::[\w.\[\]]+$", "", declaration)
    return declaration.replace(" default NULL", " default null")
