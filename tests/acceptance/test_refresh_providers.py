"""Refreshes with real providers report every change made by hand, and nothing else."""

import json
from pathlib import Path

import boto3
import pytest

from tests.support.clouds.cloud import PROVIDER, find_mirror, provider_arguments, running_cloud
from tests.support.clouds.refreshing import Refreshing, changes
from tests.support.modules.scoped_plans import skip_checksums
from tests.support.modules.terraform import programs

pytestmark = pytest.mark.slow

CASE = Path(__file__).parents[1] / "cases" / "102-false-drift-after-apply" / "main.tf"
ADMIN = json.dumps(
    {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "*", "Resource": "*"}]}
)


def _apply(terraform, backend, versions, text, providers=None):
    mirror = find_mirror(*(f"hashicorp/{name}" for name in versions))
    for name, version in versions.items():
        if (
            mirror is None
            or not (mirror / "registry.terraform.io/hashicorp" / name / version).exists()
        ):
            pytest.skip(f"KL_TEST_PROVIDER_MIRROR lacks hashicorp/{name} {version}")
    required = {
        name: {"source": f"registry.terraform.io/hashicorp/{name}", "version": version or ">= 0"}
        for name, version in versions.items()
    }
    settings = {"terraform": {"required_providers": required}}
    terraform.write(
        json.dumps(settings | ({"provider": providers} if providers else {})), "providers.tf.json"
    )
    terraform.write(text)
    terraform.find_providers_in(mirror)
    terraform("init")
    skip_checksums(terraform)
    terraform.apply()
    return Refreshing(
        backend.server.database, terraform.folder / ".terraform/providers", backend.name
    )


@pytest.mark.opentofu
def test_providers_that_need_the_schema_call(backend, terraform, tmp_path):
    text = f"""
        resource "random_pet" "a" {{}}
        resource "local_file" "a" {{
          filename = "{tmp_path}/a"
          content  = "a"
        }}
    """
    at = _apply(terraform, backend, {"random": "3.5.1", "local": "2.4.0"}, text)
    for _ in range(2):
        result = at.refresh()
        assert (result.resources_checked, result.failures) == (2, [])


@pytest.mark.costly
@pytest.mark.parametrize("folder", list(programs())[:1], indirect=True)
def test_echoes_are_no_drift_and_hide_no_change(backend, terraform):
    with running_cloud() as cloud:
        endpoints = [dict.fromkeys(("ec2", "iam", "s3", "sts"), cloud)]
        arguments = provider_arguments(cloud) | {
            "endpoints": endpoints,
            "skip_metadata_api_check": "true",
        }
        at = _apply(terraform, backend, {"aws": ""}, CASE.read_text("utf-8"), {"aws": arguments})
        # The copy sees the echoes and the changes in a single refresh.
        copy = Refreshing(at.database, at.mirror, f"{at.name}-copy")
        copy.put(*at.document()["resources"])
        for each in (at, copy):
            each.configure(PROVIDER, arguments)

        assert changes(at.refresh())['aws_security_group.group["untouched"]'] == "computed"
        assert at.drift() == {}

        _change_by_hand(cloud)
        assert (at.refresh().failures, copy.refresh().failures) == ([], [])
    expected = {
        *(f'aws_security_group.group["{name}"]' for name in ("port", "everything", "range")),
        *(f'aws_iam_role.role["{name}"]' for name in ("attached", "inline", "tagged")),
        'aws_vpc_security_group_ingress_rule.https["revoked"]',
        'aws_s3_bucket_versioning.on["suspended"]',
        "aws_route_table.public",
    }
    # The revoked rule and the suspended versioning are findings of their owners alone.
    assert at.drift().keys() == copy.drift().keys() == expected


def _change_by_hand(cloud):
    session = boto3.Session("test", "test", region_name="eu-west-1")
    ec2, iam, s3 = (session.client(name, endpoint_url=cloud) for name in ("ec2", "iam", "s3"))
    groups = {
        g["GroupName"]: g["GroupId"] for g in ec2.describe_security_groups()["SecurityGroups"]
    }

    def rule(group, cidr, *ports):
        permission = {"IpProtocol": "tcp" if ports else "-1", "IpRanges": [{"CidrIp": cidr}]}
        permission |= dict(zip(("FromPort", "ToPort"), ports, strict=False))
        return {"GroupId": groups[group], "IpPermissions": [permission]}

    ec2.authorize_security_group_ingress(**rule("port", "0.0.0.0/0", 443, 443))
    ec2.authorize_security_group_ingress(**rule("everything", "0.0.0.0/0"))
    ec2.authorize_security_group_ingress(**rule("range", "10.0.0.0/8", 0, 443))
    ec2.revoke_security_group_ingress(**rule("revoked", "10.0.0.0/8", 443, 443))
    [(table, gateway)] = [
        (table["RouteTableId"], route["GatewayId"])
        for table in ec2.describe_route_tables()["RouteTables"]
        for route in table["Routes"]
        if route["GatewayId"].startswith("igw-")
    ]
    ec2.create_route(RouteTableId=table, GatewayId=gateway, DestinationCidrBlock="192.0.2.0/24")
    admin = iam.create_policy(PolicyName="admin", PolicyDocument=ADMIN)["Policy"]["Arn"]
    iam.attach_role_policy(RoleName="attached", PolicyArn=admin)
    iam.put_role_policy(RoleName="inline", PolicyName="extra", PolicyDocument=ADMIN)
    iam.tag_role(RoleName="tagged", Tags=[{"Key": "audited", "Value": ""}])
    s3.put_bucket_versioning(Bucket="suspended", VersioningConfiguration={"Status": "Suspended"})
