"""Keep Terraform from converting a state of OpenTofu, and the reverse.

Each program stores a provider under the host of its own registry, unless the configuration names a
host. So the state shows which one has written it. KL_IAC_BIN is the way to ask for a conversion.
"""

import os

from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.errors import KilolockError
from pyengine.provider.address import REGISTRIES


def require_same_program(root: RootModule) -> None:
    """Raise `invalid_configuration` if kl has chosen a binary that would convert the state."""
    if os.environ.get("KL_IAC_BIN"):
        return
    if not any(is_of_other_program(root, provider) for provider in _stored_providers(root)):
        return

    writer, command = ("Terraform", "terraform") if root.binary.is_tofu else ("OpenTofu", "tofu")
    raise KilolockError(
        "invalid_configuration",
        f"{writer} has written the state {root.state.name}, but this directory is set up for"
        f" {root.binary.name}, which would convert it; remove .terraform and .terraform.lock.hcl,"
        f" and run: {command} init. To convert the state, run one kl apply with"
        f" KL_IAC_BIN={root.binary.name}",
    )


def is_of_other_program(root: RootModule, provider: str) -> bool:
    """Return whether an apply would store a state's provider under the host of another registry."""
    source = provider.partition('provider["')[2].partition('"')[0]
    other_host = REGISTRIES[not root.binary.is_tofu]
    return source.startswith(f"{other_host}/") and source not in _written_sources(root)


def _stored_providers(root: RootModule) -> list[str]:
    """Return the provider configurations that the state's objects use."""
    try:
        rows = root.state.call("stored_providers", slice=root.state.slice_name)
    except KilolockError as exc:
        # Terraform itself reports a missing permission, and cannot read an encrypted state.
        if exc.code not in ("state_not_found", "unsupported_capability", "forbidden"):
            raise
        return []
    return [row["provider"] for row in rows]


def _written_sources(root: RootModule) -> set[str]:
    """Return the sources as `required_providers` spells them."""
    configuration = root.configuration
    facts = (configuration.fact(node, "source") for node in configuration.nodes("required"))
    return {source.lower() for source in facts if source}
