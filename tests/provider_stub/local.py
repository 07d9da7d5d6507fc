"""Resource `local_file` of hashicorp/local: a file that is gone or changed does not exist any more.

For the tutorial, where the real provider cannot be downloaded. Run with
-m tests.provider_stub.local.
"""

import hashlib
import os
from pathlib import Path
from typing import Any

import grpc
import msgspec
from tf import runner
from tf.iface import Provider, Resource
from tf.provider import ProviderServicer
from tf.schema import Attribute, Schema
from tf.types import String

# The framework does not know this variable. The providers that build on this one need it too.
if os.environ.get("TF_DISABLE_PLUGIN_TLS"):
    runner._self_signed_cert = lambda: (b"", grpc.insecure_server_credentials())


class LocalFile(Resource):
    def __init__(self, provider: Provider) -> None:
        self.provider = provider

    @classmethod
    def get_name(cls) -> str:
        return "file"

    @classmethod
    def get_schema(cls) -> Schema:
        return Schema(
            attributes=[
                Attribute("id", String(), computed=True),
                Attribute("filename", String(), required=True, requires_replace=True),
                Attribute("content", String(), required=True, requires_replace=True),
            ]
        )

    def read(self, ctx: Any, current: Any) -> Any:  # noqa: ARG002 - the framework's signature
        path = Path(current["filename"])
        return current if path.exists() and _digest(path) == current["id"] else None

    def create(self, ctx: Any, planned: Any) -> Any:  # noqa: ARG002
        path = Path(planned["filename"])
        path.write_text(planned["content"], encoding="utf-8")
        return {**planned, "id": _digest(path)}

    def update(self, ctx: Any, current: Any, planned: Any) -> Any:
        raise NotImplementedError  # every change replaces the file

    def upgrade(self, ctx: Any, version: int, old: Any) -> Any:  # noqa: ARG002
        return old

    def delete(self, ctx: Any, current: Any) -> None:  # noqa: ARG002
        Path(current["filename"]).unlink(missing_ok=True)


def _digest(path: Path) -> str:
    return hashlib.sha1(path.read_bytes()).hexdigest()  # noqa: S324 - as the real one does it


class LocalProvider(Provider):
    def get_model_prefix(self) -> str:
        return "local_"

    def full_name(self) -> str:
        return "registry.terraform.io/hashicorp/local"

    def get_provider_schema(self, diags: Any) -> Schema:  # noqa: ARG002
        return Schema(attributes=[])

    def validate_config(self, diags: Any, config: Any) -> None:
        pass

    def configure_provider(self, diags: Any, config: Any) -> None:
        pass

    def get_data_sources(self) -> list[Any]:
        return []

    def get_resources(self) -> list[Any]:
        return [LocalFile]


class Servicer(ProviderServicer):
    """The framework forgets to say that an object is gone."""

    def ReadResource(self, request: Any, context: Any) -> Any:
        answer = super().ReadResource(request, context)
        if not answer.new_state.msgpack and not answer.diagnostics:
            answer.new_state.msgpack = msgspec.msgpack.encode(None)
        return answer


if __name__ == "__main__":
    runner.ProviderServicer = Servicer
    runner.run_provider(LocalProvider())
