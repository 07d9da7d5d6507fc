"""Walk the parse tree of a query, and read its names and constants."""

import re
from collections.abc import Iterator
from typing import Any, Final, TypeAlias

from pglast import ast

# A node with the nodes above it, the outermost first.
Placed: TypeAlias = tuple[Any, tuple[Any, ...]]

TYPED_PREFIX: Final = "types."
_PLAIN_ARRAY: Final = re.compile(r"\s*\{([^{}\\]*)\}\s*")
_ELEMENT: Final = re.compile(r'"([^"]*)"|([^,"\s](?:[^,"]*[^,"\s])?)')


def walk(statement: ast.Node | tuple[Any, ...]) -> Iterator[Placed]:
    """Yield each node with the nodes above it."""
    stack: list[Placed] = [(statement, ())]
    while stack:
        node, parents = stack.pop()
        if isinstance(node, tuple):
            stack += [(member, parents) for member in node]
        elif isinstance(node, ast.Node):
            yield node, parents
            stack += [(getattr(node, slot), (*parents, node)) for slot in node]


def function_name(call: Any) -> str:  # noqa: ANN401
    """Return the name of a called function without its schema, or "" for any other node."""
    return str(call.funcname[-1].sval) if isinstance(call, ast.FuncCall) and call.funcname else ""


def source_name(relation: ast.RangeVar) -> str:
    """Return the name of a view or a table. Only a typed view keeps its schema."""
    prefix = TYPED_PREFIX if relation.schemaname == "types" else ""
    return f"{prefix}{relation.relname}"


def operator_of(expression: Any) -> str:  # noqa: ANN401
    """Return the operator of an A_Expr. IN has "=", and NOT IN has "<>"."""
    return str(expression.name[-1].sval)


def own_tables(parents: tuple[Any, ...]) -> Iterator[str | None]:
    """Yield the names that WITH clauses have defined at a place."""
    for query in parents:
        if isinstance(query, ast.SelectStmt) and query.withClause:
            for table in query.withClause.ctes or ():
                if any(table is parent for parent in parents):
                    break
                yield table.ctename


def first_arm(query: Any) -> Any:  # noqa: ANN401
    """Return the query that names the columns of a union, or any other query itself."""
    while query.larg:
        query = query.larg
    return query


def constant_of(node: Any) -> str | int | None:  # noqa: ANN401
    """Return the value of a string or an integer, even with a cast. None for anything else."""
    match _without_casts(node):
        case ast.A_Const(val=ast.String(sval=str(text))):
            return text
        case ast.A_Const(val=ast.Integer(ival=number)):
            return number or 0
    return None


def array_elements(node: Any) -> list[str] | None:  # noqa: ANN401
    """Return the elements of array['a', 'b'] or '{a,b}', or None if they are not all constant."""
    array = _without_casts(node)
    if isinstance(array, ast.A_ArrayExpr):
        values = [constant_of(element) for element in array.elements or ()]
        return None if None in values else [str(value) for value in values]
    text = constant_of(array)
    if isinstance(text, str) and (literal := _PLAIN_ARRAY.fullmatch(text)):
        return [quoted or plain for quoted, plain in _ELEMENT.findall(literal[1])]
    return None


def _without_casts(node: Any) -> Any:  # noqa: ANN401
    while isinstance(node, ast.TypeCast):
        node = node.arg
    return node
