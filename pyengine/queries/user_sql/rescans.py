"""Keep PostgreSQL from reading a whole view again for each row of a join."""

from collections.abc import Iterator
from typing import Any

from pyengine import db


async def avoid_rescans(conn: db.Connection, query: str) -> None:
    """Turn nested loops off for the transaction, if they would make a query quadratic."""
    cursor = await conn.execute(f"explain (format json) {query}".encode(), prepare=True)
    [([explained],)] = await cursor.fetchall()
    if _rescans_view(explained["Plan"]):
        await conn.execute("set local enable_nestloop = off")


def _rescans_view(plan: dict[str, Any]) -> bool:
    """Return whether a join reads a whole view of schema kl again for each row of its other side.

    PostgreSQL cannot join by index through a security barrier. It still picks a nested loop if it
    expects a single row, as it does after any two conditions on `attributes`.
    """
    stack = [(plan, False)]
    while stack:
        node, is_repeated = stack.pop()
        if is_repeated and node.get("Function Name") == "readable_places":  # a view's access check
            return True
        if _locates_one_state(node):
            continue
        is_loop = node["Node Type"] == "Nested Loop" and "Join Filter" in node
        stack += [
            (child, is_repeated or (is_loop and child["Parent Relationship"] == "Inner"))
            for child in node.get("Plans", ())
        ]
    return False


def _locates_one_state(node: dict[str, Any]) -> bool:
    """Return whether a node is inventory_history's subquery `agreed`, limited to one state.

    It has a row for each provider configuration, so a loop over it is cheap. Without nested loops,
    the query would read the objects of all states.
    """
    if not node.get("Alias", "").startswith("agreed"):
        return False
    scans = [each for each in _all_nodes(node) if each.get("Relation Name") == "states"]
    return bool(scans) and all("(name = '" in scan.get("Index Cond", "") for scan in scans)


def _all_nodes(plan: dict[str, Any]) -> Iterator[dict[str, Any]]:
    yield plan
    for child in plan.get("Plans", ()):
        yield from _all_nodes(child)
