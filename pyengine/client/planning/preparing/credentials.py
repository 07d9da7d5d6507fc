"""Two checks of Terraform's credentials, which run before a root module's first plan or apply.

1. The token must not reach an untrusted server. kl passes it in TF_HTTP_PASSWORD, which Terraform
   uses for every `http` backend without a password, including those of `terraform_remote_state`.
   Readers of our own states need that, so the variable cannot be avoided. A server that kl
   cannot determine counts as untrusted, and a password that may be empty counts as none.
2. Terraform must have `state:read`. With only `outputs:read`, it would get a state without
   resources, and plan to create them all again.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final, NamedTuple, Protocol

import msgspec

from pyengine.client.configuration.graph.bodies import nested_blocks, read_body
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.remote_states import remote_states
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.configuration.values.evaluation import UNKNOWN, Value, Values
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.invocation import Invocation
from pyengine.client.planning.preparing.state_client import StateClient
from pyengine.client.terraform import flags
from pyengine.client.terraform.binary import TerraformBinary
from pyengine.errors import KilolockError
from pyengine.settings import Settings
from pyengine.settings.backend_block import backend_settings, initialized_backend
from pyengine.settings.state_url import names_state
from pyengine.settings.trust import is_vouched_for, same_server
from pyengine.text.wording import listed

_MAY_READ: Final = re.compile(rb"terraform_remote_state|\bmodule\b(?!\.)")


class _ShownVariable(msgspec.Struct):
    value: msgspec.Raw = msgspec.Raw(b"null")


class _ShownPlan(msgspec.Struct):
    variables: dict[str, _ShownVariable] = {}


class _Receiver(NamedTuple):
    """An instance of a data source with an `http` backend whose password may be empty."""

    node: Node
    address: Value
    # The text with which the address certainly begins.
    beginning: str
    is_password_known: bool


class CheckedRoot(Protocol):
    """The parts of a `RootModule` that the checks read. Importing it would be circular."""

    invocation: Invocation
    binary: TerraformBinary
    settings: Settings
    directory: Path
    state: StateClient

    @property
    def configuration(self) -> Configuration: ...

    def show_command(self, plan: Path, given: Sequence[str]) -> list[str]: ...


def check_credentials(root: CheckedRoot, args: Sequence[str]) -> None:
    """Raise if a plan or apply would leak the user's token, or see a state without resources."""
    # `variables` has only what kl sets, so check 1 omits a password that the user has exported.
    if root.binary.variables.get("TF_HTTP_PASSWORD"):
        _check_remote_states(root, args)
    _require_resources(root)


def _require_resources(root: CheckedRoot) -> None:
    """Raise if Terraform's credentials, which may differ from kl's, lack `state:read`."""
    env, settings = root.binary.environment(), root.settings
    backend = backend_settings(initialized_backend(root.directory, env), env)
    has_credentials = backend.get("token") or settings.headers or "@" in str(settings.state_url)
    if not has_credentials:
        return
    state = root.state
    if backend.get("token") != settings.token:
        state = StateClient(root.invocation, replace(settings, token=backend.get("token")))
    try:
        # Only its permission check matters. It also accepts a token that is limited to a slice.
        state.call("slice_access", slice=state.slice_name)
    except KilolockError as exc:
        if exc.details.get("permission") == "state:read":  # Terraform reports other problems
            raise


def _variables(root: CheckedRoot, args: Sequence[str]) -> Variables:
    """Return the root variables of a Terraform command. `args` starts with its name."""
    variables = Variables(root.directory, [*flags.from_environment(args[0]), *args[1:]])
    for name, value in root.binary.variables.items():
        if name.startswith("TF_VAR_") and value is not None:  # kl has prompted for it
            variables.assign(name.removeprefix("TF_VAR_"), value)
    return variables


def _check_remote_states(root: CheckedRoot, args: Sequence[str]) -> None:
    """Raise unless every data source that gets the token certainly reads a trusted server."""
    try:
        unknown = _unreadable_readers(root.configuration)
    except KilolockError:  # a module is not installed, so Terraform stops before it reads anything
        return
    variables = _variables(root, args)
    is_saved_plan = args[0] == "apply" and len(args) > 1 and not args[-1].startswith("-")
    if is_saved_plan:
        # The plan has its own values. Reading them costs a run, so first try with unknown ones.
        plan = root.directory / args[-1]
        variables.unreadable[plan] = args[-1]
        if _unknown_readers(root, variables):
            _assign_planned(root, variables, root.show_command(plan, args))
    unknown += _unknown_readers(root, variables)
    if unknown:
        raise KilolockError(
            "forbidden",
            f"cannot tell whether {root.binary.name} would send your token to another server in"
            f" {listed(sorted(set(unknown)))}; build the address from literals, variables and"
            " files, or set a password in that config. Write a computed password as"
            " coalesce(VALUE), so that it cannot be empty. If you trust every server that this"
            " configuration reads, export your token as TF_HTTP_PASSWORD, and your own name as"
            " TF_HTTP_USERNAME",
        )


def _assign_planned(root: CheckedRoot, variables: Variables, command: Sequence[str]) -> None:
    """Give the variables the values of the saved plan that a `show -json` command prints."""
    shown = msgspec.json.decode(root.binary.output(command), type=_ShownPlan)
    variables.unreadable.clear()
    for name, variable in shown.variables.items():
        variables.texts[name] = [b"json " + bytes(variable.value)]


def _unreadable_readers(configuration: Configuration) -> list[str]:
    """Describe the files that kl cannot parse, and that may lead to a remote state."""
    found = []
    for module in configuration.modules:
        directory = configuration.module(module)
        for file in directory.files:
            if file.bad_line and _MAY_READ.search(directory.sources[file.name]):
                path = Path(configuration.module_path(module), file.name)
                found.append(f"{path} (kl cannot parse line {file.bad_line})")
    return found


def _unknown_readers(root: CheckedRoot, variables: Variables) -> list[str]:
    """Return the data sources that may send the token to an untrusted server. Raise if one does."""
    unknown = []
    for node, address, beginning, is_password_known in _token_receivers(
        root.configuration, variables
    ):
        # The rest of an address can change its server, unless the state's name has begun.
        is_server_known = isinstance(address, str) or names_state(beginning)
        url = address if isinstance(address, str) else f"{beginning}any"
        if is_server_known and _is_trusted(root, url):
            continue
        if not is_server_known or not is_password_known:
            unknown.append(show(node))
        else:
            raise KilolockError(
                "forbidden",
                f"{root.binary.name} would send your token to the untrusted server that"
                f" {show(node)} reads; set a password in its config, or, for a Kilolock server"
                " that you trust, run: kl login URL",
            )
    return unknown


def _is_trusted(root: CheckedRoot, url: str) -> bool:
    with suppress(KilolockError):  # not the URL of a Kilolock state
        env = root.binary.environment()
        return same_server(url, root.settings.state_url) or is_vouched_for(url, env)
    return False


def _token_receivers(configuration: Configuration, variables: Variables) -> Iterator[_Receiver]:
    root_values = Values(configuration, variables)
    for node in remote_states(configuration):
        given = _arguments(configuration, node)
        for values in root_values.instances_of(node):
            backend, config = (values.of(given.get(name)) for name in ("backend", "config"))
            if "_" in given:  # a block named _ has further arguments
                config = UNKNOWN
            if config is None or (isinstance(backend, str) and backend != "http"):
                continue
            if not isinstance(config, dict):
                yield _Receiver(node, UNKNOWN, "", is_password_known=False)
                continue
            beginning, of_password = (
                values.beginning_of(terms.Step(given["config"], terms.Literal(name)))
                for name in ("address", "password")
            )
            # Without an address, Terraform uses the user's own TF_HTTP_ADDRESS.
            if config.get("address") and of_password is None:
                is_password_known = config.get("password") is not UNKNOWN
                yield _Receiver(node, config["address"], beginning or "", is_password_known)


def _arguments(configuration: Configuration, node: Node) -> Mapping[str, terms.Term]:
    """Return the members of a data source, which may be inside a `check` block."""
    for check in configuration.nodes("check"):
        if check.module == node.module and configuration.fact(check, "data") == node.key:
            return next(nested_blocks(read_body(configuration, check)["data"])).fields
    return read_body(configuration, node)
