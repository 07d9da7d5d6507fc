"""Combine the root module's backend with the settings of options, variables and .kl.toml."""

from collections.abc import Mapping
from typing import Any

from pyengine.settings.backend_block import backend_settings, connection_settings
from pyengine.settings.state_url import names_state, on_server
from pyengine.settings.trust import is_vouched_for, locks_on_server, same_server


def complete_server_url(
    places: Mapping[Any, dict[str, Any]], recorded: Mapping[str, Any] | None, env: Mapping[str, str]
) -> dict[str, Any]:
    """Add the directory's state to a URL that names only its server.

    Return the backend's settings that apply to that server.
    """
    backend = backend_settings(recorded, env)
    first, *others = (place for place in (*places.values(), backend) if "state_url" in place)
    server = first["state_url"]
    url = next((each["state_url"] for each in others if names_state(each["state_url"])), "")
    if same_server(server, url):
        first["state_url"] = on_server(url, server)
    if same_server(server, backend.get("state_url")):
        return backend
    found = connection_settings({}, env)
    # The password of a backend on another server is not meant for this one.
    address = (recorded or {}).get("address") or env.get("TF_HTTP_ADDRESS") or server
    if same_server(server, str(address)):
        login = {"token": env.get("TF_HTTP_PASSWORD"), "username": env.get("TF_HTTP_USERNAME")}
        found |= {key: value for key, value in login.items() if value}
    return found


def use_only_backend(
    places: Mapping[Any, dict[str, Any]], backend: Mapping[str, Any], env: Mapping[str, str]
) -> bool:
    """Remove all other state locations. Return whether the backend may get the user's token."""
    address = backend_settings(backend, env).get("state_url")
    typed = (places["flag"], places["env"])
    is_named = any(same_server(address, place.get("state_url")) for place in typed)
    for place in places.values():
        if place.pop("state_url", None) and not is_named:
            place.pop("token", None)  # it is for that server
        for key in ("database_url", "data_dir"):
            place.pop(key, None)
    return (
        address is not None
        and any("token" in place for place in typed)
        and (is_named or is_vouched_for(address, env))
        and locks_on_server(address, backend, env)
    )
