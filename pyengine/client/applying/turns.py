"""Let applies that may rewrite one object take turns. The rule is in sql/functions/locks/turns.sql.

The turns are a part of Terraform's lock, so Terraform does the waiting. kl asks the server which
arguments matter, sends their values, gives Terraform the time to wait, and says for whom it waits.
"""

import shlex
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any, Final, NamedTuple

import msgspec
from msgspec import Struct

from pyengine.client.applying.required_arguments import Arguments, read_arguments
from pyengine.client.applying.saved_plan import Manifest
from pyengine.client.applying.turn_facts import TurnFacts, UnknownAttribute, find_provisioned
from pyengine.client.configuration.syntax.addresses import show
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.terraform import flags as terraform_flags
from pyengine.client.terraform.plan import Json, Plan, PlannedChange
from pyengine.text.wording import listed

_DEFAULT_TIMEOUT: Final = "-lock-timeout=1h"
# No identifier is longer than the longest ARN.
_MAX_LENGTH: Final = 2048
_MAX_TYPES: Final = 10
_IF_INDEPENDENT: Final = (
    " If these types change no other object, list them in independent_types in .kl.toml."
)


@dataclass(frozen=True)
class Turns:
    """The turns that were requested for the apply of a plan."""

    # The plan's temporary slice.
    slice: str
    # Only a turn can block the apply. An ordinary conflict must fail without -lock-timeout.
    may_wait: bool

    def add_timeout(self, flags: Sequence[str]) -> Sequence[str]:
        """Return the flags with which Terraform waits for the turns. The user's limit wins."""
        if self.may_wait and not terraform_flags.values(flags, "-lock-timeout"):
            return [*flags, _DEFAULT_TIMEOUT]
        return flags


class _Kind(NamedTuple):
    """A resource type of one provider."""

    provider: str
    type: str


class _Wanted(Struct, frozen=True):
    """A row of kl.turn_arguments."""

    provider: str
    type: str
    identifiers: list[str]
    names: list[str]
    if_required: list[str]


class _Value(Struct, frozen=True, omit_defaults=True):
    """A row of p_names or p_updates in kl.request_turns."""

    provider: str
    type: str
    argument: str
    value: str | None = None
    origins: tuple[UnknownAttribute, ...] | None = None


def request_turns(root: RootModule, manifest: Manifest, plan: Plan) -> Turns | None:
    """Tell the server what a plan may rewrite. Return None for the fallback lane."""
    facts = manifest.turn_facts
    if facts is None:
        return None
    changes: dict[_Kind, list[PlannedChange]] = defaultdict(list)
    for change in filter(_reaches_service, plan.managed):
        changes[_Kind(change.provider, change.node.type)].append(change)

    types = [
        _describe_type(root, kind.type) | {"provider": kind.provider, "arguments": _names_in(each)}
        for kind, each in changes.items()
    ]
    rows = root.state.call_server("turn_arguments", types=types) if types else []
    wanted = msgspec.convert(rows, list[_Wanted])
    entries = {(row.provider, row.type) for row in wanted if row.names or row.if_required}
    schemas = read_arguments(root, entries)
    names: set[_Value] = set()
    updates: set[_Value] = set()
    for row in wanted:
        kind = _Kind(row.provider, row.type)
        names.update(_find_names(row, changes[kind], schemas.get(kind), facts))
        updates.update(_find_updates(row, changes[kind]))

    types += [_describe_type(root, name) | {"is_provisioned": True} for name in facts.provisioned]
    may_wait = root.state.call(
        "request_turns",
        slice=manifest.slice,
        types=types,
        names=msgspec.to_builtins(names),
        updates=msgspec.to_builtins(updates),
    )
    return Turns(manifest.slice, may_wait)


def list_provisioned(root: RootModule, manifest: Manifest, plan: Plan) -> list[str]:
    """Return the types whose provisioners or actions may change any object during an apply."""
    facts = manifest.turn_facts
    types = facts.provisioned if facts else sorted(set(find_provisioned(root, plan)))
    return [name for name in types if not _describe_type(root, name)["is_independent"]]


def describe_wait(state_name: str, holder: Mapping[str, Any]) -> str:
    """Say for whom and why an apply is waiting, from a row of kl.turn_holders."""
    run = f" (run {holder['apply_id']})" if holder["apply_id"] else ""
    text = f"waiting for {holder['actor']}{run}, because {_explain(holder)}"
    if not holder["seems_dead"]:
        return text
    command = shlex.join(["kl", "unlock", state_name, holder["lock_id"]])
    return f"{text} That run shows no progress. If it was killed, run: {command}"


def _explain(holder: Mapping[str, Any]) -> str:
    family = holder["family"]
    types = f" They change {listed(holder['types'], _MAX_TYPES)}." if holder["types"] else ""
    if family == "*":
        return "that apply, of an earlier kl or of plain Terraform, has not said what it changes."
    if family == "provisioners":
        return f"both applies run provisioners.{types}{_IF_INDEPENDENT}"
    if family.startswith("provider "):
        return f"both applies may rewrite the same object of the {family}.{types}{_IF_INDEPENDENT}"
    return f"both applies may rewrite the same {family}.{types}"


def _reaches_service(change: PlannedChange) -> bool:
    """Return False if an object is only moved, imported or forgotten."""
    return change.actions not in (("no-op",), ("forget",))


def _describe_type(root: RootModule, name: str) -> dict[str, Any]:
    settings = root.settings
    return {
        "type": name,
        "is_independent": any(fnmatchcase(name, each) for each in settings.independent_types),
        "is_added": any(fnmatchcase(name, each) for each in settings.take_turns),
    }


def _names_in(changes: Sequence[PlannedChange]) -> list[str]:
    """Return the arguments of one type. `show -json` leaves the unknown ones out of `after`."""
    names: set[str] = set()
    for change in changes:
        names.update(_arguments(change.before), _arguments(change.after), change.unknown_paths)
    return sorted(names)


def _arguments(values: Json) -> dict[str, Json]:
    """Return an object's attributes and the fields of its metadata, as entries.sql names them."""
    if not isinstance(values, dict):
        return {}
    match values.get("metadata"):
        case [dict() as fields]:
            return values | {f"metadata.0.{name}": value for name, value in fields.items()}
    return values


def _find_names(
    row: _Wanted, changes: Sequence[PlannedChange], schema: Arguments | None, facts: TurnFacts
) -> Iterator[_Value]:
    """Yield what the objects of one type name. Without a schema, each string may be required."""
    required = set(schema.required if schema else ()).intersection(row.if_required + row.names)
    wanted = {*row.names, *(required if schema else row.if_required)}
    ignored = schema.ignored if schema else frozenset()
    for change in changes if wanted else ():
        if change.actions != ("create",):
            before = _arguments(change.before)
            for argument in wanted:
                yield _known(row, argument, None if argument in ignored else before.get(argument))
        if change.actions == ("delete",):
            continue

        after, origins = _arguments(change.after), facts.origins.get(show(change.node), {})
        for argument in wanted:
            attribute = argument.partition(".")[0]
            is_set = attribute in origins or argument in required
            if argument in ignored:
                yield _known(row, argument, None)
            elif is_set and not change.unknown_paths.isdisjoint([argument, attribute]):
                found = tuple(origins.get(attribute, ()))
                yield _Value(row.provider, row.type, argument, origins=found)
            else:
                yield _known(row, argument, after.get(argument))


def _find_updates(row: _Wanted, changes: Sequence[PlannedChange]) -> Iterator[_Value]:
    """Yield the identifiers of the updated objects of one type. An update may rename its object."""
    for change in changes:
        if change.actions == ("update",):
            for values in map(_arguments, (change.before, change.after)):
                for argument in values.keys() & row.identifiers:
                    yield _known(row, argument, values[argument])


def _known(row: _Wanted, argument: str, value: Json) -> _Value:
    is_name = isinstance(value, str) and len(value) <= _MAX_LENGTH
    return _Value(row.provider, row.type, argument, value if is_name else None)
