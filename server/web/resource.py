"""One resource: its attributes, history, dependencies, dependents and users."""

import difflib
import re
from typing import Any, Final

from pyengine.errors import KilolockError
from server.web.hidden_values import label_hidden
from server.web.reader import Reader
from server.web.replacements import replacing_runs
from server.web.routing import Arguments, Page
from server.web.text import natural_key, split_address

_TIMELINE: Final = """
    select t.*
    from kl.resource_timeline(%(state)s, %(address)s) as t
    order by t.create_version_no
"""
_DEPENDENCIES: Final = "select * from kl.dependencies_of(%(state)s, %(address)s)"
_DEPENDENTS: Final = "select * from kl.blast_radius(%(state)s, %(address)s)"
_VERSION: Final = """
    select version.version_no, version.created_at
    from kl.state_versions as version
    where version.state_id = %(state_id)s
        and version.version_no = (select kl.version_no(%(state)s, %(at)s))
"""
# Terraform stores dependencies without keys, so a dependency can name no single module instance.
_INSTANCES: Final = """
    select distinct resource.address
    from kl.resources as resource
    where resource.state_id = %(state_id)s and resource.config_address = %(address)s
"""
_HOLDERS: Final = """
    select h.* from kl.holders_of(%(state)s, array[%(address)s]) as h where h.writes
"""
_USERS: Final = """
    select u.relation, u.state_name, u.address, string_agg(u.attribute, ', ') as attributes
    from kl.object_users(%(state)s, array[%(address)s]) as u
    group by u.relation, u.state_name, u.address
    order by u.state_name, u.address
"""
_GAPS: Final = """
    select distinct gap.remedy
    from kl.incomplete_states as gap
    where gap.state_id = %(state_id)s
        and gap.cause in (
            'no schema', 'no schema in history', 'old Terraform', 'old Terraform in history'
        )
"""
# The search reads every object that is not indexed yet, and the page is useful without its result.
_USERS_TIMEOUT_SHARE: Final = 0.2
_LISTED: Final = 7
_PLAIN_KEY: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_-]*")


async def show_resource(reader: Reader, arguments: Arguments) -> Page:
    """Show a resource, or list the instances below an address."""
    state = await reader.state(arguments.get("state"))
    given = {"state": state.name, "address": arguments.get("address", "")}
    try:
        async with reader.attempt():
            timeline = await reader.rows(_TIMELINE, **given)
    except KilolockError as exc:
        if exc.code != "address_not_found":
            raise
        return await _show_unknown_address(reader, state, given["address"])
    deposed_key = arguments.get("deposed")
    lives = [life for life in timeline if life.address == given["address"]]
    if not lives:  # a module, or a resource with several instances
        is_current = any(life.delete_version_no is None for life in timeline)
        addresses = {life.address for life in timeline}
        return _list_instances(state, given["address"], addresses, has_graph=is_current)
    lives = [life for life in lives if life.deposed_key == deposed_key] or lives

    past = None
    if "at" in arguments:
        past = await reader.row(_VERSION, state_id=state.state_id, at=arguments["at"], **given)
        lives = [life for life in lives if life.create_version_no <= past.version_no]
        if not lives:
            raise KilolockError(
                "address_not_found",
                f"the history has no {given['address']} up to v{past.version_no} of {state.name}",
            )
    await label_hidden(reader, state.state_id, lives)
    last = lives[-1]
    is_hidden = "(hidden: " in repr(last.attributes)
    exists = last.delete_version_no is None and not state.encrypted and not past
    replacing = set()
    if len(lives) > 1:
        replacing = await replacing_runs(reader, state.state_id, given["address"])
    related: dict[str, list[Any] | None] = {
        "dependencies": [],
        "dependents": [],
        "holders": [],
        "users": [],
    }
    if exists:
        related = {
            "dependencies": await reader.rows(_DEPENDENCIES, **given),
            "dependents": await reader.rows(_DEPENDENTS, **given),
            "holders": await reader.rows(_HOLDERS, **given),
            "users": await _users(reader, **given),
        }
    return "resource.html", given | related | {
        "state": state,
        "last": last,
        "exists": exists,
        "past": past,
        "replacing": replacing,
        "lives": lives,
        "attributes": _attributes(lives),
        "gaps": await reader.rows(_GAPS, state_id=state.state_id) if is_hidden else [],
        "listed": _LISTED,
        "all_dependencies": arguments.get("dependencies") == "all",
    }


async def _show_unknown_address(reader: Reader, state: Any, address: str) -> Page:  # noqa: ANN401 - a row
    """List the instances of an address that lacks the keys of its modules, or suggest others."""
    if instances := await reader.rows(_INSTANCES, state_id=state.state_id, address=address):
        addresses = {instance.address for instance in instances}
        return _list_instances(state, address, addresses, has_graph=False)
    return "no_resource.html", {
        "status": 404,
        "state": state,
        "address": address,
        "nearest": await _nearest(reader, state.name, address),
    }


def _list_instances(state: Any, address: str, addresses: set[str], *, has_graph: bool) -> Page:  # noqa: ANN401 - a row
    return "instances.html", {
        "state": state,
        "address": address,
        "addresses": sorted(addresses, key=natural_key),
        "has_graph": has_graph and not state.encrypted,
    }


async def _users(reader: Reader, state: str, address: str) -> list[Any] | None:
    """Return the users in other states, or None if the search takes too long."""
    try:
        async with reader.attempt():
            return await reader.rows_everywhere(
                _USERS, _USERS_TIMEOUT_SHARE, complete=False, state=state, address=address
            )
    except KilolockError as exc:
        if exc.code != "query_busy":
            raise
        return None


async def _nearest(reader: Reader, state: str, address: str) -> list[str]:
    """Return the existing addresses that are most similar to a mistyped one."""
    wanted = split_address(address)
    found = await reader.rows(
        "select f.address from kl.search_resources(%(text)s, %(state)s) as f limit 1000",
        text=wanted.type + wanted.name,
        state=state,
    )
    return difflib.get_close_matches(address, [each.address for each in found], n=5, cutoff=0.5)


def _attributes(lives: list[Any]) -> list[tuple[str, Any, Any]]:
    """Return each attribute's path, value and last change, most recently changed first."""
    changed_at: dict[str, int] = {}  # indexes of lives
    changed_within: dict[str, int] = {}
    for number, life in enumerate(lives[1:], 1):
        for change in life.changes or ():
            changed_at[change["path"]] = number
            changed_within |= dict.fromkeys(_parents(change["path"]), number)
    rows = []
    start = "value" if lives[-1].address.startswith("output.") else ""
    for path, value in _flatten(start, lives[-1].attributes):
        last = max(changed_at.get(each, 0) for each in (path, *_parents(path)))
        last = max(last, changed_within.get(path, 0))
        rows.append((path, value, lives[last] if last else None))
    return sorted(
        rows, key=lambda row: (-row[2].create_version_no if row[2] else 0, natural_key(row[0]))
    )


def _flatten(path: str, value: Any) -> list[tuple[str, Any]]:  # noqa: ANN401 - any JSON
    """Return the values inside a value with their paths, written as kl.diff_versions does."""
    inside: list[tuple[str, Any]] = []
    if isinstance(value, dict) and value:
        for key, each in value.items():
            name = f".{key}" if _PLAIN_KEY.fullmatch(key) else f'["{key}"]'
            inside += _flatten((path + name).removeprefix("."), each)
    elif isinstance(value, list) and any(isinstance(each, dict | list) for each in value):
        for number, each in enumerate(value):
            inside += _flatten(f"{path}[{number}]", each)
    else:
        inside.append((path, value))
    return inside


def _parents(path: str) -> list[str]:
    """Return the paths that contain a path."""
    return [path[: step.start()] for step in re.finditer(r"[.\[]", path)]
