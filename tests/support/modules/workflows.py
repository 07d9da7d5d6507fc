"""Random configurations and commands for terraform, and what must be equal after them."""

import json
import random
import re
from typing import Any

from tests.support.modules.terraform import Terraform
from tests.support.states.documents import Json
from tests.support.states.equality import parse

_NAMES = ("a", "b", "c", "output")
_VALUES = (
    "", "é\u2028</a>&", 'q"\\n\n', "$${x} %%{y}", "0", 0, -0.5, 1.5e-7, 12345678901234567890123,
    True, None, [], {}, [1, "1", None], {"a.b": [{}], "": 0},
)  # fmt: skip
_KEYS = ("x", "x.y", 'q"', "$${z}", "é", "0")
_UUID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_MODULES = [("", "", "."), ("m", "./m", "m"), ("m.n", "./n", "m/n")]


class Workflow:
    """What somebody does with one state. The same seed gives the same steps."""

    def __init__(self, seed: int) -> None:
        """Begin without a configuration."""
        self._random = random.Random(seed)
        self._declared: list[str] = []
        self._tainted = ""

    def next_command(self, addresses: list[str], *folders: Terraform) -> tuple[str, ...]:
        """Return a command for these addresses. Its configuration is written to the folders."""
        command = self._command(addresses) if addresses else ("apply", "-auto-approve")
        if command[0] == "apply":
            for name, content in self._configuration().items():
                for folder in folders:
                    folder.write(json.dumps(content), name)
        return command

    def _command(self, addresses: list[str]) -> tuple[str, ...]:
        pick = self._random.choice
        address = pick(addresses)
        missing = [name for name in self._declared if name not in addresses]
        if missing and self._random.random() < 0.5:
            return ("import", pick(missing), "11111111-2222-3333-4444-555555555555")
        if self._tainted in addresses:
            address, self._tainted = self._tainted, ""
            return ("untaint", address)
        without_key = re.sub(r"\[[^]]*\]$", "", address)
        command = pick(
            [
                ("apply", "-auto-approve"),
                ("apply", "-auto-approve"),
                ("apply", "-auto-approve", f"-target={address}"),
                ("apply", "-auto-approve", f"-replace={address}"),
                ("apply", "-auto-approve", "-refresh-only"),
                ("apply", "-auto-approve", "-destroy", f"-target={address}"),
                ("destroy", "-auto-approve"),
                ("taint", address),
                ("state", "rm", address),
                ("state", "mv", address, without_key + pick(['["new"]', "[7]", ""])),
                ("state", "mv", address, f"module.new.{address}"),
            ]
        )
        if command[0] == "taint":
            self._tainted = address
        return command

    def _configuration(self) -> dict[str, Json]:
        chosen = self._random.sample(_NAMES, self._random.randint(1, 4))
        secret = {"secret": {"default": "hunter2", "sensitive": True}}
        resources = self._resources(chosen)
        self._declared = [
            f"terraform_data.{name}"
            for name, resource in resources.items()
            if not {"count", "for_each"} & resource.keys()
        ]
        main: Json = {
            "variable": secret | {"one": {"default": 1}},
            "resource": {"terraform_data": resources},
            "module": {"m": {"source": "./m", "word": self._value([]), **self._repeated()}},
            "output": {
                name: {"value": self._value(chosen), "sensitive": True}
                for name in self._random.sample(_NAMES, 2)
            },
            "check": {
                name: {
                    "assert": {"condition": f"${{var.one == {right}}}", "error_message": "not one"}
                }
                for name, right in (("one", 1), ("other", self._random.randint(1, 2)))
            },
        }
        below: Json = {
            "variable": secret | {"word": {}},
            "resource": {"terraform_data": self._resources(["x"])},
        }
        call = {"source": "./n", "word": "${terraform_data.x}", **self._repeated()}
        return {
            # What `init` would write.
            ".terraform/modules/modules.json": {
                "Modules": [{"Key": k, "Source": s, "Dir": d} for k, s, d in _MODULES]
            },
            "main.tf.json": main,
            "m/main.tf.json": below | {"module": {"n": call}},
            "m/n/main.tf.json": below | {"output": {"word": {"value": "${var.word}"}}},
        }

    def _resources(self, names: list[str]) -> Json:
        made: Json = {}
        for name in names:
            made[name] = {"input": self._value(list(made))} | self._repeated()
            if self._random.random() < 0.3:
                made[name]["triggers_replace"] = self._value(list(made)[:-1])
            if self._random.random() < 0.3:
                made[name]["lifecycle"] = {"create_before_destroy": True}
            if self._random.random() < 0.03:
                made[name]["provisioner"] = {"local-exec": {"command": "exit 1"}}
        return made

    def _repeated(self) -> Json:
        keys = self._random.sample(_KEYS, self._random.randint(0, 3))
        return self._random.choice(
            [{}, {"count": len(keys)}, {"for_each": f"${{toset({_hcl(keys)})}}"}]
        )

    def _value(self, others: list[str]) -> Any:  # noqa: ANN401 - any JSON
        if self._random.random() < 0.1:
            return {"password": "${var.secret}"}
        if others and self._random.random() < 0.5:
            return {"of": f"${{terraform_data.{self._random.choice(others)}}}"}
        return self._random.choice(_VALUES)


def comparable(document: bytes) -> str:
    """Return a document without what differs between two runs, such as ids, serial and order."""
    state = parse(document)
    for name in ("serial", "lineage"):
        state.pop(name)
    for check in state["check_results"] or []:
        check["objects"] = _sorted(check["objects"] or [])
    state["check_results"] = _sorted(state["check_results"] or [])
    for resource in state["resources"]:
        for instance in resource["instances"]:
            instance["sensitive_attributes"] = _sorted(instance["sensitive_attributes"])
            if "identity" not in instance:
                instance.pop("identity_schema_version", None)  # 0, and some releases leave it out
            if "deposed" in instance:
                instance["deposed"] = "a random key"
        resource["instances"] = _sorted(resource["instances"])
    state["resources"] = _sorted([r for r in state["resources"] if r["instances"]])
    numbers: dict[str, str] = {}
    text = json.dumps(state, indent=1, sort_keys=True)
    return _UUID.sub(lambda found: numbers.setdefault(found[0], f"id {len(numbers)}"), text)


def has_empty_blocks(document: bytes) -> bool:
    """Tell whether a state has a resource without instances, as OpenTofu leaves it at times."""
    return any(not resource["instances"] for resource in parse(document)["resources"])


def _sorted(values: list[Any]) -> list[Any]:
    return sorted(values, key=lambda value: _UUID.sub("", json.dumps(value, sort_keys=True)))


def _hcl(keys: list[str]) -> str:
    return json.dumps(keys, ensure_ascii=False)
