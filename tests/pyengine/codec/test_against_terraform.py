"""The codec writes what the real terraform stores for the same answers, byte for byte."""

import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

import msgspec
import pytest
from hypothesis import HealthCheck, Phase, given, settings

from pyengine.codec import Codec, DynamicValue
from tests.provider_stub.install import install_stub
from tests.pyengine.codec.strategies import schemas_and_values

TERRAFORM = shutil.which("terraform") or ""
SOURCE = "registry.terraform.io/acme/widget"
CLI_CONFIGURATION = """
provider_installation {{
  filesystem_mirror {{
    path = "{mirror}"
  }}
}}
"""


def draw_cases(number: int) -> dict[str, tuple[dict[str, Any], bytes]]:
    """Return schemas and state JSON by resource type, the same ones every time."""
    cases: dict[str, tuple[dict[str, Any], bytes]] = {}

    @settings(
        max_examples=number,
        derandomize=True,
        database=None,
        deadline=None,
        phases=[Phase.generate],
        suppress_health_check=list(HealthCheck),
    )
    @given(schemas_and_values())
    def collect(case: tuple[dict[str, Any], bytes]) -> None:
        cases[f"widget_t{len(cases)}"] = case

    collect()
    return cases


def refresh(folder: Path, mirror: Path, state: dict[str, Any]) -> bytes:
    """Let terraform refresh a state; return the new one."""
    (folder / "cli.tfrc").write_text(CLI_CONFIGURATION.format(mirror=mirror))
    (folder / "terraform.tfstate").write_text(json.dumps(state))
    configuration = {
        "terraform": {"required_providers": {"widget": {"source": SOURCE}}},
        "resource": {resource["type"]: {"x": {}} for resource in state["resources"]},
    }
    (folder / "main.tf.json").write_text(json.dumps(configuration))
    environment = {
        **os.environ,
        "TF_CLI_CONFIG_FILE": str(folder / "cli.tfrc"),
        "TF_DISABLE_PLUGIN_TLS": "1",
        "CHECKPOINT_DISABLE": "1",
    }
    for command in ("init", "apply -refresh-only -auto-approve"):
        done = subprocess.run(
            [TERRAFORM, *command.split(), "-input=false", "-no-color"],
            cwd=folder,
            env=environment,
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == 0, done.stdout + done.stderr
    return (folder / "terraform.tfstate").read_bytes()


@pytest.mark.skipif(not TERRAFORM, reason="terraform is not installed")
@pytest.mark.slow
def test_attributes_and_sensitive_paths_are_those_of_terraform(tmp_path: Path) -> None:
    cases = draw_cases(150)
    codecs = {name: Codec(json.dumps(schema)) for name, (schema, _) in cases.items()}
    answers = {name: codecs[name].encode(text) for name, (_, text) in cases.items()}
    scenario = {
        "protocol": 6,
        "schemas": {name: schema for name, (schema, _) in cases.items()},
        "reads_by_type": {
            name: {"new_state_msgpack_hex": answer.hex()} for name, answer in answers.items()
        },
    }
    install_stub(tmp_path / "mirror", scenario, source=SOURCE)
    resources = [
        {
            "mode": "managed",
            "type": name,
            "name": "x",
            "provider": f'provider["{SOURCE}"]',
            "instances": [
                {
                    "schema_version": 0,
                    "attributes": json.loads(codec.decode(DynamicValue(codec.encode("{}")))),
                }
            ],
        }
        for name, codec in codecs.items()
    ]
    state = {"version": 4, "terraform_version": "1.11.4", "serial": 1, "lineage": "l"}
    stored = refresh(tmp_path, tmp_path / "mirror", {**state, "resources": resources})
    blocks = msgspec.json.decode(stored, type=State).resources
    assert len(blocks) == len(cases)
    for block in blocks:
        codec, [instance] = codecs[block.type], block.instances
        attributes = msgspec.json.format(bytes(instance.attributes), indent=-1)
        assert codec.decode(DynamicValue(answers[block.type])) == attributes, block.type
        sensitive = msgspec.json.decode(codec.merge_sensitive(attributes, None))
        assert sorted(sensitive, key=str) == sorted(instance.sensitive_attributes, key=str)


class Instance(msgspec.Struct):
    attributes: msgspec.Raw
    sensitive_attributes: list[Any]


class Block(msgspec.Struct):
    type: str
    instances: list[Instance]


class State(msgspec.Struct):
    resources: list[Block]
