"""The kinds of remote sources. Any other location is a directory.

backend_states.sql has the server's half: the location that each of these backends names.
"""

from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True)
class Kind:
    """A kind of source, and the Terraform backends that write to it."""

    # The beginnings of its URLs.
    schemes: tuple[str, ...]
    # A location, as messages describe it.
    form: str
    # A `cloud` block counts as a backend. Only some addresses of `http` are GitLab's.
    backends: tuple[str, ...]
    # The extra in pyproject.toml that installs its SDK, and the packages of that extra.
    extra: str = ""
    packages: tuple[str, ...] = ()
    # The variables from which its SDK takes another endpoint. With none, -endpoint does not apply.
    endpoint_variables: tuple[str, ...] = ()


S3: Final = Kind(
    schemes=("s3://",),
    form="s3://BUCKET/PREFIX",
    backends=("s3",),
    extra="s3",
    packages=("boto3[crt]",),
    endpoint_variables=("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"),
)
GCS: Final = Kind(
    schemes=("gs://",),
    form="gs://BUCKET/PREFIX",
    backends=("gcs",),
    extra="gcs",
    packages=("google-cloud-storage",),
    endpoint_variables=("STORAGE_EMULATOR_HOST",),
)
AZURE: Final = Kind(
    schemes=("https://", "http://"),
    form="https://ACCOUNT.blob.core.windows.net/CONTAINER/PREFIX",
    backends=("azurerm",),
    extra="azure",
    packages=("azure-identity", "azure-storage-blob"),
)
TFE: Final = Kind(schemes=("tfe://",), form="tfe://HOST/ORGANIZATION", backends=("cloud", "remote"))
GITLAB: Final = Kind(schemes=("gitlab://",), form="gitlab://HOST/PROJECT", backends=("http",))
KINDS: Final = (S3, GCS, AZURE, TFE, GITLAB)


def kind_at(location: str) -> Kind | None:
    """Return the kind of a source or of an origin, or None for a path."""
    return next((kind for kind in KINDS if location.startswith(kind.schemes)), None)


def names_mirrored_state(backend: object) -> bool:
    """Return whether a refresh can find a backend's states. GitLab's block is usually empty."""
    return kind_of_backend(backend) not in (None, GITLAB)


def kind_of_backend(backend: object) -> Kind | None:
    """Return the kind of source that a type of backend may write to."""
    return next((kind for kind in KINDS if backend in kind.backends), None)
