"""The small states that the examples in the documentation are about."""

import random
from typing import Final

from tests.support.servers.service import Server
from tests.support.states.documents import Json, instance, resource, state

AWS: Final = 'provider["registry.terraform.io/hashicorp/aws"]'
DNS: Final = 'resource "terraform_data" "dns" {{ input = {}.vpc_id }}\n'
# A Terraform folder that needs no cloud.
FOLDER: Final = {
    "backend.tf": """\
terraform {
  backend "http" {
    address        = "http://127.0.0.1:8080/v1/states/NAME"
    lock_address   = "http://127.0.0.1:8080/v1/states/NAME"
    unlock_address = "http://127.0.0.1:8080/v1/states/NAME"
  }
}
""",
    "network.tf": 'module "network" { source = "./network" }\n',
    "network/main.tf": """\
resource "terraform_data" "vpc" { input = "10.0.0.0/16" }
output "vpc_id" { value = terraform_data.vpc.id }
""",
    "dns.tf": DNS.format("module.network"),
}
DATABASE: Final = {"id": "db-1", "engine": "postgres", "password": "correct horse"}
_VPC: Final = "module.network.aws_vpc.main"
_SUBNETS: Final = "module.network.aws_subnet.private"
_OUTPUTS: Final = {
    "database_password": {"value": "correct horse", "type": "string", "sensitive": True},
    "subnet_ids": {"value": ["subnet-1", "subnet-2"], "type": ["list", "string"]},
    "vpc_id": {"value": "vpc-1", "type": "string"},
}


def _aws(kind: str, name: str, *instances: Json, **members: str) -> Json:
    return resource(name, *instances, type=f"aws_{kind}", provider=AWS, **members)


def _network() -> tuple[Json, Json]:
    subnets = [
        instance({"id": f"subnet-{key + 1}"}, index_key=key, dependencies=[_VPC]) for key in (0, 1)
    ]
    return (
        _aws("vpc", "main", instance({"id": "vpc-1"}), module="module.network"),
        _aws("subnet", "private", *subnets, module="module.network"),
    )


def _database(*, public: bool) -> Json:
    made = instance(
        DATABASE | {"publicly_accessible": public},
        dependencies=[_SUBNETS, _VPC],
        sensitive_attributes=[[{"type": "get_attr", "value": "password"}]],
    )
    return _aws("db_instance", "main", made)


def _server(size: str) -> Json:
    needs = ["aws_db_instance.main", _SUBNETS, _VPC]
    return _aws(
        "instance", "web", instance({"id": "i-1", "instance_type": size}, dependencies=needs)
    )


def _bucket(name: str) -> Json:
    return _aws("s3_bucket", name, instance({"id": name}))


def add_prod(server: Server) -> None:
    """Write `prod`: three versions of two people."""
    last = (*_network(), _database(public=False), _server("t3.large"))
    versions = (
        ("ann@ci", *_network(), _database(public=True), _server("t3.small"), _bucket("logs")),
        ("bob@laptop", *_network(), _database(public=True), _server("t3.large"), _bucket("logs")),
        (
            "ann@ci",
            *last,
            _aws("sqs_queue", "orders", instance({"id": "orders", "tags": {"team": "shop"}})),
        ),
    )
    for serial, (who, *resources) in enumerate(versions, start=1):
        _write(server, "prod", who, state(serial, *resources, outputs=_OUTPUTS))


def add_buckets(server: Server, name: str) -> None:
    """Write a state with some buckets."""
    buckets = map(_bucket, ("archive", "assets", "backup", "logs"))
    document = state(1, *_network(), _database(public=True), *buckets)
    _write(server, name, "ann@ci", document)


def _write(server: Server, name: str, who: str, document: Json) -> None:
    headers = {"Kilolock-Actor": who}
    answer = server.client.post(f"/v1/states/{name}?source=import", json=document, headers=headers)
    assert answer.status_code == 200, answer.text


def add_leak(server: Server, name: str) -> None:
    """Write a state that once had another password, and a long history. Another one is deleted."""
    for serial in range(1, 13):
        secret = "correct horse" if serial < 9 else "battery staple"
        database = _aws("db_instance", "orders", instance({"password": secret}))
        page = _aws("s3_object", "page", instance({"content": random.randbytes(150_000).hex()}))
        _write(server, name, "ann@ci", state(serial, database, page))
    server.call("set_tag", state=name, tag="before-migration", version="v3")
    server.superuser.execute(
        "update kl_internal.state_versions set created_at = now() - interval '100 days'"
    )
    _write(server, "preview-7", "ann@ci", state(1, _aws("vpc", "main", instance())))
    server.call("delete_state", state="preview-7")
    server.superuser.execute(
        "update kl_internal.states set deleted_at = deleted_at - interval '100 days'"
    )


def add_database(server: Server, name: str) -> None:
    """Write the state that the protocol is explained with."""
    key, vpc = "aws_kms_key.main", "aws_vpc.main"
    database = instance({"identifier": "prod-db"}, dependencies=[key], private="eyJ9")
    document = state(
        47,
        _aws("kms_key", "main", instance({"id": "k-1"})),
        _aws("db_instance", "primary", database, module="module.db"),
        _aws("eip", "old", instance({"id": "e-1"})),
        _aws("vpc", "main", instance({"id": "vpc-1"})),
        _aws("subnet", "a", instance({"id": "subnet-1"}, dependencies=[vpc])),
        outputs={"url": {"value": "https://example.com", "type": "string"}},
        terraform_version="1.13.4",
    )
    _write(server, name, "ann@ci", document)


def move_to_west(server: Server, name: str) -> None:
    """Let one of the buckets belong to another provider block."""
    document = server.backend(name).get().json()
    document["serial"] += 1
    next(block for block in document["resources"] if block["name"] == "archive")["provider"] += (
        ".west"
    )
    _write(server, name, "ann@ci", document)


def schema(**attributes: str) -> Json:
    """Return the schema of a type of the simulated provider."""
    members = [{"name": name, "type": kind, "optional": True} for name, kind in attributes.items()]
    return {"version": 0, "block": {"attributes": members, "block_types": []}}


# What the stub answers as hashicorp/aws: somebody has changed the database, and deleted a bucket.
CHANGED_CLOUD: Final = {
    "tls": True,
    "provider_schema": schema(region="string", access_key="string", secret_key="string"),
    "schemas": {
        "aws_vpc": schema(id="string"),
        "aws_subnet": schema(id="string"),
        "aws_s3_bucket": schema(id="string"),
        "aws_db_instance": schema(
            id="string", engine="string", password="string", publicly_accessible="bool"
        ),
    },
    "reads_by_id": {
        "db-1": {"new_state_json": DATABASE | {"publicly_accessible": False}},
        "logs": {"new_state_msgpack_hex": "c0"},
    },
}
