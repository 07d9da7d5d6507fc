"""A default tag with the deployer's name blocks nobody. Any other default tag is an edit.

The AWS provider is real, and so is the oracle: Terraform's plan of the merged code.
"""

import re

import pytest

from tests.support.clouds.cloud import running_cloud
from tests.support.clouds.live_cloud import LiveCloud
from tests.support.modules.company import cloud_variables
from tests.support.modules.scoped_plans import skip_checksums
from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.states.documents import state
from tests.support.teams.atlantis import apply_merged
from tests.support.teams.branches import APPLY, SKIP, Team

pytestmark = pytest.mark.costly

UNBOUND = 'unbound_attributes = ["tags.deployed_by"]'
PARAMETERS = """
variable "deployer" { default = "pipeline" }
provider "aws" {
  region                      = "eu-west-1"
  skip_credentials_validation = true
  skip_requesting_account_id  = true
  default_tags { tags = merge(local.tags, { deployed_by = var.deployer }) }
}
locals { tags = { access = "open" } }

resource "aws_ssm_parameter" "all" {
  for_each       = yamldecode(file("values.yml"))
  name           = each.key
  type           = "String"
  insecure_value = each.value
}
resource "aws_ssm_parameter" "banner" {
  name           = "banner"
  type           = "String"
  insecure_value = "old-banner"
}
-- values.yml --
api: old-api

cron: old-cron

web: old-web
"""
POLICY = """
data "aws_iam_policy_document" "read" {
  statement {
    actions   = ["ssm:GetParameter"]
    resources = [aws_ssm_parameter.banner.arn]
  }
}
resource "aws_iam_policy" "read" { policy = data.aws_iam_policy_document.read.json }
"""
SAVE = "plan -changed -skip-reverts -out=plan.log"


class Account:
    """A service for `Team`."""

    def __init__(self, url):
        self._ssm = LiveCloud(url).ssm
        self.variables = cloud_variables(url)

    def configure(self, terraform, **_):
        terraform.variables.update(self.variables)

    def tags(self, key):
        """Return the value of one tag on each parameter."""
        found = {}
        for parameter in self._ssm.describe_parameters()["Parameters"]:
            name = parameter["Name"]
            tags = self._ssm.list_tags_for_resource(ResourceType="Parameter", ResourceId=name)
            found[name] = {tag["Key"]: tag["Value"] for tag in tags["TagList"]}.get(key)
        return found


@pytest.fixture
def account():
    with running_cloud() as url:
        yield Account(url)


@pytest.fixture
def start(folder, backend, account):
    def make(settings=UNBOUND, backend=backend, more=""):
        team = Team(
            folder, backend, f"{more}{PARAMETERS}-- .kl.toml --\n{settings}\n", ["aws"], [account]
        )
        skip_checksums(team.main.terraform)
        return team

    return make


def deployer(team, name, *edit):
    engineer = team.clone(name)
    skip_checksums(engineer.terraform)
    engineer.terraform.variables["TF_VAR_deployer"] = name
    engineer.commit(*edit)
    return engineer


def assert_only_the_deployer_differs(team, *engineers):
    for engineer in engineers:
        team.merge(engineer)
    printed = team.main.terraform("plan")
    assert not re.search(r"to add, \d+ to change, [1-9]|[1-9] to add", printed)
    # OpenTofu lists each write-only attribute in every update, even if it is not set.
    changed = re.findall(r'(?m)^ +[-+~] "?(\w+)"? += (?!\(write-only attribute\))', printed)
    assert set(changed) <= {"tags", "tags_all", "deployed_by"}


@pytest.mark.opentofu
def test_each_branch_changes_only_the_object_that_it_has_edited(start, account):
    team = start()
    ann = deployer(team, "ann", "values.yml", "old-api", "new-api")
    bob = deployer(team, "bob", "values.yml", "old-web", "new-web")
    printed = ann.kl(SKIP)
    assert "left out: 3 updates of only the default tags in unbound_attributes" in printed
    assert 'left out: aws_ssm_parameter.all["api"], which would revert' in bob.kl(SKIP)
    assert account.tags("deployed_by") == {
        "api": "ann",
        "banner": "pipeline",
        "cron": "pipeline",
        "web": "bob",
    }
    assert_only_the_deployer_differs(team, ann, bob)
    assert "has nothing to apply" in apply_merged(team)


def test_a_saved_plan_outlasts_the_apply_of_another_deployer(start):
    team = start()
    ann = deployer(team, "ann", "values.yml", "old-api", "new-api")
    bob = deployer(team, "bob", "values.yml", "", "new: new-value")
    ann.kl(SAVE)
    bob.kl(SKIP)
    ann.kl("apply plan.log")
    assert_only_the_deployer_differs(team, ann, bob)


def test_a_policy_that_a_retag_has_made_unknown_is_nobodys_work(start):
    team = start(more=POLICY)
    ann = deployer(team, "ann", "values.yml", "old-api", "new-api")
    bob = deployer(team, "bob", "main.tf", "old-banner", "new-banner")
    assert "will be read during apply" in ann.kl(APPLY)
    bob.kl(SKIP)
    assert team.has("new-api")
    assert team.has("new-banner")


def test_the_printed_line_ends_the_stop_while_the_other_branch_is_open(start):
    team = start(settings="")
    ann = deployer(team, "ann", "values.yml", "old-api", "new-api")
    bob = deployer(team, "bob", "main.tf", "old-banner", "new-banner")
    ann.kl(APPLY)
    (line,) = re.findall(r"default tag deployed_by;.* in .kl.toml: (.*)", bob.kl(SKIP, 1))
    assert line == UNBOUND
    bob.commit(".kl.toml", "", line)
    assert "1 changed" in bob.kl(SKIP)
    assert_only_the_deployer_differs(team, ann, bob)


@pytest.mark.parametrize(
    ("edit", "tag", "value"),
    [
        (('"open"', '"closed"'), "access", "closed"),
        (("merge(local.tags, { deployed_by = var.deployer })", "local.tags"), "deployed_by", None),
    ],
    ids=["another tag", "removed key"],
)
def test_a_new_object_waits_for_an_edit_of_the_default_tags(start, account, edit, tag, value):
    team = start()
    ann = deployer(team, "ann", "main.tf", *edit)
    bob = deployer(team, "bob", "values.yml", "", "new: new-value")
    ann.kl(SKIP)
    assert "wait for the merge of the work of ann" in bob.kl(SKIP, 1)
    team.merge(ann)
    bob.shell("git pull -q --no-rebase --no-edit origin main")
    bob.kl(SKIP)
    assert set(account.tags(tag).values()) == {value}
    assert_only_the_deployer_differs(team, bob)


def test_the_retags_of_a_slices_token_are_nobodys_work(start, account, newest_cluster):
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        server.client.headers["Authorization"] = f"Bearer {Guarded(server).token('admin')}"
        whole = server.backend("shop")
        whole.post(state(1)).raise_for_status()
        part = whole.slice("web", "aws_ssm_parameter.all", "aws_ssm_parameter.banner")
        token = Guarded(server).token("state:read", "state:write", slice="web")
        account.variables |= {
            "KL_TOKEN": token,
            "TF_HTTP_USERNAME": "kl",
            "TF_HTTP_PASSWORD": token,
        }
        team = start(backend=part)
        ann = deployer(team, "ann", "values.yml", "old-api", "new-api")
        bob = deployer(team, "bob", "values.yml", "old-web", "new-web")
        assert "4 changed" in ann.kl(SKIP)

        # The plan of a slice can leave out nothing, but Ann owns only the object that she edited.
        printed = bob.kl(SKIP, 1)
        assert 'leave out the changes to aws_ssm_parameter.all["api"] of ann;' in printed
        team.merge(ann)
        bob.shell("git pull -q --no-rebase --no-edit origin main")
        bob.kl(SKIP)
        assert_only_the_deployer_differs(team, bob)
