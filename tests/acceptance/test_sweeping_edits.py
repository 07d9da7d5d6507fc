"""An edit of nearly all instances of a loop gets no probe, which would only repeat the work."""

import json

import pytest

from tests.support.clouds.rest_cloud import PROVIDER, running_rest_cloud
from tests.support.modules.loops import (
    APPLY,
    COUNT_INSTANCES,
    LOW_LIMITS,
    PLAN,
    cache_entries,
    compare,
    planned_instances,
)
from tests.support.modules.scoped_plans import install_providers, run

pytestmark = pytest.mark.slow

GIVEN_UP = "refreshed all instances, because the edit concerns most of them"
REPOS = """
locals { pinned = "r0" }
resource "restapi_object" "repo" {
  for_each = jsondecode(file("topics.json"))
  path     = "/repos"
  data     = jsonencode({ id = each.key, topic = each.value, pinned = each.key == local.pinned })
}
"""
OLD = {f"r{number}": "old" for number in range(6)}
MOSTLY_NEW = dict.fromkeys(OLD, "new") | {"r5": "old"}


@pytest.fixture
def cloud(terraform):
    with running_rest_cloud() as running:
        install_providers(terraform, "restapi")
        terraform.write(PROVIDER % running.url, "provider.tf")
        terraform.write(REPOS)
        terraform.write(json.dumps(OLD), "topics.json")
        terraform("init")
        terraform.apply()
        cache_entries(terraform)
        yield running


def test_an_edit_of_most_entries_is_planned_once(terraform, cloud):
    terraform.write(json.dumps(MOSTLY_NEW), "topics.json")
    terraform.write('output "r1" { value = restapi_object.repo["r1"].data }', "outputs.tf")
    cloud.objects["/repos/r5"]["topic"] = "by hand"
    done = run(terraform, APPLY, fault=LOW_LIMITS + COUNT_INSTANCES)
    assert GIVEN_UP in done.err
    assert planned_instances(done.out) == len(OLD)
    assert {key: cloud.objects[f"/repos/{key}"]["topic"] for key in OLD} == MOSTLY_NEW
    assert "No changes" in terraform("plan")


@pytest.mark.costly
@pytest.mark.usefixtures("cloud")
def test_an_edit_of_the_block_is_planned_once(terraform):
    terraform.write(REPOS.replace("each.value", "upper(each.value)"))
    assert GIVEN_UP in compare(terraform)


@pytest.mark.costly
def test_a_shared_value_that_changes_few_instances_is_still_probed(terraform, cloud):
    terraform.write(REPOS.replace('pinned = "r0"', 'pinned = "r1"'))
    cloud.take_reads()
    run(terraform, PLAN, fault=LOW_LIMITS)
    assert sorted(cloud.take_reads()) == ["/repos/r0", "/repos/r1"]
