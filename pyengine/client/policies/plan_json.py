"""Parse the output of `terraform show -json PLAN`, as the first step of a policy check.

The structs follow Terraform's JSON format, with only the fields that a check needs. Attribute
values stay undecoded (`Raw`), because most are passed on or dropped unread.

Users easily give `kl check` a similar file, such as a binary plan, a state, or the log of `plan
-json`. `parse_plan` recognizes those, and names the command that writes the right file.
"""

import re
from collections.abc import Iterator
from decimal import Decimal
from typing import Any, Final, Literal

import msgspec
from msgspec import Raw, Struct, field

from pyengine.errors import KilolockError
from pyengine.text import textfile

Json = Any
# The attribute names, map keys and list indexes that lead to a part of a value.
Path = tuple[str | int, ...]

decode_values: Final = msgspec.json.Decoder(float_hook=Decimal).decode

_COMMAND: Final = "terraform plan -out=tfplan && terraform show -json tfplan > plan.json"
_NULL: Final = Raw(b"null")
_ZIP_SIGNATURE: Final = b"PK\x03\x04"
_LOG_LINE: Final = re.compile(r'\s*\{\s*"@(level|message)"')


class Change(Struct):
    """The change of an object or an output."""

    actions: tuple[str, ...]
    before: Raw = _NULL
    after: Raw = _NULL
    # None unless the plan imports the object.
    importing: Json = None
    # These three have the shape of the value, with `true` at each unknown or sensitive part.
    after_unknown: Json = None
    before_sensitive: Json = None
    after_sensitive: Json = None


class ResourceChange(Struct):
    """An element of resource_changes or resource_drift."""

    address: str
    mode: Literal["managed", "data", "ephemeral"]
    type: str
    name: str
    change: Change
    previous_address: str | None = None
    module_address: str | None = None
    index: int | str | None = None
    deposed: str | None = None
    action_reason: str | None = None


class PriorResource(Struct):
    """An object of the refreshed state."""

    address: str = ""
    mode: str = ""
    type: str = ""
    values: Raw = _NULL
    sensitive_values: Json = None
    deposed_key: str = ""


class PriorModule(Struct):
    """A module instance of the refreshed state."""

    resources: list[PriorResource] = []
    child_modules: list["PriorModule"] = []


class _PriorValues(Struct):
    root_module: PriorModule = field(default_factory=PriorModule)


class _PriorState(Struct):
    values: _PriorValues = field(default_factory=_PriorValues)


class ResourceBlock(Struct):
    """A resource in the configuration."""

    address: str = ""
    provider_config_key: str = ""
    # The arguments and inner blocks by name, without `dynamic` blocks.
    expressions: dict[str, Raw] | None = None


class ConfiguredModule(Struct):
    """The blocks of a module."""

    resources: list[ResourceBlock] = []
    module_calls: dict[str, "_ModuleCall"] = {}


class _ModuleCall(Struct):
    module: ConfiguredModule = field(default_factory=ConfiguredModule)


class ProviderConfig(Struct):
    """A provider configuration. Without a block, it has no expressions."""

    full_name: str = ""
    alias: str = ""
    module_address: str = ""
    expressions: Json = None


class _Configuration(Struct):
    provider_config: dict[str, ProviderConfig] = {}
    root_module: ConfiguredModule = field(default_factory=ConfiguredModule)


class PlanJson(Struct):
    """The parts of a plan that a check needs."""

    format_version: str
    terraform_version: str = ""
    errored: bool = False
    # Each root variable, as {"value": ...}.
    variables: dict[str, dict[str, Json]] = {}
    resource_changes: list[ResourceChange] = []
    resource_drift: list[ResourceChange] = []
    deferred_changes: list[Raw] = []
    output_changes: dict[str, Change] = {}
    prior_state: _PriorState = field(default_factory=_PriorState)
    configuration: _Configuration = field(default_factory=_Configuration)

    def prior_resources(self) -> Iterator[PriorResource]:
        """Yield the objects of the refreshed state, in all modules."""
        modules = [self.prior_state.values.root_module]
        for module in modules:
            modules += module.child_modules
            yield from module.resources


def parse_plan(data: bytes, name: str) -> PlanJson:
    """Return the plan in the file `name`. Raises `invalid_request`, which quotes no value."""
    if data.startswith(_ZIP_SIGNATURE):
        advice = f"terraform show -json {name} > plan.json (kl show -json, if kl saved it)"
        raise _refused(name, "is a binary plan", advice)
    text = textfile.decode(data, name, code="invalid_request")
    if not text.strip():
        raise _refused(name, "is empty")
    if _LOG_LINE.match(text):
        raise _refused(name, "has the log lines of plan -json, which lack the planned values")

    try:
        fields = msgspec.json.decode(text, type=dict[str, Raw])
        if "planned_values" not in fields and "resource_changes" not in fields:
            raise _refused(name, _describe_non_plan(fields))
        plan = msgspec.json.Decoder(PlanJson, float_hook=Decimal).decode(text)
    except (msgspec.DecodeError, RecursionError) as exc:
        raise _refused(name, f"is not one plan in JSON ({exc})") from None

    if plan.format_version.partition(".")[0] not in ("0", "1"):
        raise KilolockError("invalid_request", f"{name} has an unknown format_version; upgrade kl")
    if plan.errored:
        raise _refused(name, "is a plan that failed, so it lacks changes")
    return plan


def true_paths(tree: Json, path: Path = ()) -> Iterator[Path]:
    """Yield the path to each `true` in a tree such as `after_unknown` or `after_sensitive`."""
    if tree is True:
        yield path
    elif isinstance(tree, dict | list):
        children = tree.items() if isinstance(tree, dict) else enumerate(tree)
        for step, child in children:
            if child:  # most are false or empty
                yield from true_paths(child, (*path, step))


def _describe_non_plan(fields: dict[str, Raw]) -> str:
    if "encrypted_data" in fields:
        return "is an encrypted plan or state"
    if "lineage" in fields or "serial" in fields:
        return "is a state file, not a plan"
    if "values" in fields or fields.keys() == {"format_version"}:
        return "shows a state, because show -json was given no plan file"
    return "is not a plan"


def _refused(name: str, problem: str, command: str = _COMMAND) -> KilolockError:
    return KilolockError("invalid_request", f"{name} {problem}; run: {command}")
