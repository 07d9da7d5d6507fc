"""Generate the catalog from the providers on conda-forge: `make catalog`.

It needs `terraform`, and `micromamba` or `conda`. Providers only report their schemas, and are not
configured. The argument is a directory that keeps the downloads and schemas for the next run.
"""

import gzip
import json
import shutil
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import msgspec

from pyengine.install import provider_catalog
from pyengine.install.computed_flags import read_computed
from pyengine.provider.discovery import os_arch
from pyengine.provider.shapes import Shape, TypeShapes, read_shapes

# The newest release of each major version, newest first.
RELEASES: Final = {
    "archive": ("2.8.0", "1.3.0"),
    "aws": ("6.46.0", "5.100.0", "4.67.0"),
    "azuread": ("3.8.0", "2.53.1", "1.5.0"),
    "azurerm": ("4.74.0", "3.62.1"),
    "cloudflare": ("2.8.0", "1.18.1"),
    "external": ("2.4.0",),
    "github": ("5.45.0", "4.31.0"),
    "google": ("7.33.0", "6.49.2", "5.42.0", "4.84.0", "3.90.0"),
    "helm": ("3.1.2", "2.17.0", "1.3.2"),
    "kubernetes": ("3.1.0", "2.38.0", "1.13.3"),
    "local": ("2.9.0", "1.4.0"),
    "null": ("3.3.0", "2.1.2"),
    "oci": ("8.3.0",),
    "random": ("3.9.0", "2.3.0"),
    "time": ("0.14.0",),
    "tls": ("4.3.0", "3.1.0", "2.2.0"),
}
# The providers that are not in the namespace hashicorp.
_NAMESPACES: Final = {"cloudflare": "cloudflare", "github": "integrations", "oci": "oracle"}
# Secrets in computed blocks, as BLOCK.FIELD. A schema has only the type of such a block, no flags.
_UNFLAGGED: Final = {
    "azure_blob_storage.sas_url",
    "bearer_token_config.token",
    "credentials.consumer_key",
    "credentials.consumer_secret",
    "customer_encryption.encryption_key",
    "hash_config.signer_key",
    "md5_authentication_keys.key",
    "peerings.shared_key",
    "primary_read_key.secret",
    "primary_write_key.secret",
    "query_keys.key",
    "replica_configuration.client_key",
    "secondary_read_key.secret",
    "secondary_write_key.secret",
}
# Secrets that oci does not flag: as TYPE.ATTRIBUTE, as BLOCK.FIELD, or by name in any place.
_UNFLAGGED_IN_OCI: Final = {
    "access_uri",
    "activation_key",
    "customer_secret_keys.key",
    "data_keys.value",
    "database_wallet",
    "edge_token_key",
    "edge_token_salt",
    "full_path",  # of a pre-authenticated request
    "hcx_on_prem_key",
    "jndi_security_credentials",
    "key_store_content",
    "keytab_content",
    "keytab_file",
    "management_agent_install_keys.key",
    "oci_containerengine_cluster_kube_config.content",
    "oci_database_autonomous_database_wallet.content",
    "oci_database_exadata_infrastructure_download_config_file.content",
    "oci_identity_customer_secret_key.key",
    "oci_jms_java_downloads_java_download_token.value",
    "oci_management_agent_management_agent_install_key.key",
    "origin_auth_secret_key_a",
    "origin_auth_secret_key_b",
    "password_verifiers.value",
    "plaintext",
    "private_key.content",
    "private_key_data",
    "provisioning_pin",
    "secret_bundle_content.content",
    "secret_content.content",
    "security_master_user_password_hash",
    "ssl_key",
    "wallet",
}


def main(downloads: Path) -> None:
    """Write the catalog. The same releases give the same contents."""
    builtin = _schemas({"resource": {"terraform_data": {"any": {}}}})
    types = [each for each in read_shapes(builtin, "terraform") if each.mode == "managed"]
    documents = []
    for name, versions in RELEASES.items():
        for version in versions:
            print(name, version, flush=True)
            documents.append(_schemas_of_release(name, version, downloads))
            types += read_shapes(documents[-1], name)
    _write(provider_catalog.path(), join(types))
    _write(provider_catalog.computed_path(), read_computed(documents))


def _write(path: Path, types: object) -> None:
    path.write_bytes(gzip.compress(msgspec.json.encode(types, order="sorted"), mtime=0))


def join(types: Iterable[TypeShapes]) -> list[TypeShapes]:
    """Return each type once, with its first release and what each later one adds."""
    joined: dict[tuple[str, str, str], TypeShapes] = {}
    for each in types:
        key = (each.source, each.mode, each.type)
        known = joined.setdefault(key, TypeShapes(*key, []))
        secrets = _UNFLAGGED_IN_OCI if each.type.startswith("oci_") else _UNFLAGGED
        _add_release(known.shapes, _flagged(each.shapes[0], each.type, secrets))
        for release in each.attribute_types:
            _add_release(known.attribute_types, release)
    return [joined[key] for key in sorted(joined)]


def _add_release(releases: list[Shape], added: Shape | None) -> None:
    for known in releases:
        added = _without(added, known)
    if added is not None:
        releases.append(added)


def _flagged(shape: Shape, block: str, secrets: set[str]) -> Shape:
    """Return a shape in which the unflagged secrets are sensitive."""
    if isinstance(shape, dict):
        return {
            name: True if secrets & {name, f"{block}.{name}"} else _flagged(part, name, secrets)
            for name, part in shape.items()
        }
    if isinstance(shape, list):
        return [_flagged(shape[0], block, secrets)]
    return shape


def _without(shape: Shape | None, known: Shape | None) -> Shape | None:
    """Return the part of a shape that differs from `known`, or None."""
    if isinstance(shape, dict) and isinstance(known, dict):
        parts = {name: _without(part, known.get(name)) for name, part in shape.items()}
        return {name: part for name, part in parts.items() if part is not None} or None
    if isinstance(shape, list) and isinstance(known, list):
        element = _without(shape[0], known[0])
        return None if element is None else [element]
    return None if shape == known else shape


def _schemas_of_release(name: str, version: str, downloads: Path) -> str:
    prefix = downloads.resolve() / f"{name}-{version}"
    saved = prefix / "schemas.json"
    if saved.exists():
        return saved.read_text(encoding="utf-8")
    package = f"terraform-provider-{name}"
    if not (prefix / "conda-meta/history").exists():
        conda = shutil.which("micromamba") or "conda"
        options = ("--yes", "--no-deps", "--override-channels", "--channel=conda-forge")
        _run(conda, "create", *options, f"--prefix={prefix}", f"{package}={version}")

    # Old packages are not laid out as a mirror.
    plugin = next(prefix.rglob(f"{package}_v*"))
    source = f"{_NAMESPACES.get(name, 'hashicorp')}/{name}"
    required = {"terraform": {"required_providers": {name: {"source": source}}}}
    with TemporaryDirectory() as mirror:
        directory = Path(mirror, "registry.terraform.io", source, version, os_arch())
        directory.mkdir(parents=True)
        shutil.copy(plugin, directory)
        schemas = _schemas(required, f"-plugin-dir={mirror}")
    saved.write_text(schemas, encoding="utf-8")
    return schemas


def _schemas(configuration: object, *init_flags: str) -> str:
    with TemporaryDirectory() as directory:
        Path(directory, "main.tf.json").write_text(json.dumps(configuration), encoding="utf-8")
        _run("terraform", f"-chdir={directory}", "init", *init_flags)
        return _run("terraform", f"-chdir={directory}", "providers", "schema", "-json")


def _run(*command: str) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout


if __name__ == "__main__":
    main(Path(sys.argv[1]))
