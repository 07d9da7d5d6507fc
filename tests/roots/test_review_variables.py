"""The apply of a review file must set the variables that its plan got from flags."""

import json

import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.roots.reviewing.given_variables import find_forgotten, find_given
from pyengine.client.roots.root import DiscoveredRoot

TAG = 'variable "tag" { default = "latest" }\n'
SERVICE = TAG + 'R "a" { input = var.tag }\noutput "tag" { value = var.tag }'
APPLY = "apply -recursive ../review.json"


def root_with(directory, flags="", declaration='default = "latest"', table=()):
    (directory / "main.tf").write_text(f'variable "tag" {{\n{declaration}\n}}\n')
    (directory / "v2.tfvars").write_text('tag = "v2"\n')
    (directory / "latest.json").write_text('{"tag": "latest", "undeclared": 1}')
    checkout = Checkout(directory, [*table, *flags.split()])
    return DiscoveredRoot("app", directory, flags=table, checkout=checkout)


@pytest.mark.parametrize(
    ("declaration", "flags", "is_recorded"),
    [
        ('default = "latest"', "", False),
        ('default = "latest"', "-var=tag=v2", True),
        ('default = "latest"', "-var=tag=", True),
        ('default = "latest"', "-var=tag=v2 -var=tag=latest", False),
        ('default = "latest"', "-var-file=v2.tfvars", True),
        ('default = "latest"', "-var-file=latest.json", False),
        ('default = "latest"', "-var-file=/dev/null", True),  # as unreadable as a pipe
        ('default = "latest"\nephemeral = true', "-var=tag=v2", False),
        ('default = "latest"\nsensitive = true', "-var=tag=v2", True),
        ("default = null", "-var=tag=null", True),
        ("type = string", "-var=tag=v2", False),
        ("type = bool\ndefault = true", "-var=tag=true", False),
        ("type = number\ndefault = 0.5", "-var=tag=0.5", False),
        ("type = number\ndefault = 0.5", "-var=tag=0.6", True),
        ("type = list(number)\ndefault = [0.5]", "-var=tag=[0.6]", True),
        ("type = map(number)\ndefault = { a = 1, b = 2 }", "-var=tag={b=2,a=1}", False),
        ("type = any\ndefault = [1]", "-var=tag=[true]", True),
    ],
)
def test_a_variable_is_recorded_unless_its_default_is_as_good(
    tmp_path, declaration, flags, is_recorded
):
    assert find_given(root_with(tmp_path, flags, declaration)) == (["tag"] if is_recorded else [])


def test_the_environment_can_replace_a_flag(tmp_path, monkeypatch):
    assert "var.tag" in find_forgotten(root_with(tmp_path), ["tag"])
    monkeypatch.setenv("TF_VAR_tag", "v2")
    assert find_forgotten(root_with(tmp_path), ["tag"]) == []
    assert find_given(root_with(tmp_path)) == []
    assert find_given(root_with(tmp_path, "-var=tag=v2")) == ["tag"]


@pytest.mark.parametrize("table", [(), ("-var=tag=stable",)], ids=["file", "table"])
def test_a_value_in_the_repository_takes_the_place_of_the_default(tmp_path, monkeypatch, table):
    if not table:
        (tmp_path / "a.auto.tfvars").write_text('tag = "stable"\n')
    monkeypatch.setenv("TF_VAR_tag", "overridden")
    assert find_given(root_with(tmp_path, table=table)) == []
    assert find_given(root_with(tmp_path, "-var=tag=stable", table=table)) == []
    assert find_given(root_with(tmp_path, "-var=tag=latest", table=table)) == ["tag"]
    assert "var.tag" in find_forgotten(root_with(tmp_path, table=table), ["tag"])
    assert find_forgotten(root_with(tmp_path, "-var=tag=latest", table=table), ["tag"]) == []


@pytest.mark.variant
def test_an_apply_without_the_reviewed_variable_stops(repository):
    repository.root("app", SERVICE)
    repository.plan("-var tag=reviewed-tag -out ../review.json")
    assert "reviewed-tag" not in (repository.top / "../review.json").read_text()

    done = repository.kl(APPLY, 1)
    assert done.results == {"app": "stopped"}
    assert "got var.tag from -var" in done.table["app"][1]
    assert done.planned == set()
    assert 'tag = "reviewed-tag"' in repository.kl(f"{APPLY} -var tag=reviewed-tag").out


@pytest.mark.costly
def test_a_preview_needs_its_variables_but_an_unchanged_root_does_not(repository):
    repository.root("app", SERVICE)
    repository.root("reader", TAG + 'READ(app)\nR "a" { input = [O.app.tag, var.tag] }')
    repository.root("idle", TAG)
    repository.plan("-out ../review.json", TF_CLI_ARGS_plan="-var tag=v2")
    review = json.loads((repository.top / "../review.json").read_text())
    recorded = {root["name"]: root.get("variables") for root in review["roots"]}
    assert recorded == {"app": ["tag"], "reader": ["tag"], "idle": None}

    assert repository.kl(APPLY, 1).results == {"app": "stopped", "reader": "not run"}
    done = repository.kl(APPLY, TF_VAR_tag="v2")
    assert done.results == {"app": "applied", "reader": "applied"}


@pytest.mark.costly
def test_a_review_that_needs_no_variable_lists_none(repository):
    repository.root("app", SERVICE)
    repository.plan("-var tag=latest -out ../review.json")
    review = json.loads((repository.top / "../review.json").read_text())
    assert "variables" not in review["roots"][0]
    assert repository.kl(APPLY).results == {"app": "applied"}


@pytest.mark.costly
def test_a_root_needs_its_variable_file_only_if_it_has_changes(repository):
    repository.root("app", SERVICE)
    repository.root("idle", TAG + 'R "a" {}')
    repository.write("v2.tfvars", 'tag = "v2"')
    repository.apply("-var-file=../v2.tfvars")
    repository.plan("-var-file=../v2.tfvars -out ../review.json")
    done = repository.kl(APPLY, 1)
    assert done.results == {"app": "stopped"}
    assert "../v2.tfvars (missing)" in done.table["app"][1]


@pytest.mark.costly
def test_a_file_with_the_credentials_of_a_job_is_not_bound(repository):
    repository.root("app", 'variable "token" { ephemeral = true }\nR "a" {}')
    repository.root("other", 'R "a" {}')
    repository.write("job.tfvars", 'token = "first"')
    repository.plan("-var-file=../job.tfvars -out ../review.json")
    assert "job.tfvars" not in (repository.top / "../review.json").read_text()
    repository.write("job.tfvars", 'token = "second"')
    done = repository.kl(f"{APPLY} -var-file=../job.tfvars")
    assert done.results == {"app": "applied", "other": "applied"}
