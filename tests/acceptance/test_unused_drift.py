"""-changed ignores drift that nothing sets or reads, such as an ETag that differs at every read."""

import pytest

from tests.support.clouds.rest_cloud import running_rest_cloud
from tests.support.modules.rest_estate import REPOS, Estate, repos
from tests.support.modules.scoped_plans import write_version
from tests.support.teams.branches import APPLY

pytestmark = pytest.mark.slow

# The provider shows the whole response, with its ETag, in api_data and api_response.
NOISY = REPOS.replace("  path ", '  ignore_changes_to = ["etag", "stars"]\n  path ')
READER = 'R "reader" {\nfor_each = local.repos\ninput = %s\n}\n'
BY_LOOKUP = READER % "lookup(restapi_object.repo, each.key, null).path"


@pytest.fixture
def estate(terraform):
    with running_rest_cloud() as cloud:
        cloud.has_etags = True
        yield Estate(terraform, cloud)


@pytest.mark.quick
@pytest.mark.opentofu
def test_two_saved_plans_read_their_own_keys_and_both_apply(estate):
    estate.create(NOISY)
    estate.edit(r1="new")
    estate.kl("plan -changed -out=first")
    assert estate.reads == repos("r1")
    estate.edit(r1="old", r2="new")
    estate.kl(APPLY)
    assert estate.reads <= repos("r1", "r2")
    estate.edit(r1="new", r2="old")
    estate.kl("apply first")
    assert [estate.topic(key) for key in ("r1", "r2")] == ["new", "new"]


@pytest.mark.costly
def test_a_reader_of_whole_objects_does_not_widen_the_plan(estate):
    level = '[restapi_object.repo["r3"].id, file("level")]'
    estate.create(f'{NOISY}{BY_LOOKUP}R "grant" {{ input = {level} }}\n-- level --\n1')
    estate.terraform.write("2", "level")
    assert "0 added, 1 changed" in estate.kl(APPLY).out
    assert estate.reads == repos("r3")


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_template_that_gets_a_whole_object_follows_its_drift(estate):
    estate.cloud.has_etags = False
    page = 'R "page" { input = templatefile("page", { repo = restapi_object.repo["r3"] }) }\n'
    grant = 'R "grant" { input = [restapi_object.repo["r3"].id, {{1=>2}}] }\n'
    text = NOISY + page + grant + "-- page --\n${repo.api_response}"
    estate.create(text)
    estate.cloud.objects["/repos/r3"]["stars"] = 1
    write_version(estate.terraform, text, 2)
    assert "terraform_data.page will be updated" in estate.kl(APPLY).out
    assert "No changes" in estate.terraform("plan")


@pytest.mark.costly
def test_drift_that_terraform_would_undo_is_planned_again(estate):
    estate.create(NOISY)
    estate.edit(r1="new")
    estate.kl(APPLY)
    estate.change_by_hand("r1")
    estate.kl("plan -changed -refresh -detailed-exitcode", 2)
    estate.kl(APPLY)
    assert estate.topic("r1") == "new"


@pytest.mark.costly
def test_an_edit_stays_narrow_after_a_scheduled_refresh(estate):
    estate.create(NOISY + BY_LOOKUP)
    estate.kl("refresh")
    estate.edit(r1="new")
    assert "0 added, 1 changed" in estate.kl(APPLY).out
    assert estate.reads == repos("r1")


@pytest.mark.costly
def test_a_plan_that_adopts_a_manual_change_does_not_hide_its_revert(estate):
    estate.create(NOISY)
    estate.change_by_hand("r1")
    estate.edit(r1="by hand")
    assert "No changes" in estate.kl("plan -changed -out=unapplied").out
    estate.edit(r1="old")
    estate.kl(APPLY)
    assert estate.topic("r1") == "old"
    # One changed object does not show that the server is the right one, so kl reads two more.
    assert estate.reads == repos("r1", "r0", "r10")
