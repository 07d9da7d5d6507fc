"""Tell whether a provider's arguments name its server, or leave that to the environment.

sql/functions/refresh/unnamed_servers.sql has the rule that needs this.
"""

from typing import Any, Final

import msgspec

from pyengine.provider.address import parse_config_address

# The providers that have objects without a unique ID, by type. Any of these arguments names the
# server. The path of a kubeconfig does not, because its current context changes.
_SERVER_ARGUMENTS: Final = {
    "consul": ("address",),
    "github": ("owner", "organization"),
    "grafana": ("url",),
    "kubectl": ("host", "config_context"),
    "kubernetes": ("host", "config_context"),
    "mysql": ("endpoint",),
    "postgresql": ("host",),
    "vault": ("address",),
}


def leaves_server_to_environment(provider: str, config: bytes) -> bool:
    """Return that for a provider address, and the JSON of its block or stored configuration."""
    names = _SERVER_ARGUMENTS.get(parse_config_address(provider).source.type)
    if names is None:
        return False
    arguments = msgspec.json.decode(config, type=dict[str, Any])
    # In a stored configuration, {"env": "NAME"} stands for an environment variable.
    return not any(isinstance(arguments.get(name), str) and arguments[name] for name in names)
