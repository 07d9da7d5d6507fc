"""An estate of many small states that resemble those of the AWS provider.

A state has 50 to 100 objects of about 1 kB, and reads the outputs of one of every 50 states. Every
third has secrets, every fourth has 3 versions, every hundredth has 200, and every tenth has 12
drifted objects. The same number always gives the same state.
"""

import asyncio
import hashlib
import json
from collections.abc import Iterable, Iterator

from pyengine import db, statefile
from pyengine.store import states
from pyengine.store.places import Places
from tests.support.states.documents import Json

_AWS = 'provider["registry.terraform.io/hashicorp/aws"]'
_STAGES = ("prod", "staging", "dev", "test")
_TYPES = ("instance", "security_group", "s3_bucket", "iam_role", "sqs_queue", "route53_record")


def name(no: int) -> str:
    """Return the name of a state."""
    return f"{_STAGES[no % 4]}/{('eu', 'us')[no // 4 % 2]}/service-{no // 8:04}/terraform.tfstate"


def cloud_id(no: int, label: str, index: int = 0) -> str:
    """Return the ID of an instance."""
    return "id-0" + hashlib.sha256(f"{no} {label} {index}".encode()).hexdigest()[:16]


def remote_state(state: str, token: str | None = None) -> Json:
    """Return a data source that reads the outputs of a state, with a sensitive token if given."""
    config = {"address": f"https://kl.example.com/v1/states/{state}"}
    config |= {"password": token} if token else {}
    attributes = {
        "backend": "http",
        "config": {"value": config, "type": ["object", dict.fromkeys(config, "string")]},
    }
    marks = [[{"type": "get_attr", "value": step} for step in ("config", "password")]]
    return {
        "mode": "data",
        "type": "terraform_remote_state",
        "name": "network",
        "provider": 'provider["terraform.io/builtin/terraform"]',
        "instances": [{"attributes": attributes, "sensitive_attributes": marks if token else []}],
    }


def fill(conninfo: str, numbers: Iterable[int], terraform: str = "1.11.4") -> None:
    """Write states, each version in its own transaction."""

    async def write() -> None:
        async with db.Database(conninfo) as pool:
            for no in numbers:
                for source, document in _versions(no, terraform):
                    split = statefile.split(json.dumps(document).encode())
                    caller = db.Caller(actor=f"team-{no % 10}@ci")
                    await states.write_state(Places(pool), caller, name(no), split, source=source)

    asyncio.run(write())


def first_version(no: int) -> Json:
    """Return the document with which a state begins."""
    _, document = next(_versions(no, "1.11.4"))
    return document


def _versions(no: int, terraform: str) -> Iterator[tuple[str, Json]]:
    needs = ["aws_subnet.private", "aws_vpc.main"]
    resources = [_block(no, "vpc", "main", 1, []), _block(no, "subnet", "private", 12, needs[1:])]
    for k in range(36 + no * 7 % 51):
        block = _block(no, _TYPES[k % 6], f"r{k}", 1, needs) | {"module": f"module.m{k % 4}"}
        if no % 3 == 0 and k < 9:
            (instance,) = block["instances"]
            instance["attributes"]["password"] = cloud_id(no, "secret", k)
            instance["sensitive_attributes"] = [[{"type": "get_attr", "value": "password"}]]
        resources.append(block)
    if no:
        resources.append(remote_state(name((no - 1) // 50 * 50)))
    document = {
        "version": 4,
        "terraform_version": terraform,
        "lineage": f"lineage-{no}",
        "outputs": {"vpc_id": {"value": cloud_id(no, "main"), "type": "string"}},
        "resources": resources,
    }
    versions = 1 if no % 4 else 3 if no % 100 else 200
    for serial in range(1, versions + 1):
        resources[2]["instances"][0]["attributes"]["ami"] = f"ami-{serial}"
        yield "import", document | {"serial": serial}
    if no % 10 == 1:
        for subnet in resources[1]["instances"]:
            subnet["attributes"]["tags"] = {"owner": "console"}
        yield "refresh", document | {"serial": versions + 1}


def _block(no: int, kind: str, label: str, count: int, needs: list[str]) -> Json:
    tags = {"Name": f"{label}-{no}", "team": f"team-{no % 10}", "stage": _STAGES[no % 4]}
    cidr = "10.0.0.0/8" if no % 20 else "0.0.0.0/0"
    shared = {
        "tags": tags,
        "tags_all": tags if no % 30 else {},
        "ingress": [{"cidr_blocks": [cidr], "ipv6_cidr_blocks": [], "from_port": 443}],
        "policy": json.dumps([{"Effect": "Allow", "Resource": f"arn:aws:s3:::b{no}/*"}] * 3),
        **{f"optional_setting_{k}": (False, "", [], None)[k % 4] for k in range(14)},
    }
    instances = [
        {
            **({"index_key": index} if count > 1 else {}),
            "schema_version": 1,
            "attributes": {"id": own, "arn": f"arn:aws:{kind}:eu-west-1:{no}:{own}", **shared},
            "sensitive_attributes": [],
            "dependencies": needs,
        }
        for index in range(count)
        for own in [cloud_id(no, label, index)]
    ]
    block = {"mode": "managed", "type": f"aws_{kind}", "name": label, "provider": _AWS}
    return block | {"instances": instances}
