"""kl refresh -unmanaged with the real provider, on moto."""

import json
import re
from fnmatch import fnmatch

import pytest

from tests.support.clouds.cloud import running_cloud
from tests.support.clouds.hand_made import SECRET, TAGS, Hands
from tests.support.clouds.listing import let_time_pass, remove_everything
from tests.support.clouds.live_cloud import LiveCloud, with_checksums
from tests.support.modules.scoped_plans import kl
from tests.support.modules.terraform import programs
from tests.support.network.chat import running_chat
from tests.support.project.pages import PAGES

pytestmark = [
    pytest.mark.slow,
    pytest.mark.parametrize("folder", list(programs())[:1], indirect=True),
]

PROVIDER = """
provider "aws" {
  region                      = "eu-west-1"
  s3_use_path_style           = true
  skip_credentials_validation = true
  skip_requesting_account_id  = true
}
"""
MANAGED = """
resource "aws_cloudwatch_log_group" "hidden" { name = sensitive("/hidden") }
resource "aws_kms_key" "main" {}
resource "aws_iam_user" "ci" { name = "ci" }
"""
# The permissions of the requests that do not name their action.
PERMISSIONS = {
    "apigateway:GET /*": "apigateway:GET",
    "cloudfront:GET /*/distribution": "cloudfront:ListDistributions",
    "cloudfront:GET /*/distribution/*": "cloudfront:GetDistribution",
    "eks:GET /clusters": "eks:ListClusters",
    "kafka:GET /v1/clusters": "kafka:ListClusters",
    "lambda:GET /*/functions": "lambda:ListFunctions",
    "lambda:GET /*/functions/hand": "lambda:GetFunction",
    "lambda:GET /*/versions?*": "lambda:ListVersionsByFunction",
    "lambda:GET /*/code-signing-config": "lambda:GetFunctionCodeSigningConfig",
    "route53:GET /*/hostedzone": "route53:ListHostedZones",
    "s3:GET /?*ListBuckets": "s3:ListAllMyBuckets",
    "s3:HEAD /hand": "s3:ListBucket",
    "tagging:GetResources": "tag:GetResources",
}
# What the refresh of MANAGED needs beside those.
OF_THE_REFRESH = {"iam:GetUser", "logs:ListTagsForResource", "sts:GetCallerIdentity"}


@pytest.fixture
def cloud(service, terraform):
    with running_cloud() as url:
        live = LiveCloud(url)
        live.prepare(terraform)
        terraform.write(PROVIDER, "providers.tf")
        terraform.apply(MANAGED)
        yield live
    remove_everything(service)


@pytest.mark.costly
def test_each_listed_type_over_three_nights(service, terraform, cloud):
    def refresh(webhook):
        return kl(terraform).attempt("refresh", "-unmanaged", "-webhook", webhook)

    def objects():
        return json.loads(kl(terraform)("unmanaged", "-json"))

    hands = Hands(cloud.url)
    made = hands.create_everything()
    cloud.actions()
    with with_checksums(terraform), running_chat() as (webhook, texts):
        first = refresh(webhook)
        assert first.exit_code == 0, first.err
        assert _undocumented(cloud.actions()) == OF_THE_REFRESH
        assert len(made) == len(service.rows("select from kl_internal.listed_types"))
        rows = objects()
        assert sorted((row["type"], row["resource_id"]) for row in rows) == sorted(made.items())
        assert sum(TAGS.items() <= (row["tags"] or {}).items() for row in rows) == 12
        stored = str(service.rows("select object::text from kl_internal.unmatched_objects object"))
        assert SECRET not in stored
        assert "hidden" not in stored
        assert texts.pop().startswith("A first listing has found 29 objects")

        # Without GetKeyPolicy, the list of keys is empty, and reports no error.
        hands.client("logs").create_log_group(logGroupName="new")
        with cloud.denying("ListRoles|GetKeyPolicy"):
            denied = refresh(webhook)
        assert "aws_iam_role in 123456789012 global: the last list failed" in denied.err
        assert (
            "aws_kms_key in 123456789012 eu-west-1: the last list may be incomplete" in denied.err
        )
        assert len(objects()) == 30
        assert "new" not in texts.pop()  # the refresh of the key has failed

        let_time_pass(service, "1 day")
        hands.client("iam").delete_role(RoleName="hand")
        with cloud.denying("ListUsers"):
            third = refresh(webhook)
        assert third.exit_code == 0, third.err
        assert "aws_iam_role" not in {row["type"] for row in objects()}
        assert texts.pop().splitlines()[:2] == [
            "New objects that no state manages",
            "- 123456789012 eu-west-1: aws_cloudwatch_log_group new",
        ]


def _undocumented(actions):
    """Return the permissions that these requests need, and that the manual does not list."""
    text = PAGES["docs/drift/unmanaged-objects.md"].read_text("utf-8")
    documented = re.findall(r"(?s)```text\n(.*?)```", text)[-1].split()
    needed = {
        next((name for pattern, name in PERMISSIONS.items() if fnmatch(action, pattern)), action)
        for action in actions
    }
    return {name for name in needed if not any(fnmatch(name, each) for each in documented)}
