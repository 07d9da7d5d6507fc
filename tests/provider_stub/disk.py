"""A provider whose cloud is a directory, so that a test can change an object by hand.

Each `disk_item` is the file DISK/NAME.json. An update fails while DISK/refuse exists. Run with
-m tests.provider_stub.disk.
"""

import json
import os
from pathlib import Path
from typing import Any

from tf import runner
from tf.iface import Resource
from tf.schema import Attribute, Schema
from tf.types import Number, String

from tests.provider_stub.local import LocalProvider, Servicer

SOURCE = "registry.terraform.io/acme/disk"


class Item(Resource):
    def __init__(self, provider: Any) -> None:
        self.provider = provider

    @classmethod
    def get_name(cls) -> str:
        return "item"

    @classmethod
    def get_schema(cls) -> Schema:
        return Schema(
            attributes=[
                Attribute("name", String(), required=True),
                Attribute("size", Number(), optional=True),
                Attribute("policy", String(), optional=True, computed=True),
                Attribute("secret", String(), optional=True, computed=True, sensitive=True),
                Attribute("etag", String(), computed=True),
            ]
        )

    def read(self, ctx: Any, current: Any) -> Any:  # noqa: ARG002 - the framework's signature
        path = _path(current["name"])
        return json.loads(path.read_text()) if path.exists() else None

    def create(self, ctx: Any, planned: Any) -> Any:  # noqa: ARG002
        created = {**planned, "policy": "closed", "secret": "first-secret", "etag": "1"}
        _path(planned["name"]).write_text(json.dumps(created))
        return created

    def update(self, ctx: Any, current: Any, planned: Any) -> Any:
        if Path(os.environ["DISK"], "refuse").exists():
            ctx.diagnostics.add_error("access denied")
            return current
        updated = {**current, "size": planned["size"]}
        _path(planned["name"]).write_text(json.dumps(updated))
        return updated

    def upgrade(self, ctx: Any, version: int, old: Any) -> Any:  # noqa: ARG002
        return old

    def delete(self, ctx: Any, current: Any) -> None:  # noqa: ARG002
        _path(current["name"]).unlink(missing_ok=True)


def _path(name: str) -> Path:
    return Path(os.environ["DISK"], f"{name}.json")


class DiskProvider(LocalProvider):
    def get_model_prefix(self) -> str:
        return "disk_"

    def full_name(self) -> str:
        return SOURCE

    def get_resources(self) -> list[Any]:
        return [Item]


class DiskServicer(Servicer):
    """Plan as providers do: an argument that the configuration leaves out keeps its value."""

    def PlanResourceChange(self, request: Any, context: Any) -> Any:
        answer = super().PlanResourceChange(request, context)
        if request.prior_state.msgpack not in (b"", b"\xc0"):
            answer.planned_state.CopyFrom(request.proposed_new_state)
        return answer


if __name__ == "__main__":
    runner.ProviderServicer = DiskServicer
    runner.run_provider(DiskProvider())
