"""One resource: its attributes, history, dependencies, dependents and users."""

import difflib
from typing import Any, Final

from pyengine.errors import KilolockError
from server.web.hidden_values import label_hidden
from server.web.locks import watch
from server.web.reader import Reader
from server.web.routing import Arguments, Page
from server.web.text import natural_key, split_address

_TIMELINE: Final = """
    select t.*
    from kl.resource_timeline(%(state)s, %(address)s) as t
    order by t.created_at, t.create_version_no
"""
# `changes` and `path` have the form that label_hidden takes.
_VALUES: Final = """
    select
        leaf.*, %(path)s::text as path,
        jsonb_build_array(jsonb_build_object('path', leaf.attribute, 'new', leaf.value)) as changes
    from kl.value_authors(%(state)s, %(address)s, %(version)s) with ordinality as leaf
    where leaf.address = %(address)s and leaf.deposed_key is not distinct from %(deposed_key)s
    order by leaf.created_at desc nulls last, leaf.version_no desc, leaf.ordinality
"""
_LAST_READABLE: Final = """
    select 'v' || max(version.version_no) as version
    from kl.state_versions as version
    where version.state_id = %(state_id)s and not version.pruned and not version.encrypted
        and version.version_no >= %(first)s and version.version_no < %(end)s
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
_PRUNED: Final = """
    select version.version_no
    from kl.state_versions as version
    where version.state_id = (select kl.state_id(%(state)s)) and version.pruned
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


async def show_resource(reader: Reader, arguments: Arguments) -> Page:
    """Show a resource, or list the instances below an address."""
    state = await reader.state(arguments.get("state"))
    watched = await watch(reader, state)
    given = {"state": state.name, "address": arguments.get("address", "")}
    try:
        async with reader.attempt():
            timeline = await reader.rows(_TIMELINE, **given)
    except KilolockError as exc:
        if exc.code != "address_not_found":
            raise
        return await _show_unknown_address(reader, state, given["address"])
    deposed_key = arguments.get("deposed")
    lives = [life for life in timeline if (life.later_address or life.address) == given["address"]]
    if not lives:  # a module, or a resource with several instances
        is_current = any(life.delete_version_no is None for life in timeline)
        addresses = {life.later_address or life.address for life in timeline}
        return _list_instances(state, given["address"], addresses, has_graph=is_current)
    lives = [life for life in lives if life.deposed_key == deposed_key] or lives

    past = None
    if "at" in arguments:
        past = await reader.row(_VERSION, state_id=state.state_id, at=arguments["at"], **given)
        lives = _until(past.version_no, lives, given["address"])
        if not lives:
            raise KilolockError(
                "address_not_found",
                f"the history has no {given['address']} up to v{past.version_no} of {state.name}",
            )
    await label_hidden(reader, state.state_id, lives)
    last = lives[-1]
    is_hidden = "(hidden: " in repr(last.attributes)
    exists = last.delete_version_no is None and not state.encrypted and not past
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
        "digest": watched["digest"],
        "pruned": await _pruned(reader, {life.earlier_state or state.name for life in lives}),
        "last": last,
        "exists": exists,
        "past": past,
        "lives": lives,
        "values": await _values(reader, state, last),
        "gaps": await reader.rows(_GAPS, state_id=state.state_id) if is_hidden else [],
        "listed": _LISTED,
        "all_dependencies": arguments.get("dependencies") == "all",
    }


def _until(version_no: int, lives: list[Any], address: str) -> list[Any]:
    """Return the history up to the last revision that was at this address by a version."""
    lives = [life for life in lives if life.earlier_state or life.create_version_no <= version_no]
    while lives and (lives[-1].earlier_state or lives[-1].address != address):
        lives.pop()  # that object had not arrived yet
    return lives


async def _pruned(reader: Reader, states: set[str]) -> dict[str, set[int]]:
    """Return the numbers of each state's pruned versions."""
    return {
        state: {row.version_no for row in await reader.rows(_PRUNED, state=state)}
        for state in states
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


async def _values(reader: Reader, state: Any, life: Any) -> list[Any]:  # noqa: ANN401 - rows
    """Return the values of one revision with their authors, most recently stored first."""
    version = "current"
    if life.delete_version_no or state.encrypted:
        end = life.delete_version_no or state.version_no
        readable = await reader.row(
            _LAST_READABLE, state_id=state.state_id, first=life.create_version_no, end=end
        )
        if readable.version is None:
            return []
        version = readable.version
    values = await reader.rows(
        _VALUES,
        state=state.name,
        address=life.address,
        deposed_key=life.deposed_key,
        path=life.path,
        version=version,
    )
    await label_hidden(reader, state.state_id, values)
    return values
