"""Read a root module's backend: as `terraform init` recorded it, or else from its files."""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from pyengine.errors import KilolockError
from pyengine.hcl import literals
from pyengine.hcl.module_directory import (
    configuration_files,
    data_directory,
    init_record,
    uses_tofu,
)
from pyengine.settings.state_url import names_state
from pyengine.text.textfile import decode_leniently

# Matches every file with a backend or a cloud block, and some others.
BACKEND_HINT: Final = re.compile(rb'\b(?:backend|cloud)\b"?\s*["{:/]|\bbackend\s+\w+\s*(?:\{|/\*)')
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
        files = configuration_files(cwd, tofu=uses_tofu(cwd))
        found = read_backend({path.name: path.read_bytes() for path in files if path.exists()})
    except OSError:  # Terraform reports it
        return None
    return found[1].literals() if found and found[0] == "http" else None


def read_backend(sources: Mapping[str, bytes]) -> tuple[str, literals.Body] | None:
    """Return the type and the body of a module's backend. A `cloud` block has the type "cloud".

    `sources` has the module's files by name, in Terraform's order.
    """
    for name, source in reversed([*sources.items()]):  # the last override wins
        text = decode_leniently(source)
        if "terraform" not in text or not BACKEND_HINT.search(text.encode()):
            continue  # parsing every file would slow down each command
        try:
            file = literals.parse(text, name, recover=True)
        except KilolockError:
            continue  # Terraform reports it
        for cloud in file.blocks("terraform", "cloud"):
            return "cloud", cloud
        for backend in file.blocks("terraform", "backend"):
            for kind, _ in backend.entries:
                if bodies := backend.blocks(kind):
                    return kind, bodies[0]
        if any(block.values("backend") for block in file.blocks("terraform")):
            return "", literals.Body([])  # Terraform rejects it
    return None
