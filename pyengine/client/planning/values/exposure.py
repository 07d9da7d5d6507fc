"""Decide which attributes of a plan's objects may be shown, by the secrets that can reach them.

The secrets are the sensitive outputs of upstream states, all outputs of an upstream state that kl
cannot ask about, the sensitive arguments of blocks that only pass values on, and the root variables
that are named like a secret.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache, partial
from typing import Final, NamedTuple

from pyengine.client.configuration.graph.remote_states import is_remote_state
from pyengine.client.configuration.graph.secret_flow import (
    SafeParts,
    SecretFlow,
    is_login,
    secret_variables,
)
from pyengine.client.configuration.syntax.addresses import Node, is_root_output, node_of, show
from pyengine.client.configuration.values.remote_state_urls import reading_blocks
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.records.planned_reads import planned_urls
from pyengine.client.planning.values.identifiers import Identifiers
from pyengine.client.policies.plan_json import Json, PlanJson, ResourceChange, true_paths
from pyengine.client.policies.plans import marked_parts
from pyengine.client.terraform.plan import Plan
from pyengine.errors import KilolockError
from pyengine.facts.secret_names import SECRET, secrecy
from pyengine.settings.state_url import StateUrl

# Resources that only copy their arguments, or compute checksums of them.
_LOCAL_TYPES: Final = ("terraform_data", "local_file", "local_sensitive_file")
_MISSING: Final = ("state_not_found", "slice_not_found", "environment_not_found")
_UNREADABLE: Final = ("forbidden", "unsupported_capability", *_MISSING)

# Names the secret outputs of a state that the server may not know.
MoreSecrets = Callable[[StateUrl], set[str]] | None


@dataclass(frozen=True)
class Previewed:
    """The planned outputs that a preview has read in place of the stored ones."""

    # The URL of the state that each temporary file stands for.
    urls: Mapping[str, str] = field(default_factory=dict)
    # The values of the sensitive ones.
    secrets: tuple[object, ...] = field(default=(), repr=False)
    # A provider block may read an output that is still unknown.
    has_unknown_provider: bool = False
    # By the URL of their state, the names of the outputs with an unknown part.
    unknown: Mapping[str, Collection[str]] = field(default_factory=dict)


class Shown(NamedTuple):
    """The attributes of an object that no secret reaches. None stands for all."""

    before: SafeParts | None
    after: SafeParts | None
    # The server must search the old values for the secrets of other states and blocks.
    had_upstream: bool = False


class Exposure:
    """The flow of secrets in one plan."""

    def __init__(
        self,
        root: RootModule,
        plan: Plan,
        plan_json: PlanJson,
        previewed: Previewed,
        more_secrets: MoreSecrets,
    ) -> None:
        self._more_secrets = more_secrets
        self._root, self._plan, self._previewed = root, plan, previewed
        self._own_url = StateUrl.read(root.settings.state_url or "")
        self._flow = SecretFlow(root.dependents, Identifiers(plan_json).find_unrelated)
        self._ask = cache(self._secret_outputs)
        self._safe_parts = cache(self._flow.safe_parts)
        self._closure = cache(partial(_closure_of, root))
        # The remote state blocks that have no secret, and those whose secrets the server can find.
        self._harmless: set[Node] = set()
        self._searchable: set[Node] = set()
        # The values of the sensitive outputs that the plan has read, and the last apply before it.
        self.secrets: list[object] = []
        # The upstream outputs that are secret, and those that are unknown, named as inputs.
        self.secret_inputs: set[str] = set()
        self.unknown_inputs: set[str] = set()

        for block in reading_blocks(root.configuration):
            self._add_upstream(block)
        self._sensitive = _sensitive_inputs(plan_json)
        for block, names in self._sensitive.items():
            if block in root.configuration:
                self._flow.add_arguments(block, names)
        self._copying = self._sensitive.keys() & self._flow.exposed.keys()
        # The values of their sensitive arguments, and of the variables with a secret field.
        self.own_secrets = list(_sensitive_values(plan_json, self._copying))

        # The values of the variables that are named like a secret.
        self.variables: dict[str, Json] = {}
        for variable in secret_variables(root.configuration):
            self._flow.add_item(variable)
            if not _is_only_login(root, variable):  # the server gets no provider's credentials
                value = plan_json.variables.get(variable.name, {}).get("value")
                self.variables[variable.name] = value
        # Another variable may have such a field, for which the server can search.
        for name, given in plan_json.variables.items():
            if _has_secret_field(given.get("value")) and not _is_only_login(
                root, Node("", f"var.{name}")
            ):
                self.own_secrets.append(given.get("value"))

    @property
    def outputs(self) -> set[str]:
        """Return the names of the root module's own outputs that a secret may reach."""
        return {node.name for node in self._flow.exposed if is_root_output(node)}

    def of(self, resource: ResourceChange) -> Shown:
        """Return the attributes that may be shown, before and after a change."""
        block = node_of(resource.address)
        if resource.change.importing and any(node.kind == "import" for node in self._flow.exposed):
            return Shown({}, {})
        safe = self._safe_parts(block)

        if resource.mode == "data":
            return Shown(safe, safe)

        # The old values come from an earlier configuration, of which only the dependencies remain.
        state = self._plan.state
        if state.has_stored_values:
            former = state.stored_dependencies(resource.address, resource.deposed or "")
        else:
            former = set(reading_blocks(self._root.configuration))
        upstream = set(filter(is_remote_state, former)) - self._harmless
        is_removal = resource.change.actions in (("delete",), ("forget",))
        if upstream and (is_removal or not upstream <= self._searchable & self._closure(block)):
            return Shown({}, safe)
        if any(self._gave_secret(source, block) for source in former):
            return Shown({}, safe)
        had_upstream = any(map(is_remote_state, former)) or not self._copying.isdisjoint(former)
        return Shown(safe, safe, had_upstream or bool(self.variables))

    def _gave_secret(self, source: Node, block: Node) -> bool:
        """Return whether a former dependency may have passed on a secret, and no longer does."""
        if not source.is_object or not copies_arguments(source):
            return False
        if source in self._flow.exposed:
            return source not in self._closure(block)
        # A mark that exposes nothing is that of a result, which Terraform follows itself.
        is_still_marked = source in self._sensitive and source in self._root.configuration
        return self._plan.state.was_sensitive(source) and not is_still_marked

    def _add_upstream(self, block: Node) -> None:
        """Follow the secret outputs of the states that the instances of a block read."""
        names: set[str] = set()
        reads = list(self._reads(block))
        start = f"{show(block)}.outputs."
        for url, _ in reads:
            self.secret_inputs.update(start + name for name in self._ask(url) or ())
            self.unknown_inputs.update(
                start + name for name in self._previewed.unknown.get(url, ())
            )
        for url, outputs in reads:
            secret = self._ask(url)
            if secret is None:
                self._flow.add_outputs(block, None)
                return
            names |= secret
            self.secrets += [outputs[name] for name in secret if name in outputs]

        self._flow.add_outputs(block, names)
        for url, outputs in map(self._read_of, self._plan.state.former_values(block)):
            self.secrets += [outputs[name] for name in names if name in outputs]
            if not any(url == new_url or outputs.items() <= new.items() for new_url, new in reads):
                return  # it has read another state, whose secrets are unknown

        environments = {StateUrl.read(url).environment for url, _ in reads}
        if reads and not names:
            self._harmless.add(block)
        elif environments == {self._own_url.environment}:  # another may be in another database
            self._searchable.add(block)

    def _reads(self, block: Node) -> Iterator[tuple[str, dict[str, Json]]]:
        """Yield the URL and the outputs of each instance. Another backend has the URL ""."""
        yield from map(self._read_of, self._plan.state.values(block))
        if not self._plan.state.has(block):  # it may be read only during the apply
            deferred = planned_urls(self._root.configuration, self._plan)
            yield from ((url, {}) for node, url in deferred if node == block)

    def _read_of(self, values: dict[str, Json]) -> tuple[str, dict[str, Json]]:
        config = _untyped(values.get("config"))
        if values.get("backend") == "http":
            url = str(config.get("address"))
        else:
            url = self._previewed.urls.get(str(config.get("path")), "")
        return url, _untyped(values.get("outputs"))

    def _secret_outputs(self, url: str) -> set[str] | None:
        """Return the names of a state's secret outputs, or None if any may be one."""
        address = StateUrl.parse(url)
        is_previewed = url in self._previewed.urls.values()
        names = read_secret_outputs(self._root, address, may_be_new=is_previewed)
        if address and names is not None and self._more_secrets:
            names |= self._more_secrets(address)
        return names


def read_secret_outputs(
    reader: RootModule, address: StateUrl | None, *, may_be_new: bool
) -> set[str] | None:
    """Ask the reader's server for a state's secret outputs. Return None if it cannot tell."""
    if address is None or address.server != StateUrl.read(reader.settings.state_url or "").server:
        return None
    try:
        names = reader.state.call_server("secret_outputs", state=address.state, slice=address.slice)
    except KilolockError as exc:
        if exc.code not in _UNREADABLE:
            raise
        return set() if may_be_new and exc.code in _MISSING else None
    return set(names)


def _closure_of(root: RootModule, block: Node) -> set[Node]:
    configuration = root.configuration
    return configuration.closure([block], order=True) if block in configuration else set()


def _has_secret_field(value: Json) -> bool:
    if isinstance(value, dict):
        return any(secrecy(key) >= SECRET or _has_secret_field(value[key]) for key in value)
    return isinstance(value, list) and any(map(_has_secret_field, value))


def _is_only_login(root: RootModule, variable: Node) -> bool:
    """Return whether a variable reaches a provider or a remote state, but no stored value."""
    flow = SecretFlow(root.dependents, lambda _block, _arguments: set())
    flow.add_item(variable)
    is_stored = flow.exposed.keys() != {variable}
    return not is_stored and any(map(is_login, root.dependents.reach([variable])))


def copies_arguments(block: Node) -> bool:
    """Return whether a block may compute an unmarked result from a sensitive argument."""
    return block.type in _LOCAL_TYPES or (block.kind == "data" and not is_remote_state(block))


def _untyped(value: Json) -> dict[str, Json]:
    """Return an object without the wrapper in which a state keeps a value of any type."""
    if isinstance(value, dict) and value.keys() == {"value", "type"}:
        value = value["value"]
    return value if isinstance(value, dict) else {}


def _sensitive_inputs(plan: PlanJson) -> dict[Node, set[str]]:
    """Return the sensitive attributes of data sources and of `_LOCAL_TYPES`.

    Their results, such as a rendered template, have no mark. Other resources are left out: the
    address of a database does not follow from its password.
    """
    marks = [(resource.address, resource.sensitive_values) for resource in plan.prior_resources()]
    # The state lacks a data source that only the apply reads.
    deferred = [resource for resource in plan.resource_changes if resource.mode == "data"]
    marks += [(resource.address, resource.change.after_sensitive) for resource in deferred]

    found = defaultdict(set)
    for address, sensitive in marks:
        for path in filter(None, true_paths(sensitive)):
            found[node_of(address)].add(str(path[0]))
    return {block: names for block, names in found.items() if copies_arguments(block)}


def _sensitive_values(plan: PlanJson, blocks: set[Node]) -> Iterator[Json]:
    """Yield the marked parts of these blocks' objects."""
    for resource in plan.prior_resources() if blocks else ():
        if node_of(resource.address) in blocks:
            yield from marked_parts(resource.values, resource.sensitive_values)
