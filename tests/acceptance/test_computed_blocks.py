"""A block that only its own arguments make always planned is probed like any other."""

import pytest

from tests.support.branches import APPLY
from tests.support.loops import LOW_LIMITS, PLAN, cache_entries, compare, count_skipped
from tests.support.rest_cloud import running_rest_cloud
from tests.support.rest_estate import KEYS, REPOS, Estate, repos
from tests.support.scoped_plans import run, write_version

pytestmark = pytest.mark.slow

# A topic is the content of the file that it names, if there is one.
COMPUTED = REPOS.replace(
    'jsondecode(file("repos.json"))',
    """{
      for key, topic in jsondecode(file("repos.json")) :
      key => try(file("topics/${key}-${topic}"), topic)
    }""",
)


@pytest.fixture
def estate(terraform):
    with running_rest_cloud() as cloud:
        yield Estate(terraform, cloud)


@pytest.mark.quick
@pytest.mark.opentofu
def test_an_edit_of_a_computed_path_reads_one_key(estate):
    estate.create(COMPUTED)
    estate.terraform.write("from a file", "topics/r1-old")
    notices = estate.kl(f"{APPLY} -explain").err
    assert "always planned: local.repos reads a computed path" in notices
    assert estate.reads == repos("r1")
    assert estate.topic("r1") == "from a file"


@pytest.mark.costly
def test_a_block_that_an_edit_has_left_unchanged_is_not_read_later(estate):
    other = COMPUTED.partition("resource")[2].replace('repo"', 'other"').replace("/repos", "/other")
    estate.create(f"{COMPUTED}resource{other.replace('each.value', '1')}")
    estate.edit(r1="new")
    estate.kl(APPLY)
    assert estate.reads == repos("r1")
    estate.kl(APPLY)
    assert estate.reads == repos("r1")


@pytest.mark.costly
def test_an_edit_of_its_text_reads_all_keys(estate):
    text = COMPUTED.replace("  path ", "  {{=>debug = false}}\n  path ")
    estate.create(text)
    write_version(estate.terraform, text, 2)
    estate.kl("plan -changed -refresh")
    assert estate.reads == repos(*KEYS)


@pytest.mark.costly
def test_a_computed_path_in_the_providers_settings_reads_all_keys(estate):
    address = """provider "restapi" { uri = file("${jsondecode(file("name.json"))}.txt") }"""
    files = f'-- name.json --\n"uri"\n-- uri.txt --\n{estate.cloud.url}'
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
    assert "0 added, 0 changed" in estate.kl(APPLY).out
    estate.terraform.write("old", "topics/r1-old")
    estate.kl(APPLY)
    assert estate.topic("r1") == "old"


@pytest.mark.costly
def test_a_type_in_always_plan_reads_all_keys(estate):
    estate.create(COMPUTED + '-- .kl.toml --\nalways_plan = ["restapi_object"]')
    estate.edit(r1="new")
    estate.kl(APPLY)
    assert estate.reads == repos(*KEYS)


NAMES = "abcdef"
PAGES = """
locals { directory = yamldecode(file("directory.yml")) }
R "page" {
  for_each = %s
  input    = each.value
}
-- directory.yml --
pages
""" + "".join(f"-- pages/{name}.txt --\nold\n" for name in NAMES)
CONTENTS = '{ for name in split("", "abcdef") : name => file("${local.directory}/${name}.txt") }'


def create_pages(terraform, for_each=CONTENTS):
    write_version(terraform, PAGES % for_each, 1)
    terraform.apply()


@pytest.mark.costly
@pytest.mark.opentofu
def test_the_probe_skips_the_entries_whose_files_are_unchanged(terraform):
    create_pages(terraform)
    cache_entries(terraform)
    terraform.write("new", "pages/b.txt")
    assert count_skipped(compare(terraform)) == 5


@pytest.mark.costly
def test_files_that_only_a_provider_may_read_keep_all_entries(terraform):
    create_pages(terraform, 'fileset(local.directory, "*")')
    cache_entries(terraform)
    assert "no entry, because terraform_data.page is always planned" in compare(terraform)


@pytest.mark.costly
def test_an_edit_during_a_plan_gets_no_cached_result(terraform):
    edit_after_plan = """
from pathlib import Path
from pyengine._workflows.planning.changed.strategy import ChangedScope
def revise(*given, real=ChangedScope.revise):
    Path("pages/b.txt").write_text("new")
    return real(*given)
ChangedScope.revise = revise
"""
    create_pages(terraform)
    run(terraform, PLAN, fault=LOW_LIMITS + edit_after_plan)
    assert count_skipped(compare(terraform)) == 5
