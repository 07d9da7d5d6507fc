"""Read a root module's backend: as `terraform init` recorded it, or else from its files."""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from pyengine.errors import KilolockError
from pyengine.module_directory import configuration_files, data_directory, init_record
from pyengine.state_url import names_state
from pyengine.textfile import read_text

_CONNECTION: Final = {
    "server_ca": "client_ca_certificate_pem",
    "client_certificate": "client_certificate_pem",
    "client_key": "client_private_key_pem",
    "retry_max": "retry_max",
}


def backend_settings(found: Mapping[str, Any] | None, env: Mapping[str, str]) -> dict[str, Any]:
    """Return the settings in an HTTP backend, if it points to a Kilolock server."""
    if found is None:
        return {}
    address = found.get("address") or env.get("TF_HTTP_ADDRESS")
    if not isinstance(address, str) or not names_state(address):
        return {}
    values = {
        "state_url": address,
        "token": found.get("password") or env.get("TF_HTTP_PASSWORD"),
        "username": found.get("username") or env.get("TF_HTTP_USERNAME"),
        "headers": isinstance(found.get("headers"), dict) and found["headers"],
    }
    return {key: value for key, value in values.items() if value} | connection_settings(found, env)


def connection_settings(found: Mapping[str, Any], env: Mapping[str, str]) -> dict[str, Any]:
    """Return the TLS and retry settings of a backend. Its arguments win over TF_HTTP_*."""
    values: dict[str, Any] = {}
    for key, argument in _CONNECTION.items():
        for value in (env.get(f"TF_HTTP_{argument.upper()}"), found.get(argument)):
            if value not in (None, ""):
                values[key] = value
    if found.get("skip_cert_verification") in (True, "true"):
        values["skip_cert_verification"] = True
    return values


def initialized_backend(cwd: Path, env: Mapping[str, str]) -> dict[str, Any] | None:
    """Return the arguments of the HTTP backend that `terraform init` recorded, if any."""
    record = init_record(data_directory(cwd, env))
    if record is None:
        return None
    return {k: v for k, v in record["backend"]["config"].items() if isinstance(v, str | int | dict)}


def written_backend(cwd: Path) -> dict[str, Any] | None:
    """Return the literal arguments of the configuration's backend, if it is an HTTP backend."""
    try:
        files = configuration_files(cwd, tofu=True)
    except OSError:
        return None
    for path in reversed(files):  # the last override wins
        try:
            text = read_text(path)
            if "terraform" not in text or not re.search(r"\bbackend\b|\bcloud\"?\s*[{:]", text):
                continue  # parsing every file would slow down each command
            from pyengine import hcl

            file = hcl.parse(text, path.name, recover=True)
        except (OSError, KilolockError):
            continue  # Terraform reports it
        if file.blocks("terraform", "cloud"):
            return None
        for backend in file.blocks("terraform", "backend"):
            return next((block.literals() for block in backend.blocks("http")), None)
    return None
