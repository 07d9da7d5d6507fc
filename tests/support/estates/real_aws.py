"""States of any size, cut from one that Terraform wrote for public AWS modules on moto.

That state has 428 objects of 1.7 kB on average. To read it, run xzless on real_aws.json.xz.
"""

import hashlib
import json
import lzma
import random
import re
from functools import cache
from pathlib import Path

from tests.support.states.documents import Json, state

_EC2_ID = re.compile(r"\b([a-z]+)-[0-9a-f]{17}\b")


def document(objects: int, name: str) -> Json:
    """Return a state with the real mix of types. `name` makes its IDs and names unique."""
    resources: list[Json] = []
    remaining, copy_no = objects, 0
    while remaining:
        chosen = _choose(remaining, max(1, objects // 10), copy_no)
        resources += _renamed(chosen, f"{name}-{copy_no}")
        remaining -= sum(len(resource["instances"]) for resource in chosen)
        copy_no += 1
    return state(1, *resources) | {
        "terraform_version": _original()["terraform_version"],
        "outputs": _original()["outputs"],
    }


def change_one(document: Json) -> None:
    """Edit a tag of one object."""
    document["serial"] += 1
    tagged = [each for each in _attributes(document, "managed") if each.get("tags_all")]
    attributes = tagged[document["serial"] % len(tagged)]
    for name in ("tags", "tags_all"):
        attributes[name] = (attributes.get(name) or {}) | {"release": str(document["serial"])}


def upgrade_provider(document: Json) -> None:
    """Add an attribute to every object, and turn null tags into empty ones."""
    document["serial"] += 1
    for attributes in _attributes(document, "managed", "data"):
        attributes[f"added_in_{document['serial']}"] = "eu-west-1"
        if "tags" in attributes and attributes["tags"] is None:
            attributes["tags"] = {}


def add_default_tag(document: Json) -> None:
    """Edit every object that can have tags."""
    document["serial"] += 1
    for attributes in _attributes(document, "managed"):
        if "tags_all" in attributes:
            attributes["tags_all"] = (attributes["tags_all"] or {}) | {"cost-center": "4711"}


@cache
def _original() -> Json:
    packed = Path(__file__).with_suffix(".json.xz").read_bytes()
    original: Json = json.loads(lzma.decompress(packed))
    return original


def _choose(objects: int, most_of_one_resource: int, copy_no: int) -> list[Json]:
    """Return resources with at most that many objects, moved into a module of their own."""
    resources = [resource for resource in _original()["resources"] if resource["instances"]]
    random.Random(copy_no).shuffle(resources)
    module, chosen = f"module.copy{copy_no}", []
    for resource in resources:
        instances = resource["instances"][: min(objects, most_of_one_resource)]
        if not instances:
            break
        objects -= len(instances)
        path = f"{module}.{resource['module']}" if "module" in resource else module
        moved = [_with_dependencies_in(module, instance) for instance in instances]
        chosen.append(resource | {"module": path, "instances": moved})
    return chosen


def _with_dependencies_in(module: str, instance: Json) -> Json:
    if "dependencies" not in instance:
        return instance
    return instance | {"dependencies": [f"{module}.{each}" for each in instance["dependencies"]]}


def _renamed(resources: list[Json], name: str) -> list[Json]:
    def own_id(match: re.Match[str]) -> str:
        return f"{match[1]}-0{hashlib.sha256(f'{name} {match[0]}'.encode()).hexdigest()[:16]}"

    text = _EC2_ID.sub(own_id, json.dumps(resources))
    renamed: list[Json] = json.loads(re.sub(r"shop([-/])prod", rf"shop\1{name}", text))
    return renamed


def _attributes(document: Json, *modes: str) -> list[Json]:
    return [
        instance["attributes"]
        for resource in document["resources"]
        if resource["mode"] in modes
        for instance in resource["instances"]
    ]
