"""A large block that reads a computed path is always probed, but not refreshed whole."""

import pytest

from tests.support.clouds.rest_cloud import running_rest_cloud
from tests.support.modules.rest_estate import KEYS, REPOS, Estate, repos
from tests.support.modules.scoped_plans import is_native
from tests.support.teams.branches import APPLY

pytestmark = pytest.mark.slow

# A topic is the content of the file that it names, if there is one.
# kl does not compute `trim`, so it cannot tell the path.
COMPUTED = REPOS.replace(
    'jsondecode(file("repos.json"))',
    """{
      for key, topic in jsondecode(file("repos.json")) :
      key => try(file("topics/${key}-${trim(topic, " ")}"), topic)
    }""",
)


@pytest.fixture
def estate(terraform):
    with running_rest_cloud() as cloud:
        yield Estate(terraform, cloud)


@pytest.mark.variant
@pytest.mark.opentofu
def test_an_edit_of_a_computed_path_reads_only_its_key(estate):
    estate.create(COMPUTED)
    estate.terraform.write("from a file", "topics/r1-old")
    notices = estate.kl(f"{APPLY} -explain").err
    assert "always planned: local.repos reads a computed path" in notices
    assert estate.reads == repos("r1")
    assert estate.topic("r1") == "from a file"


@pytest.mark.costly
def test_a_file_outside_the_directory_of_the_path_is_noticed(estate):
    estate.topics["r1"] = "../far"
    estate.terraform.write("", "topics/unused")
    estate.terraform.write("first", "far")
    estate.create(COMPUTED.replace("${key}-", ""))
    assert "No changes" in estate.kl(APPLY).out
    assert estate.reads == repos("r0")  # one object shows the place
    estate.terraform.write("second", "far")
    assert "1 to change" in estate.kl("plan -changed").out
    estate.kl(APPLY)
    assert estate.topic("r1") == "second"


@pytest.mark.costly
@pytest.mark.opentofu
def test_only_opentofu_plans_everything_for_templatestring(estate):
    rendered = 'R "rule" { input = templatestring(local.rule, { name = "a" }) }'
    estate.create(f'{REPOS}locals {{ rule = "is $${{name}}" }}\n{rendered}')
    estate.edit(r1="new")
    notices = estate.kl(f"{APPLY} -explain").err
    if "tofu" in estate.terraform.program[0]:
        assert not is_native(notices, ["renders a template whose text is unknown"])
    else:
        assert "always planned: terraform_data.rule calls templatestring()" in notices
        assert estate.reads == repos("r1")


@pytest.mark.costly
def test_a_computed_path_in_the_providers_settings_reads_all_keys(estate):
    address = """provider "restapi" { uri = file("${trim(file("name"), "\\n")}.txt") }"""
    files = f"-- name --\nuri\n-- uri.txt --\n{estate.cloud.url}"
    estate.create(f"{REPOS}-- provider_override.tf --\n{address}\n{files}")
    estate.terraform.write(f"{estate.cloud.url}/other", "uri.txt")
    estate.cloud.objects |= {f"/other/repos/{key}": {"id": key, "topic": "other"} for key in KEYS}
    assert "20 to change" in estate.kl("plan -changed -refresh").out


@pytest.mark.costly
def test_the_revert_of_an_adopted_change_is_applied(estate):
    estate.terraform.write("old", "topics/r1-old")
    estate.create(COMPUTED.replace("  path ", '  ignore_changes_to = ["etag"]\n  path '))
    estate.change_by_hand("r1")
    estate.terraform.write("by hand", "topics/r1-old")
    assert "No changes" in estate.kl(APPLY).out
    estate.terraform.write("old", "topics/r1-old")
    estate.kl(APPLY)
    assert estate.topic("r1") == "old"


@pytest.mark.costly
def test_a_type_in_always_plan_reads_all_keys(estate):
    estate.create(REPOS + '-- .kl.toml --\nalways_plan = ["restapi_object"]')
    estate.edit(r1="new")
    estate.kl(APPLY)
    assert estate.reads == repos(*KEYS)
