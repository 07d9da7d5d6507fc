"""Make Terraform present the ID of its run to the server (sql/functions/locks/pass_lock.sql).

Terraform takes the backend's addresses from the plan file, so it applies a copy of that file whose
addresses have the ID. That works with any credentials, and no child process inherits it.

An encrypted plan file cannot be edited. Its Terraform gets the ID at the end of its user name,
which works only if the backend takes that name from the environment.
"""

from pathlib import Path
from zipfile import ZipFile, is_zipfile

import msgpack

from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.runs import Run
from pyengine.client.terraform import tfplan_pb2 as proto
from pyengine.client.terraform.plan_file import UNREADABLE
from pyengine.errors import KilolockError
from pyengine.settings.backend_block import initialized_backend
from pyengine.settings.state_url import RUN_PARAMETER, with_parameter


def identify(root: RootModule, run: Run, plan: Path, apply_id: str) -> tuple[Path, dict[str, str]]:
    """Return the plan file and the further environment variables for the Terraform of a run."""
    if not is_zipfile(plan):
        return plan, {"TF_HTTP_USERNAME": f"{_read_username(root)}+{RUN_PARAMETER}={apply_id}"}

    copy = run.directory / "identified-plan"
    copy.touch(mode=0o600)  # it has secrets
    try:
        with ZipFile(plan) as original, ZipFile(copy, "w") as parts:
            for name in original.namelist():
                content = original.read(name)
                if name == "tfplan":  # in protobuf, an appended field replaces the earlier one
                    content += _encode_backend(root, content, apply_id)
                parts.writestr(name, content)
    except UNREADABLE as exc:
        raise KilolockError("invalid_request", "the plan file has an unknown format") from exc
    return copy, {}


def _encode_backend(root: RootModule, encoded_plan: bytes, apply_id: str) -> bytes:
    """Return a plan with nothing but the backend of another, whose addresses name the run."""
    config = msgpack.unpackb(proto.Plan.FromString(encoded_plan).backend.config.msgpack)
    for name in ("address", "lock_address"):
        if address := config[name] or root.backend.address(name):
            config[name] = with_parameter(address, RUN_PARAMETER, apply_id)
    backend = proto.Backend(config=proto.Value(msgpack=msgpack.packb(config)))
    return bytes(proto.Plan(backend=backend).SerializeToString())


def _read_username(root: RootModule) -> str:
    """Return the user name that Terraform would send. Raise if kl cannot replace it."""
    environ = root.binary.environment()
    backend = initialized_backend(root.directory, environ) or {}
    has_header = "authorization" in map(str.lower, root.settings.headers)
    if backend.get("username") or has_header or "@" in str(root.settings.state_url).split("/")[2]:
        raise KilolockError(
            "invalid_configuration",
            "with an encrypted plan, the policies need the backend's credentials in"
            " TF_HTTP_USERNAME and TF_HTTP_PASSWORD; move them there, and run: tofu init"
            " -reconfigure",
        )
    return environ.get("TF_HTTP_USERNAME") or "kl"
