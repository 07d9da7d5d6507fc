"""Read the backend of a Terraform folder: what `init` recorded, or else what is written there."""

import json
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

_CONNECTION: Final = {
    "server_ca": "client_ca_certificate_pem",
    "client_certificate": "client_certificate_pem",
    "client_key": "client_private_key_pem",
    "retry_max": "retry_max",
}


def backend_settings(found: Mapping[str, Any] | None, env: Mapping[str, str]) -> dict[str, Any]:
    """Return the settings in an HTTP backend, if it is a server of Kilolock."""
    if found is None:
        return {}
    address = found.get("address") or env.get("TF_HTTP_ADDRESS")
    if not address or "/v1/states/" not in address:
        return {}
    values = {
        "state_url": address,
        "token": found.get("password") or env.get("TF_HTTP_PASSWORD"),
        "username": found.get("username") or env.get("TF_HTTP_USERNAME"),
        "headers": found.get("headers"),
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
    """Return what `terraform init` has recorded."""
    path = cwd / env.get("TF_DATA_DIR", ".terraform") / "terraform.tfstate"
    try:
        backend = json.loads(path.read_bytes(), parse_float=str)["backend"]
        if backend["type"] != "http":
            return None
        return {k: v for k, v in backend["config"].items() if isinstance(v, str | int | dict)}
    except (OSError, ValueError, KeyError, TypeError, AttributeError):
        return None


def written_backend(cwd: Path) -> dict[str, Any] | None:
    """Return the plain texts in the backend block of the configuration."""
    for path in sorted((*cwd.glob("*.tf"), *cwd.glob("*.tofu"))):
        if path.suffix == ".tf" and path.with_suffix(".tofu").exists():
            continue  # OpenTofu does not read it
        try:
            text = path.read_text(encoding="utf-8")
        except (OSError, UnicodeDecodeError):
            continue
        text = re.sub(r"(?ms)/\*.*?\*/|^\s*(?:#|//).*?$", "", text)
        if block := re.search(r'\bbackend\s+"http"\s*\{((?:[^{}]|\{[^{}]*\})*)\}', text):
            headers = re.search(r"\bheaders\s*=\s*\{([^{}]*)\}", block[1])
            found: dict[str, Any] = _texts(re.sub(r"\{[^{}]*\}", "", block[1]))
            return found | ({"headers": _texts(headers[1])} if headers else {})
    return None


def _texts(body: str) -> dict[str, str]:
    """Return the arguments of a block or a map that are plain texts."""
    literals = re.findall(
        r'(?:^|[\n,{])\s*"?([\w-]+)"?\s*[=:]\s*"((?:[^"\\$%]|\\.|[$%](?!{))*)"(?=\s*(?:[\n,]|$))',
        body,
    )
    return {key: re.sub(r"\\(.)", r"\1", value) for key, value in literals}
