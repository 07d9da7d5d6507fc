"""A large made-up state, for measurements and for tests of query plans."""

from typing import Any

TYPES = ("aws_instance", "aws_s3_bucket", "aws_ebs_volume", "aws_lambda_function", "aws_sqs_queue")
PROVIDER = 'provider["registry.terraform.io/hashicorp/aws"]'
BLOCK = 10  # instances of one resource
MODULES = 107  # a module of 100,000 instances has about 1,000
HUB = "aws_iam_role.hub"
MODULE = 'module.app["r0"]'
FIRST_BLOCK = 52  # where the resources with several instances begin


def document(instances: int, serial: int = 1) -> dict[str, Any]:
    """Return a state of about 1.6 KB per instance: keyed modules, a network that all need, a hub.

    `aws_iam_role.hub` is needed by one resource in a hundred, `aws_vpc.main` by all of them.
    """
    single: list[tuple[str, str, list[str]]] = [
        ("aws_vpc", "main", []),
        ("aws_iam_role", "hub", []),
    ]
    single += [("aws_subnet", f"s{i}", ["aws_vpc.main"]) for i in range(50)]
    resources = [
        _resource(type_, name, None, [_object(name, None, needs)]) for type_, name, needs in single
    ]
    for number in range((instances - len(single)) // BLOCK):
        needs = ["aws_vpc.main", f"aws_subnet.s{number % 50}"]
        needs += [HUB] if number % 100 == 0 else []
        objects = [_object(f"n{number}-{key}", key, sorted(needs)) for key in range(BLOCK)]
        module = f'module.app["r{number % MODULES}"]'
        resources.append(_resource(TYPES[number % len(TYPES)], f"n{number}", module, objects))
    return {
        "version": 4,
        "terraform_version": "1.11.4",
        "serial": serial,
        "lineage": "9f8a4b1c-0000-4000-8000-000000000009",
        "outputs": {"vpc_id": {"value": "vpc-1", "type": "string"}},
        "resources": resources,
        "check_results": None,
    }


def address(block: int, key: int) -> str:
    """Return the address of an instance of a block, counted after the single resources."""
    type_ = TYPES[block % len(TYPES)]
    return f'module.app["r{block % MODULES}"].{type_}.n{block}[{key}]'


def _resource(
    type_: str, name: str, module: str | None, objects: list[dict[str, Any]]
) -> dict[str, Any]:
    header = {"mode": "managed", "type": type_, "name": name, "provider": PROVIDER}
    return ({"module": module} if module else {}) | header | {"instances": objects}


def _object(id_: str, key: int | None, needs: list[str]) -> dict[str, Any]:
    attributes: dict[str, Any] = {
        "id": id_,
        "arn": f"arn:aws:ec2:eu-west-1:123456789012:thing/{id_}",
        "tags": {"Name": id_, "team": f"t{len(id_) % 7}"},
        "password": f"secret-{id_}",
        "size": 100,
        "blocks": [
            {"device": f"/dev/sd{letter}", "volume": f"vol-{id_}-{letter}", "encrypted": True}
            for letter in "abcdef"
        ],
        "rules": [{"port": port, "cidr": "10.0.0.0/8", "note": "x" * 40} for port in range(9)],
    }
    return ({} if key is None else {"index_key": key}) | {
        "schema_version": 1,
        "attributes": attributes,
        "sensitive_attributes": [[{"type": "get_attr", "value": "password"}]],
        "private": "eyJzY2hlbWFfdmVyc2lvbiI6IjEifQ==",
        "dependencies": needs,
    }
