"""A provider with Google's model of labels. Run with -m tests.provider_stub.google.

Each bucket is the file BUCKETS/NAME.json. It has three maps of labels:

- `labels` are the object's own.
- `terraform_labels` add the provider's `default_labels`, and a label that names Terraform.
- `effective_labels` are all that the cloud has, which adds a label of its own.

Like the real provider, it has types of the legacy SDK and of the plugin framework.
"""

import json
import os
from pathlib import Path
from typing import Any

from tf import runner
from tf.schema import Attribute, Schema
from tf.types import String

from tests.provider_stub.local import LocalFile, LocalProvider, Servicer

SOURCE = "registry.terraform.io/acme/google"


class Labels(String):
    """A map of strings, which the framework lacks."""

    def tf_type(self) -> bytes:
        return b'["map","string"]'


class Bucket(LocalFile):
    provider: "GoogleProvider"

    @classmethod
    def get_name(cls) -> str:
        return "storage_bucket"

    @classmethod
    def get_schema(cls) -> Schema:
        return Schema(
            attributes=[
                Attribute("name", String(), required=True, requires_replace=True),
                Attribute("storage_class", String(), required=True),
                Attribute("labels", Labels(), optional=True),
                Attribute("terraform_labels", Labels(), computed=True),
                Attribute("effective_labels", Labels(), computed=True),
            ]
        )

    def read(self, ctx: Any, current: Any) -> Any:  # noqa: ARG002 - the framework's signature
        """Like Google's, read only those keys of the first two maps that the state has."""
        live = json.loads(_path(current).read_text())
        labels = live["effective_labels"]
        for name in ("labels", "terraform_labels"):
            live[name] = current[name] and {
                key: labels[key] for key in current[name] & labels.keys()
            }
        return live

    def plan(self, ctx: Any, current: Any, planned: Any) -> Any:  # noqa: ARG002
        foreign = {
            key: value
            for key, value in current["effective_labels"].items()
            if key not in current["terraform_labels"]
        }
        return self._with_labels(planned, foreign)

    def create(self, ctx: Any, planned: Any) -> Any:
        return self.update(ctx, None, self._with_labels(planned, {"goog-managed-by": "storage"}))

    def update(self, ctx: Any, current: Any, planned: Any) -> Any:  # noqa: ARG002
        _path(planned).write_text(json.dumps(planned))
        return planned

    def delete(self, ctx: Any, current: Any) -> None:  # noqa: ARG002
        _path(current).unlink()

    def _with_labels(self, planned: Any, foreign: dict[str, str]) -> Any:
        managed = self.provider.default_labels | (planned["labels"] or {})
        managed["goog-terraform-provisioned"] = "true"
        return planned | {"terraform_labels": managed, "effective_labels": foreign | managed}


class FrameworkBucket(Bucket):
    @classmethod
    def get_name(cls) -> str:
        return "framework_bucket"


def _path(bucket: Any) -> Path:
    return Path(os.environ["BUCKETS"], f"{bucket['name']}.json")


class GoogleProvider(LocalProvider):
    default_labels: dict[str, str]

    def get_model_prefix(self) -> str:
        return "google_"

    def full_name(self) -> str:
        return SOURCE

    def get_provider_schema(self, diags: Any) -> Schema:  # noqa: ARG002
        return Schema(attributes=[Attribute("default_labels", Labels(), optional=True)])

    def configure_provider(self, diags: Any, config: Any) -> None:  # noqa: ARG002
        self.default_labels = config["default_labels"] or {}

    def get_resources(self) -> list[Any]:
        return [Bucket, FrameworkBucket]


class GoogleServicer(Servicer):
    def PlanResourceChange(self, request: Any, context: Any) -> Any:
        answer = super().PlanResourceChange(request, context)
        answer.legacy_type_system = request.type_name == "google_storage_bucket"
        return answer


if __name__ == "__main__":
    runner.ProviderServicer = GoogleServicer
    runner.run_provider(GoogleProvider())
