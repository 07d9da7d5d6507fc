"""Read the paths that JSON operators and functions take from a document of a parsed query."""

import re
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec
from pglast import ast
from pglast.enums import A_Expr_Kind

from pyengine.queries.user_sql.items import column_name, constant_strings, qualifier_of
from pyengine.queries.user_sql.tree import (
    Placed,
    array_elements,
    constant_of,
    function_name,
    operator_of,
    walk,
)

# A key, or an index into a list.
Step: TypeAlias = str | int

_INDEX: Final = re.compile(r"-?[0-9]{1,9}")
_MOST_STEPS: Final = 20
# In a JSON path: a key that is no method, or a subscript.
_ACCESSOR: Final = r'\s*(?:\.(?:(\w++)(?!\s*\()|"([^"\\]*)")|\[[^\]$@]*\])'
_ACCESSORS: Final = rf"(?:{_ACCESSOR})*"
_PLAIN_JSON_PATH: Final = re.compile(rf"\s*(?:lax|strict)?\s*\$({_ACCESSORS})\s*")
_STRING_OR_START: Final = re.compile(rf'"(?:[^"\\]|\\.)*"|([$@])(?!\w)({_ACCESSORS})')


class Path(NamedTuple):
    """A path into a document, and what the statement does with the value at its end."""

    steps: tuple[Step, ...]
    # A JSON path in lax mode enters lists by itself, so these steps have no indexes.
    is_lax: bool = False
    # The value decides something. Otherwise the result shows it, or it only has to exist.
    is_compared: bool = True
    # The statement expects that some objects lack the attribute.
    is_optional: bool = False
    # It tests the value with IS NULL or IS NOT NULL, and does not allow for an empty list.
    is_null_test: bool = False
    # The result shows the value, but merges the rows in which it is equal.
    is_grouped: bool = False


def find_paths(
    document: ast.Node, parents: tuple[Any, ...], steps: tuple[Step, ...] = ()
) -> list[Path]:
    """Return the paths that the expressions around a document name with constants.

    `steps` lead to the document, if it is the column of a typed view. Return no path if the
    expressions may read any attribute.
    """
    node, above = document, list(parents)
    if isinstance(above[-1], ast.TypeCast) and _is_json(above[-1].typeName):
        if steps:  # no schema knows the JSON inside a string
            return [Path(steps)]
        node = above.pop()
    while above and (taken := _steps_taken(node, above[-1])):
        steps += taken
        node = above.pop()

    if isinstance(above[-1], ast.JsonValueExpr) and isinstance(above[-2], ast.JsonFuncExpr):
        node = above.pop()
    paths = list(_searched_paths(steps, node, above[-1]))
    if not paths:
        is_counted = function_name(above[-1]) == "jsonb_array_length"
        needs_no_value = is_counted or isinstance(above[-1], ast.NullTest)
        is_compared = not (needs_no_value or is_only_shown(node, above))
        paths = [
            Path(
                steps,
                is_compared=is_compared,
                is_optional=_has_alternative(node, above[-1]),
                is_null_test=_only_tests_null(above),
                is_grouped=is_only_shown(node, above) and _merges_rows(above),
            )
        ]
    return paths if all(0 < len(path.steps) <= _MOST_STEPS for path in paths) else []


def find_listed_paths(column: ast.Node, user: Any) -> list[Path]:  # noqa: ANN401
    """Return the attributes that an operator looks for in an array of dotted paths."""
    if not isinstance(user, ast.A_Expr):
        return []
    other = user.lexpr if user.rexpr is column else user.rexpr
    texts = array_elements(other) or constant_strings([other]) or []
    names = [text.partition(".")[0] for text in texts]
    return [Path((name,), is_compared=False) for name in names if name.isidentifier()]


def find_aliased_paths(
    document: ast.Node,
    parents: tuple[Any, ...],
    nodes: Sequence[Placed],
    steps: tuple[Step, ...] = (),
    followed: tuple[str, ...] = (),
) -> list[Path]:
    """Return the paths that continue from a value which a subquery selects under an alias.

    In `(select distinct properties -> 'manifest' as body ...) where body ->> 'kind' = ...`, that is
    manifest.kind. An alias that the statement defines twice is not followed.
    """
    steps, _, above = _descend(document, parents, steps)
    if function_name(above[-1]) == "jsonb_array_elements":
        steps, above = (*steps, 0), above[:-1]
    alias = above[-1].name if isinstance(above[-1], ast.ResTarget) else None
    # The copies of a WITH table have the same locations.
    definitions = {
        node.location for node, _ in nodes if isinstance(node, ast.ResTarget) and node.name == alias
    }
    if alias is None or alias in followed or len(definitions) > 1:
        return []
    paths = []
    for node, around in nodes:
        if column_name(node) == alias and node is not document:
            paths += _further_paths(node, around, steps)
            paths += find_aliased_paths(node, around, nodes, steps, (*followed, alias))
    return paths


def find_element_paths(
    document: ast.Node, parents: tuple[Any, ...], steps: tuple[Step, ...] = ()
) -> list[Path]:
    """Return the paths that continue from the elements of a list, which a function yields.

    In `jsonb_array_elements(properties -> 'ingress') as rule where rule ->> 'protocol' = ...`,
    that is ingress[0].protocol. `steps` lead to the document, as for `find_paths`.
    """
    steps, node, above = _descend(document, parents, steps)
    call = above.pop()
    if not (function_name(call) and call.args and call.args[0] is node):
        return []
    columns = getattr(above[-1], "coldeflist", None) or ()
    if function_name(call) == "jsonb_to_recordset" and steps:
        return [Path((*steps, 0, column.colname)) for column in columns]
    if function_name(call) == "jsonb_to_record":
        # A column may only be shown, or be meant for one of several types.
        return [Path((*steps, column.colname), is_compared=False) for column in columns]
    json_path = str(constant_of(call.args[-1]))
    is_lax = function_name(call) == "jsonb_path_query"
    if is_lax and (plain := _PLAIN_JSON_PATH.fullmatch(json_path)):
        steps += _accessed(plain[1])
    elif function_name(call) == "jsonb_array_elements":
        steps += (0,)
    else:
        return []

    paths = []
    for element, around in _uses_of_result(call, above):
        paths += _further_paths(element, around, steps)
    if is_lax:
        # The operator ? may search a list of strings, which a lax path would enter.
        paths = [_as_lax(path) for path in paths if path.is_compared or not path.is_optional]
    return [path for path in paths if path.steps]


def _further_paths(value: Any, parents: tuple[Any, ...], steps: tuple[Step, ...]) -> list[Path]:  # noqa: ANN401
    found = find_paths(value, parents, steps) + find_element_paths(value, parents, steps)
    return [path for path in found if path.steps != steps]


def _descend(
    value: ast.Node, parents: tuple[Any, ...], steps: tuple[Step, ...]
) -> tuple[tuple[Step, ...], Any, list[Any]]:
    """Follow the steps around a value. Return them, the last expression, and the nodes above it."""
    above = list(parents)
    while (taken := _steps_taken(value, above[-1])) or _is_value_or_constant(value, above[-1]):
        steps += taken
        value = above.pop()
    return steps, value, above


def _is_value_or_constant(value: Any, user: Any) -> bool:  # noqa: ANN401
    """Return whether coalesce, nullif or CASE returns either a value or a constant."""
    match user:
        case ast.CaseWhen():
            return user.result is value
        case ast.CaseExpr(args=(branch,)):
            return branch is value and isinstance(user.defresult, ast.A_Const | ast.TypeCast | None)
    if isinstance(user, ast.CoalesceExpr):
        first, *others = user.args or ()
        return first is value and all(constant_of(other) is not None for other in others)
    is_nullif = isinstance(user, ast.A_Expr) and user.kind == A_Expr_Kind.AEXPR_NULLIF
    return is_nullif and user.lexpr is value


def _uses_of_result(call: ast.Node, parents: list[Any]) -> Iterator[Placed]:
    """Yield the expressions that stand for the result of a call, given the nodes above it."""
    item = parents[-1]
    if not isinstance(item, ast.RangeFunction):
        yield call, tuple(parents)
    elif item.alias and not item.is_rowsfrom:
        alias = item.alias.aliasname
        column = item.alias.colnames[0].sval if item.alias.colnames else "value"
        for node, around in walk(parents[0]):
            name = column_name(node)
            if name and (qualifier_of(node), name) in ((alias, column), (None, alias)):
                yield node, around


def _as_lax(path: Path) -> Path:
    keys = tuple(step for step in path.steps if isinstance(step, str))
    return path._replace(steps=keys, is_lax=True, is_null_test=False)


def _is_json(type_name: Any) -> bool:  # noqa: ANN401
    return type_name.names[-1].sval in ("json", "jsonb")


def _steps_taken(value: Any, user: Any) -> tuple[Step, ...]:  # noqa: ANN401
    """Return the steps that an expression takes into a value, as far as they are constant."""
    taken: list[Step | None] = []
    if isinstance(user, ast.A_Expr) and user.lexpr is value:
        if operator_of(user) in ("->", "->>"):
            taken = [constant_of(user.rexpr)]
        elif operator_of(user) in ("#>", "#>>"):
            taken = [_as_step(text) for text in array_elements(user.rexpr) or ()]
    elif isinstance(user, ast.A_Indirection) and user.arg is value:
        subscripts = [getattr(each, "uidx", None) for each in user.indirection or ()]
        taken = [_as_step(constant_of(subscript)) for subscript in subscripts]
    elif function_name(user).startswith("jsonb_extract_path") and user.args[0] is value:
        arguments = () if user.func_variadic else user.args[1:]
        taken = [_as_step(constant_of(argument)) for argument in arguments]
    steps = tuple(step for step in taken if step is not None)
    return steps if len(steps) == len(taken) else ()


def _as_step(value: Step | None) -> Step | None:
    return int(value) if isinstance(value, str) and _INDEX.fullmatch(value) else value


def _searched_paths(steps: tuple[Step, ...], value: Any, user: Any) -> Iterator[Path]:  # noqa: ANN401
    """Yield the paths that a search in a value names, such as @> or a JSON path."""
    if isinstance(user, ast.A_Expr) and user.lexpr is value:
        operator, operand = operator_of(user), user.rexpr
    elif function_name(user).startswith("jsonb_path_") and user.args[1:] and user.args[0] is value:
        operator, operand = "@?", user.args[1]
    elif isinstance(user, ast.JsonFuncExpr):  # such as json_value
        operator, operand = "@?", user.pathspec
    else:
        return
    text = constant_of(operand)
    if operator in ("?", "?|", "?&"):
        if steps:
            yield Path(steps)  # in a list, they compare the elements
        keys = [text] if operator == "?" else array_elements(operand) or []
        for key in filter(None, keys):
            yield Path((*steps, key), is_compared=False, is_optional=True)
    elif operator == "@>" and isinstance(text, str):
        yield from contained_paths(steps, text)
    elif operator in ("@?", "@@") and isinstance(text, str):
        yield from _json_paths(steps, text)


def contained_paths(steps: tuple[Step, ...], text: str) -> list[Path]:
    """Return the paths that the JSON constant `text` compares, as the right operand of @>."""
    try:
        contained = msgspec.json.decode(text)
    except (msgspec.DecodeError, RecursionError):
        return []
    return [Path(leaf) for leaf in _leaves(steps, contained) if 0 < len(leaf) <= _MOST_STEPS]


def _leaves(steps: tuple[Step, ...], value: object) -> Iterator[tuple[Step, ...]]:
    """Yield the path of each value in a JSON constant. A list of scalars is one value."""
    members: list[tuple[Step, object]] = []
    if isinstance(value, dict):
        members = [(key, member) for key, member in value.items() if "\0" not in key]
    elif isinstance(value, list):
        members = [(0, member) for member in value if isinstance(member, dict)]
    if not members or len(steps) > _MOST_STEPS:
        yield steps
        return
    for step, member in members:
        yield from _leaves((*steps, step), member)


def _json_paths(steps: tuple[Step, ...], text: str) -> Iterator[Path]:
    """Yield the paths that start at $, and those at @ in a filter that directly follows one."""
    is_lax = not text.lstrip().startswith("strict")
    starts = [match for match in _STRING_OR_START.finditer(text) if match[1]]
    found = [_accessed(match[2]) for match in starts if match[1] == "$"]
    has_one_filter = len(found) == 1 and text.count("?") == 1
    if has_one_filter and text[starts[0].end() :].lstrip().startswith("?"):
        tested = [found[0] + _accessed(match[2]) for match in starts if match[1] == "@"]
        found = tested or found
    for further in found:
        whole = steps + further
        if is_lax:
            whole = tuple(step for step in whole if isinstance(step, str))
        yield Path(whole, is_lax=is_lax)


def _accessed(accessors: str) -> tuple[Step, ...]:
    return tuple(plain or quoted or 0 for plain, quoted in re.findall(_ACCESSOR, accessors))


def _has_alternative(value: Any, user: Any) -> bool:  # noqa: ANN401
    """Return whether coalesce has another expression for the objects that lack an attribute."""
    if not isinstance(user, ast.CoalesceExpr):
        return False
    kind = ast.ColumnRef if isinstance(value, ast.ColumnRef) else ast.A_Expr
    return sum(isinstance(argument, kind) for argument in user.args or ()) > 1


def _only_tests_null(parents: list[Any]) -> bool:
    """Return whether a value is tested for null, and no condition beside it for an empty list."""
    if not isinstance(parents[-1], ast.NullTest):
        return False
    beside = walk(parents[-2]) if isinstance(parents[-2], ast.BoolExpr) else ()
    return not any(
        constant_of(node) == "[]" or function_name(node) == "jsonb_array_length"
        for node, _ in beside
    )


def _merges_rows(parents: list[Any]) -> bool:
    """Return whether an enclosing query has GROUP BY, DISTINCT, or a set operation without ALL."""
    return any(
        query.groupClause or query.distinctClause or (query.larg and not query.all)
        for query in parents
        if isinstance(query, ast.SelectStmt)
    )


def is_only_shown(value: Any, parents: list[Any]) -> bool:  # noqa: ANN401
    """Return whether a value goes unchanged into the statement's result, or only arranges it."""
    above = list(parents)
    while isinstance(above[-1], ast.CoalesceExpr | ast.ResTarget | ast.SortBy):
        value = above.pop()
    # The arms of a UNION are the only queries directly inside a query.
    if not all(isinstance(parent, ast.SelectStmt) for parent in above):
        return False
    query = above[-1]
    is_cut = query.limitCount or query.limitOffset  # the order then decides which rows appear
    clauses = (query.targetList, query.groupClause, None if is_cut else query.sortClause)
    return any(value is member for clause in clauses for member in clause or ())
