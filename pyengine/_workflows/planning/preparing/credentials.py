"""Two checks of Terraform's credentials, which run before a root module's first plan or apply.

1. The token must not reach an untrusted server. kl passes it in TF_HTTP_PASSWORD, which Terraform
   uses for every `http` backend without a password, including those of `terraform_remote_state`.
   Readers of our own states need that, so the variable cannot be avoided.
2. Terraform must have `state:read`. With only `outputs:read`, it would get a state without
   resources, and plan to create them all again.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final, Protocol

from pyengine._workflows.configuration.addresses import Node, show
from pyengine._workflows.configuration.evaluation import MISSING, UNKNOWN, Value, Values, arguments
from pyengine._workflows.configuration.graph import Configuration
from pyengine._workflows.configuration.remote_states import remote_states
from pyengine._workflows.configuration.syntax import NativeFile
from pyengine._workflows.configuration.variables import Variables
from pyengine._workflows.invocation import Invocation
from pyengine._workflows.planning.preparing.state_client import StateClient
from pyengine._workflows.terraform import flags
from pyengine._workflows.terraform.binary import TerraformBinary
from pyengine._workflows.text import shorten
from pyengine.backend_block import backend_settings, initialized_backend
from pyengine.errors import KilolockError
from pyengine.settings import Settings
from pyengine.settings.trust import is_vouched_for, same_server

_ARGUMENTS: Final = ("backend", "config")


class CheckedRoot(Protocol):
    """The parts of a `RootModule` that the checks read. Importing it would be circular."""

    invocation: Invocation
    binary: TerraformBinary
    settings: Settings
    directory: Path
    state: StateClient

    @property
    def configuration(self) -> Configuration: ...


def check_credentials(root: CheckedRoot, args: Sequence[str]) -> None:
    """Raise if a plan or apply would leak the user's token, or see a state without resources."""
    # `variables` has only what kl sets, so check 1 omits a password that the user has exported.
    if root.binary.variables.get("TF_HTTP_PASSWORD"):
        _check_remote_states(root, Values(root.configuration, _variables(root, args)))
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
    # A saved plan has its own values. As an unreadable file, it makes the variables unknown.
    if len(args) > 1 and not args[-1].startswith("-"):
        variables.unreadable[Path(args[-1])] = args[-1]
    return variables


def _check_remote_states(root: CheckedRoot, values: Values) -> None:
    """Refuse a data source that sends the token to an untrusted server. Warn if one might."""
    try:
        unknown = list(root.configuration.unreadable)
    except KilolockError:  # a module is not installed, so Terraform stops before it reads anything
        return
    for node, url, password in _http_remote_states(root.configuration, values):
        has_own_password = password and password is not UNKNOWN
        if has_own_password or (isinstance(url, str) and _is_trusted(root, url)):
            continue
        if password is UNKNOWN or not isinstance(url, str):
            unknown.append(show(node))
        else:
            raise KilolockError(
                "forbidden",
                f"{root.binary.name} would send your token to the untrusted server that"
                f" {show(node)} reads; set a password in its config, or, for a Kilolock server"
                " that you trust, run: kl login URL",
            )
    if unknown:
        root.invocation.reporter.notice(
            f"cannot tell which server or password is used in {shorten(sorted(set(unknown)))};"
            f" {root.binary.name} sends your token to an http backend that has no password"
        )


def _is_trusted(root: CheckedRoot, url: str) -> bool:
    with suppress(KilolockError):  # not the URL of a Kilolock state
        env = root.binary.environment()
        return same_server(url, root.settings.state_url) or is_vouched_for(url, env)
    return False


def _http_remote_states(
    configuration: Configuration, root_values: Values
) -> Iterator[tuple[Node, Value, Value]]:
    """Yield the address and the password of each instance that may have an `http` backend."""
    for node in remote_states(configuration):
        given = _arguments(configuration, node)
        for module in root_values.in_module(node.module):
            for values in module.instances(given):
                backend, config = (values.of(given.get(name, MISSING)) for name in _ARGUMENTS)
                if backend not in ("http", UNKNOWN):
                    continue
                if not isinstance(config, dict):
                    yield node, UNKNOWN, UNKNOWN
                # Without an address, Terraform uses the user's own TF_HTTP_ADDRESS.
                elif config.get("address"):
                    yield node, config["address"], config.get("password")


def _arguments(configuration: Configuration, node: Node) -> dict[str, str]:
    """Return the expressions of a data source, which may be inside a `check` block."""
    directory = configuration.module(node.module)
    for key in directory.keys("check"):
        if configuration.fact(Node(node.module, key), "data") != node.key:
            continue
        if data := arguments(directory, key).get("data"):  # in JSON syntax, it is an object
            return {name: f"{data}{node.key.removeprefix('data')}.{name}" for name in _ARGUMENTS}
        source, item = directory.sources[directory.files_of(key)[0].name], directory.items(key)[0]
        (check,) = NativeFile(source[item.start : item.end] + b"\n").elements()
        expressions: dict[str, str] = {}
        for block in check.members():
            if block.name == "data":
                expressions |= {each.name: each.expression.strip() for each in block.members()}
        return expressions
    return arguments(directory, node.key)
