"""Tell from a policy's parse tree how much of an object it reads.

kl.unchecked_values finds the names of attributes in the policy's literals. But a policy also reads
what it does not name, as in `properties ->> 'ingress' like '%/0%'`. So this module follows each
document through the expressions that are known to take it apart or to pass it on. Any other
expression reads all that is left of the document.
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any, Final, TypeAlias

from msgspec import Struct
from pglast import ast
from pglast.enums import A_Expr_Kind

from pyengine.policies.statements import PLANNED_VIEWS
from pyengine.queries.user_sql.names import find_scans
from pyengine.queries.user_sql.parsing import parse
from pyengine.queries.user_sql.tree import (
    Placed,
    array_elements,
    constant_of,
    function_name,
    operator_of,
    walk,
)

# The keys that lead from a document to a value, without list indexes. None is a computed key.
_Keys: TypeAlias = tuple[str | None, ...]

_DOCUMENTS: Final = ("attributes", "properties", "previous_attributes")
# The other columns of planned_resources whose values can be masked or unknown.
_DERIVED: Final = ("account", "region", "tags")
# These read only the fields that their second operand names, or only the value's shape.
_SEARCH_OPERATORS: Final = ("?", "?|", "?&", "@>", "@?", "@@")
_SEARCH_FUNCTIONS: Final = (
    "jsonb_path_exists",
    "jsonb_path_match",
    "jsonb_array_length",
    "jsonb_typeof",
)
_JSON_PATH_START: Final = re.compile(r'[^$]*\$((?:\."?[\w-]+"?|\[[^]]*\])*)')


class Reading(Struct):
    """The argument p_reading of kl.unchecked_values. The defaults assume the worst."""

    # The resource types whose values the policy reads. None means any.
    types: list[str] | None = None
    reads_all: bool = True
    # The attributes that it reads with all of their nested fields.
    whole_attributes: list[str] = []
    # The attributes of which it only tests whether they are set.
    tested_attributes: list[str] = []


def find_reading(statement: str) -> Reading:
    """Return what a valid policy reads."""
    statements = parse(statement)
    if not statements:
        return Reading()
    nodes = list(walk(statements[0].stmt))
    documents = [(node, parents) for node, parents in nodes if _column_name(node) in _DOCUMENTS]
    follower = _Follower(nodes)
    whole = {keys for node, parents in documents for keys in follower.follow(node, parents, ())}
    return Reading(
        types=_find_types(nodes),
        reads_all=bool(_find_rows(nodes)) or () in whole,
        whole_attributes=[keys[0] for keys in whole if len(keys) == 1 and keys[0]],
        tested_attributes=_find_tested(nodes, documents),
    )


def _find_types(nodes: Sequence[Placed]) -> list[str] | None:
    """Return the types that the conditions allow wherever values are read, or None for any."""
    queries = [(node, parents) for node, parents in nodes if _reads_values(node)]
    scans = find_scans(nodes if _find_rows(nodes) else queries)
    if not scans or any(scan.types is None for scan in scans if scan.source in PLANNED_VIEWS):
        return None
    return sorted({name for scan in scans for name in scan.types or ()}) or None


def _reads_values(query: Any) -> bool:  # noqa: ANN401
    return isinstance(query, ast.SelectStmt) and any(
        _is_star(node) or _column_name(node) in (*_DOCUMENTS, *_DERIVED) for node, _ in walk(query)
    )


class _Follower:
    """Follows values through the expressions and aliases of one statement."""

    def __init__(self, nodes: Sequence[Placed]) -> None:
        self._nodes = nodes
        # Names are not resolved, so an alias may seem to lead back to itself.
        self._followed: set[tuple[str, _Keys]] = {(name, ()) for name in _DOCUMENTS}

    def follow(self, value: Any, parents: tuple[Any, ...], keys: _Keys) -> Iterator[_Keys]:  # noqa: ANN401
        """Yield the keys of the parts of a value that the statement reads as a whole."""
        user = parents[-1]
        if len(keys) > 1 or _only_searches(value, user):  # the literals name any deeper field
            return
        if isinstance(user, ast.ResTarget) and len(parents) == 2:  # a column of the result
            if user.name == "message":
                yield keys
        elif names := _find_aliases(value, parents):
            for name in names:
                yield from self._follow_alias(name, keys)
        elif (taken := _keys_taken(value, user)) is not None:
            yield from self.follow(user, parents[:-1], keys + taken)
        else:
            yield keys

    def _follow_alias(self, name: str, keys: _Keys) -> Iterator[_Keys]:
        if (name, keys) in self._followed:
            return
        self._followed.add((name, keys))
        for node, parents in self._nodes:
            if _column_name(node) == name:
                yield from self.follow(node, parents, keys)


def _only_searches(value: Any, user: Any) -> bool:  # noqa: ANN401
    if isinstance(user, ast.A_Expr) and user.lexpr is value:
        return operator_of(user) in _SEARCH_OPERATORS or constant_of(user.rexpr) == "[]"
    return isinstance(user, ast.NullTest) or function_name(user) in _SEARCH_FUNCTIONS


def _find_aliases(value: Any, parents: tuple[Any, ...]) -> list[str]:  # noqa: ANN401
    """Return the names under which a subquery, or a function in FROM, passes a value on."""
    user = parents[-1]
    if isinstance(user, ast.RangeFunction) and user.alias:
        columns = user.alias.colnames
        return [columns[0].sval] if columns else [str(user.alias.aliasname), "value"]
    if not isinstance(user, ast.ResTarget):
        return []
    query, owner = parents[-2], parents[-3]
    if isinstance(owner, ast.CommonTableExpr):
        columns = owner.aliascolnames
    elif isinstance(owner, ast.RangeSubselect):
        columns = owner.alias.colnames if owner.alias else None
    else:
        return []
    if columns and any(_is_star(target.val) for target in query.targetList):
        return []
    position = next(no for no, target in enumerate(query.targetList) if target is user)
    name = columns[position].sval if columns and position < len(columns) else user.name
    return list(filter(None, [name or _column_name(value)]))


def _keys_taken(value: Any, user: Any) -> _Keys | None:  # noqa: ANN401
    """Return the keys by which an expression descends into a value, or None if it reads it."""
    function = function_name(user)
    match user:
        case ast.CoalesceExpr() | ast.A_Expr(kind=A_Expr_Kind.AEXPR_NULLIF):
            return ()
        case ast.TypeCast(
            typeName=ast.TypeName(names=[*_, ast.String(sval="json" | "jsonb")]),
        ):
            return ()
        case ast.A_Expr() if user.lexpr is value and operator_of(user) in ("->", "->>"):
            return _without_indexes([constant_of(user.rexpr)])
        case ast.A_Expr() if user.lexpr is value and operator_of(user) in ("#>", "#>>"):
            return _without_indexes(array_elements(user.rexpr) or [None])
        case ast.A_Indirection() if user.arg is value:
            subscripts = [getattr(each, "uidx", None) for each in user.indirection or ()]
            return _without_indexes(list(map(constant_of, subscripts)))
        case ast.FuncCall() if function.startswith("jsonb_array_elements"):
            return ()
        case ast.FuncCall(args=(_, *steps)) if function.startswith("jsonb_extract_path"):
            return _without_indexes(list(map(constant_of, steps)))
        case ast.FuncCall(args=(_, path, *_)) if function.startswith("jsonb_path_query"):
            start = _JSON_PATH_START.match(str(constant_of(path)))
            return tuple(re.findall(r'\."?([\w-]+)', start[1])) if start else None
    return None


def _without_indexes(steps: Sequence[str | int | None]) -> _Keys:
    return tuple(step for step in steps if not isinstance(step, int) and not str(step).isdigit())


def _column_name(node: Any) -> str | None:  # noqa: ANN401
    match node:
        case ast.ColumnRef(fields=(*_, ast.String(sval=name))):
            return name
    return None


def _is_star(node: Any) -> bool:  # noqa: ANN401
    return isinstance(node, ast.ColumnRef) and isinstance((node.fields or ())[-1], ast.A_Star)


def _find_rows(nodes: Sequence[Placed]) -> list[ast.ColumnRef]:
    """Return the references to whole rows, as in `to_jsonb(object)`."""
    aliases = {
        node.alias.aliasname if node.alias else getattr(node, "relname", None)
        for node, _ in nodes
        if isinstance(node, ast.RangeVar | ast.RangeSubselect)
    }
    return [
        node
        for node, parents in nodes
        if isinstance(node, ast.ColumnRef)
        and not isinstance(parents[-1], ast.ResTarget | ast.NullTest)
        and (_is_star(node) or (len(node.fields or ()) == 1 and _column_name(node) in aliases))
    ]


def _find_tested(nodes: Sequence[Placed], documents: Sequence[Placed]) -> list[str]:
    """Return the attributes that occur only as in `properties ->> 'password' is null`."""
    tests: Counter[str] = Counter()
    for document, (*_, outer, user) in documents:
        if isinstance(user, ast.A_Expr) and user.lexpr is document:
            operator = operator_of(user)
            if operator == "?" or (operator in ("->", "->>") and isinstance(outer, ast.NullTest)):
                tests[str(constant_of(user.rexpr))] += 1
    # A message may repeat the name, but it reads nothing.
    literals = [
        str(constant_of(node))
        for node, parents in nodes
        if isinstance(node, ast.A_Const) and getattr(parents[-1], "name", None) != "message"
    ]
    mentions = Counter(re.findall(r"[\w-]+", " ".join(literals)))
    return [name for name, count in tests.items() if count == mentions[name]]
