"""An AWS estate with two years of imported history. The same number always gives the same state.

A state has about 130 objects of 1 kB in one of 12 accounts and 3 regions, and 3 to 9 versions.
Among 30 states, one has the VPC that the others use, one has 250 versions, one has a deposed
object, and one is deleted. Every tenth is on Terraform 1.5, every second lacks the `region` of the
AWS provider 6, and every third was applied today. One in 100 is encrypted.
"""

import hashlib
import json
import random
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from tests.support.servers.service import Server
from tests.support.states.documents import (
    ENCRYPTED,
    Json,
    instance,
    lock_info,
    output,
    remote_state,
    resource,
    state,
)

NOW: Final = datetime.now(UTC)
STRANGER: Final = "999999999999"
_AWS: Final = 'provider["registry.terraform.io/hashicorp/aws"]'
_SIZES: Final = ("t3.small", "t3.large", "m6i.large", "m7g.xlarge")
_FAILED_CHECK: Final = {
    "object_kind": "check",
    "config_addr": "check.up",
    "status": "fail",
    "objects": [{"object_addr": "check.up", "status": "fail"}],
}
# Most attributes of a real object are unset.
_UNSET: Final[Json] = {f"optional_setting_{no}": (False, 0, [], None)[no % 4] for no in range(24)}


@dataclass(frozen=True)
class Version:
    """One document of a state."""

    written_at: datetime
    # The holder of the lock. An imported version has none.
    author: str | None
    body: bytes


@dataclass(frozen=True)
class DatedState:
    """One state of the estate."""

    no: int
    # The number of modules, of 13 objects each.
    services: int = 10

    @property
    def team(self) -> str:
        return f"team-{self.no % 7}"

    @property
    def name(self) -> str:
        return f"{self.team}/service-{self.no:03}"

    @property
    def account(self) -> str:
        return str(100_000_000_000 + self.no % 12)

    @property
    def region(self) -> str:
        return ("eu-west-1", "us-east-1", "eu-central-1")[self.no % 3]

    @property
    def network(self) -> "DatedState":
        return DatedState(self.no // 30 * 30)

    @property
    def is_deleted(self) -> bool:
        return self.no % 30 == 6

    @property
    def is_encrypted(self) -> bool:
        return self.no % 100 == 9

    def cloud_id(self, prefix: str, label: str) -> str:
        digest = hashlib.sha256(f"{self.no} {prefix} {label}".encode()).hexdigest()
        return f"{prefix}-0{digest[:16]}"

    def arn(self, service: str, path: str) -> str:
        region = "" if service == "iam" else self.region
        return f"arn:aws:{service}:{region}:{self.account}:{path}"


def upload(server: Server, dated: DatedState) -> None:
    """Import the history of a state, and then write today's version as Terraform does."""
    backend = server.backend(dated.name)
    if dated.is_encrypted:
        backend.post(ENCRYPTED).raise_for_status()
        return
    history = list(versions(dated))
    imported = [version for version in history if version.author is None]
    for no, version in enumerate(imported):
        origin = {
            "location": f"s3://acme-states/{dated.name}.tfstate",
            "revision": f"r{no}",
            "after": f"r{no - 1}" if no else None,
            "written_at": version.written_at.isoformat(),
            "is_latest": version is imported[-1],
        }
        response = backend.post(version.body, source="import", migrated_from=json.dumps(origin))
        response.raise_for_status()
    if author := history[-1].author:
        lock = lock_info(f"lock-{dated.no}", Who=author)
        backend.lock(lock).raise_for_status()
        backend.post(history[-1].body, lock["ID"]).raise_for_status()
        backend.unlock(lock).raise_for_status()
    if dated.is_deleted:
        backend.delete().raise_for_status()


def versions(dated: DatedState) -> Iterator[Version]:
    """Yield the versions of a state that is not encrypted, from the oldest."""
    chance = random.Random(dated.no)
    count = 250 if dated.no % 30 == 13 else chance.randint(3, 9)
    newest_age = 200 if dated.no % 6 == 2 else 8
    ages = sorted((chance.uniform(newest_age, 720) for _ in range(count)), reverse=True)
    # Every third service is added later.
    first_serials = [chance.randint(1, count) if no % 3 == 1 else 1 for no in range(dated.services)]

    blocks = _network(dated)
    for serial, age in enumerate(ages, start=1):
        for no, first_serial in enumerate(first_serials):
            if first_serial == serial:
                blocks += _service(dated, no)
        _edit(blocks, serial, chance)
        if serial == count and dated.no % 30 == 5:
            _add_deposed_group(dated, blocks)
        yield Version(NOW - timedelta(days=age), None, _document(dated, serial, blocks))

    if dated.no % 3 == 1:
        blocks = [block for block in blocks if block["name"] != "logs"]
        _edit(blocks, count + 1, chance)
        yield Version(NOW, f"{dated.team}@ci", _document(dated, count + 1, blocks))


def _document(dated: DatedState, serial: int, blocks: list[Json]) -> bytes:
    document = state(
        serial,
        *blocks,
        lineage=f"lineage-{dated.no}",
        terraform_version="1.5.7" if dated.no % 10 == 7 else "1.11.4",
        outputs={"vpc_id": output(dated.network.cloud_id("vpc", "main"))},
        check_results=[_FAILED_CHECK] if dated.no % 10 == 2 else None,
    )
    return json.dumps(document).encode()


def _edit(blocks: list[Json], serial: int, chance: random.Random) -> None:
    """Resize a server, and change a tag of four objects, or sometimes of all."""
    objects = [block["instances"][0]["attributes"] for block in blocks]
    servers = [each for each in objects if "instance_type" in each]
    chance.choice(servers)["instance_type"] = chance.choice(_SIZES)
    tagged = [each for each in objects if "tags_all" in each]
    for each in tagged if chance.random() < 0.1 else chance.sample(tagged, 4):
        each["tags_all"]["release"] = f"r{serial}"


def _add_deposed_group(dated: DatedState, blocks: list[Json]) -> None:
    group = next(block for block in blocks if block["type"] == "aws_security_group")
    attributes = group["instances"][0]["attributes"] | _in_ec2(dated, "sg", "deposed")
    group["instances"].append(instance(attributes, deposed="00c0ffee"))


def _network(dated: DatedState) -> list[Json]:
    """Return the VPC, or the data sources that look it up in another account."""
    vpc = _in_ec2(dated.network, "vpc", "main") | {"cidr_block": "10.0.0.0/16"}
    if dated.no == dated.network.no:
        return [_block(dated, "aws_vpc.main", **vpc)]
    lookup = resource("shared", instance(vpc), mode="data", type="aws_vpc", provider=_AWS)
    return [lookup, remote_state(dated.network.name)]


def _service(dated: DatedState, no: int) -> list[Json]:
    """Return the blocks of a module. Every third one has all the faults that an audit looks for."""
    label = f"app-{dated.no}-{no}"
    is_faulty = (dated.no + no) % 3 == 0
    blocks = [
        *_server(dated, label, is_faulty=is_faulty),
        *_bucket(dated, label, is_faulty=is_faulty),
        *_permissions(dated, label, is_faulty=is_faulty),
    ]
    for block in blocks[1:]:
        block["instances"][0]["dependencies"] = [f"module.app{no}.aws_security_group.web"]
    return [block | {"module": f"module.app{no}"} for block in blocks]


def _server(dated: DatedState, label: str, *, is_faulty: bool) -> Iterator[Json]:
    group, server = _in_ec2(dated, "sg", label), _in_ec2(dated, "i", label)
    ssh = {"from_port": 22, "cidr_blocks": ["0.0.0.0/0" if is_faulty else "10.0.0.0/8"]}
    vpc_id = dated.network.cloud_id("vpc", "main")
    yield _block(dated, "aws_security_group.web", **group, vpc_id=vpc_id, ingress=[ssh])
    yield _block(
        dated,
        "aws_instance.web",
        **server,
        instance_type=_SIZES[0],
        vpc_security_group_ids=[group["id"]],
    )
    for name in ("data", "logs"):
        volume = _in_ec2(dated, "vol", f"{label} {name}")
        yield _block(dated, f"aws_ebs_volume.{name}", **volume, encrypted=not is_faulty)
        if name == "data" or not is_faulty:
            yield _block(
                dated,
                f"aws_volume_attachment.{name}",
                id=f"vai-{label}-{name}",
                volume_id=volume["id"],
                instance_id=server["id"],
            )


def _bucket(dated: DatedState, label: str, *, is_faulty: bool) -> Iterator[Json]:
    yield _block(dated, "aws_s3_bucket.files", id=label, bucket=label, arn=f"arn:aws:s3:::{label}")
    yield _block(
        dated,
        "aws_s3_bucket_versioning.files",
        id=label,
        bucket=label,
        versioning_configuration=[{"status": "Suspended" if is_faulty else "Enabled"}],
    )


def _permissions(dated: DatedState, label: str, *, is_faulty: bool) -> Iterator[Json]:
    principal = f"arn:aws:iam::{STRANGER if is_faulty else dated.account}:root"
    trust = _allow(Action="sts:AssumeRole", Principal={"AWS": principal})
    access = _allow(Action="*" if is_faulty else "s3:GetObject", Resource=f"arn:aws:s3:::{label}/*")
    role_arn, policy_arn = dated.arn("iam", f"role/{label}"), dated.arn("iam", f"policy/{label}")
    for name, text in (("trust", trust), ("access", access)):
        yield _block(dated, f"aws_iam_policy_document.{name}", id="1", json=text) | {"mode": "data"}
    yield _block(dated, "aws_iam_role.app", id=label, arn=role_arn, assume_role_policy=trust)
    yield _block(dated, "aws_iam_policy.app", id=policy_arn, arn=policy_arn, policy=access)
    yield _block(dated, "aws_iam_role_policy_attachment.app", id=label, policy_arn=policy_arn)


def _allow(**fields: object) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **fields}]})


def _in_ec2(dated: DatedState, prefix: str, label: str) -> Json:
    kind = {"i": "instance", "sg": "security-group", "vol": "volume", "vpc": "vpc"}[prefix]
    own_id = dated.cloud_id(prefix, label)
    return {"id": own_id, "arn": dated.arn("ec2", f"{kind}/{own_id}")}


def _block(dated: DatedState, address: str, **attributes: Any) -> Json:  # noqa: ANN401 - any JSON
    """Return a resource of the AWS provider. One with an ARN also has tags."""
    kind, name = address.split(".")
    if "arn" in attributes:
        default_tags = {} if dated.no % 9 == 0 else {"team": dated.team}
        attributes |= {"tags": {"Name": name}, "tags_all": {"Name": name} | default_tags}
    if dated.no % 2 == 0 and not kind.startswith("aws_iam_"):
        attributes["region"] = dated.region
    return resource(name, instance(attributes | _UNSET), type=kind, provider=_AWS)
