"""All objects of a provider are refreshed if it has new settings, or if those read a new value."""

import pytest

from tests.support.clouds.rest_cloud import running_rest_cloud
from tests.support.modules.rest_estate import KEYS, REPOS, Estate, repos
from tests.support.teams.branches import APPLY

pytestmark = pytest.mark.slow

FROM_FILE = """
-- provider_override.tf --
provider "restapi" { uri = file("uri.txt") }"""
FROM_DATA = """
data "local_file" "api" { filename = join(".", ["uri", "txt"]) }
-- provider_override.tf --
provider "restapi" { uri = data.local_file.api.content }"""
FROM_RESOURCE = """
resource "terraform_data" "api" { input = file("uri.txt") }
-- provider_override.tf --
provider "restapi" { uri = terraform_data.api.input }"""
WITH_TOKEN = """
-- provider_override.tf --
provider "restapi" { headers = { X-Token = file("token.txt") } }"""
OTHER_READ_BY_AN_OUTPUT = """
resource "restapi_object" "other" {
  path              = "/others"
  data              = jsonencode({ id = "other" })
  ignore_changes_to = ["etag"]
}
output "exists" { value = restapi_object.other.api_response != "" }
"""
# With this argument, the provider stores a manual change in the format of jsonencode().
ADOPTING = REPOS.replace("  path ", '  ignore_changes_to = ["etag"]\n  path ')
COMPUTED = REPOS.replace('file("repos.json")', 'file(jsondecode("\\"repos.json\\""))')


@pytest.fixture
def estate(terraform):
    with running_rest_cloud() as cloud:
        terraform.write(cloud.url, "uri.txt")
        yield Estate(terraform, cloud)


def point_elsewhere(estate):
    estate.terraform.write(f"{estate.cloud.url}/other", "uri.txt")
    estate.cloud.objects |= {f"/other/repos/{key}": {"id": key, "topic": "other"} for key in KEYS}


@pytest.mark.costly
def test_only_a_new_address_reads_all_keys(estate):
    estate.create(REPOS + FROM_DATA, "local")
    estate.edit(r1="new")
    estate.kl(APPLY)
    assert estate.reads == repos("r1")

    point_elsewhere(estate)
    assert "20 to change" in estate.kl("plan -changed -refresh").out
    assert "20 to change" in estate.kl("plan -changed -refresh").out


@pytest.mark.costly
def test_a_computed_block_reads_all_keys_after_a_plan_without_a_refresh(estate):
    estate.create(COMPUTED + FROM_DATA, "local")
    estate.kl("refresh")
    point_elsewhere(estate)
    estate.kl("plan -changed")
    assert "20 to change" in estate.kl("plan -changed -refresh").out


@pytest.mark.costly
@pytest.mark.parametrize("plans_first", [False, True])
def test_an_address_that_another_apply_has_stored_reads_all_keys(estate, plans_first):
    estate.create(REPOS + FROM_RESOURCE)
    point_elsewhere(estate)
    estate.terraform("apply", "-auto-approve", "-target=terraform_data.api")
    if plans_first:
        estate.kl("plan -changed")
    assert "20 to change" in estate.kl("plan -changed -refresh").out


@pytest.mark.parametrize(
    "source",
    [
        pytest.param(FROM_FILE, marks=pytest.mark.quick),
        FROM_DATA,
        pytest.param(FROM_RESOURCE, marks=pytest.mark.costly),
    ],
    ids=["file", "data source", "resource"],
)
@pytest.mark.parametrize("size", [2, pytest.param(20, marks=pytest.mark.costly)])
def test_only_a_plan_with_a_refresh_confirms_an_address(estate, source, size):
    estate.topics = dict.fromkeys(KEYS[:size], "old")
    estate.create(REPOS + source, "local")
    estate.kl("refresh")
    point_elsewhere(estate)
    if source == FROM_RESOURCE:
        estate.terraform("apply", "-auto-approve", "-target=terraform_data.api")
    assert "No changes" in estate.kl("plan -changed").out
    assert f"{size} to change" in estate.kl("plan -changed -refresh").out


@pytest.mark.costly
@pytest.mark.parametrize("source", [FROM_FILE, FROM_DATA], ids=["file", "data source"])
def test_kl_refresh_counts_for_a_confirmed_address(estate, source):
    estate.create(REPOS + source, "local")
    estate.edit(r1="new")
    estate.kl(APPLY)
    estate.kl("refresh")
    estate.kl("plan -changed")
    estate.kl(APPLY)
    assert estate.reads == repos("r0")  # one object shows the place


def prepare_a_move(estate):
    """Copy all objects to another address, plan there, and return to the old one."""
    cloud, write = estate.cloud, estate.terraform.write
    cloud.objects |= {f"/other{path}": dict(value) for path, value in cloud.objects.items()}
    write(f"{cloud.url}/other", "uri.txt")
    assert "No changes" in estate.kl("plan -changed -refresh").out
    write(cloud.url, "uri.txt")


def move_after_a_night(estate):
    estate.kl("refresh")
    estate.terraform.write(f"{estate.cloud.url}/other", "uri.txt")
    assert "No changes" in estate.kl("plan -changed").out


@pytest.mark.costly
@pytest.mark.parametrize(
    ("source", "way"),
    [
        pytest.param(FROM_FILE, "terraform", id="file-terraform"),
        pytest.param(FROM_FILE, "kl", id="file-kl"),
        pytest.param(FROM_FILE, "by hand", id="file-by hand"),
        pytest.param(FROM_DATA, "terraform", id="data source-terraform"),
    ],
)
@pytest.mark.parametrize("size", [2, 20])
def test_an_early_plan_of_a_move_vouches_for_no_later_edit(estate, source, way, size):
    estate.topics = dict.fromkeys(KEYS[:size], "old")
    estate.create(ADOPTING + source, "local")
    prepare_a_move(estate)
    estate.edit(r1="by hand")
    if way == "terraform":
        estate.terraform.apply()
    elif way == "kl":
        estate.kl(APPLY)
    else:
        estate.change_by_hand("r1")

    move_after_a_night(estate)
    assert "1 to change" in estate.kl("plan -changed -refresh").out
    assert len(estate.reads) <= 3  # the other two check the account

    # That plan was not applied, so it has confirmed nothing.
    estate.terraform.write(estate.cloud.url, "uri.txt")
    move_after_a_night(estate)
    assert "1 to change" in estate.kl("plan -changed -refresh").out


@pytest.mark.costly
def test_a_plan_that_adopts_the_objects_at_another_address_confirms_nothing(estate):
    estate.topics = dict.fromkeys(KEYS[:2], "old")
    estate.create(ADOPTING + FROM_FILE)
    point_elsewhere(estate)
    estate.edit(r0="other", r1="other")
    assert "No changes" in estate.kl("plan -changed -refresh").out

    estate.edit(r0="old", r1="old")
    estate.terraform.write(estate.cloud.url, "uri.txt")
    move_after_a_night(estate)
    assert "2 to change" in estate.kl("plan -changed -refresh").out


@pytest.mark.costly
def test_a_plan_that_changes_the_stored_address_does_not_confirm_it(estate):
    estate.topics = dict.fromkeys(KEYS[:2], "old")
    estate.create(REPOS + FROM_RESOURCE)
    estate.kl("refresh")
    point_elsewhere(estate)
    estate.terraform("apply", "-auto-approve", "-target=terraform_data.api")
    estate.terraform.write(estate.cloud.url, "uri.txt")
    estate.kl("plan -changed -refresh")

    point_elsewhere(estate)
    estate.kl("plan -changed")
    assert "2 to change" in estate.kl("plan -changed -refresh").out


@pytest.mark.costly
def test_a_computed_value_that_always_drifts_allows_a_confirmation(estate):
    estate.cloud.has_etags = True
    estate.create(ADOPTING + OTHER_READ_BY_AN_OUTPUT)
    estate.terraform.apply()
    estate.kl("refresh")
    estate.kl("plan -changed -refresh")
    estate.kl("plan -changed -refresh")
    assert estate.reads.isdisjoint(repos(*KEYS))


@pytest.mark.costly
def test_an_object_of_another_apply_is_read_once(estate):
    estate.create(REPOS + FROM_FILE)
    estate.edit(r1="new")
    estate.terraform.apply()
    estate.kl("refresh")
    estate.kl("plan -changed")
    estate.kl("plan -changed -refresh")
    assert estate.reads == repos("r1")
    estate.kl("plan -changed -refresh")
    assert estate.reads == repos("r0")  # one object shows the place


@pytest.mark.costly
def test_colleagues_with_their_own_tokens_keep_their_confirmations(estate):
    estate.terraform.write("ann", "token.txt")
    estate.create(REPOS + WITH_TOKEN)
    estate.terraform.write("bob", "token.txt")
    estate.kl("plan -changed -refresh")
    assert estate.reads == repos(*KEYS)

    estate.terraform.write("ann", "token.txt")
    estate.kl("plan -changed -refresh")
    assert estate.reads == repos("r0")  # one object shows the place


@pytest.mark.costly
def test_an_apply_confirms_settings_beside_an_object_that_always_drifts(estate):
    estate.create(REPOS + FROM_FILE)
    estate.terraform.write(f"{estate.cloud.url}/", "uri.txt")
    for topic in ("first", "second"):
        estate.cloud.objects["/repos/r5"]["topic"] = "reset"
        estate.edit(r1=topic)
        estate.kl(APPLY)
    assert estate.reads <= repos("r1", "r5")
