"""The backend configuration that `terraform init` recorded, and its copy for a slice.

The server offers a slice at the state's URL with ?slice=NAME. To plan against one, kl writes a copy
of the record with that URL into a temporary TF_DATA_DIR. Terraform then uses the slice without
another `init`, and the real record stays as it is.
"""

import os
from pathlib import Path
from typing import Any, Final

import msgspec

from pyengine.errors import KilolockError
from pyengine.hcl.module_directory import init_record
from pyengine.settings.state_url import with_slice

STATE_FILE: Final = "terraform.tfstate"  # of the local backend
RECORD: Final = "terraform.tfstate"  # in the directory `.terraform`
# With this `retry_max`, Terraform waits for over four minutes while the server is unreachable.
RETRIES: Final = 12
# The backend takes its addresses from these variables if the configuration has none.
ADDRESSES: Final = {
    "address": "TF_HTTP_ADDRESS",
    "lock_address": "TF_HTTP_LOCK_ADDRESS",
    "unlock_address": "TF_HTTP_UNLOCK_ADDRESS",
}


class BackendRecord:
    """The record of an `http` backend."""

    def __init__(self, data: Path) -> None:
        """Read the record in `data`, the `.terraform` directory."""
        record = init_record(data)
        if record is None:
            raise KilolockError("invalid_configuration", f"cannot read {data / RECORD}; run init")
        self._record = record

    def address(self, name: str) -> str | None:
        """Return "address", "lock_address" or "unlock_address" of the backend."""
        return self._record["backend"]["config"].get(name) or os.environ.get(ADDRESSES[name])

    def for_slice(self, slice_name: str) -> bytes:
        """Return the record with the addresses of a slice.

        The backend block stays in the configuration. So Terraform itself notices if it was edited
        since `init`.
        """
        config = self._record["backend"]["config"]
        changed: dict[str, Any] = {
            name: with_slice(address, slice_name)
            for name in ADDRESSES
            if (address := self.address(name))
        }
        changed["retry_max"] = max(RETRIES, config.get("retry_max") or 0)
        backend = self._record["backend"] | {"config": config | changed}
        return msgspec.json.encode(self._record | {"backend": backend})
