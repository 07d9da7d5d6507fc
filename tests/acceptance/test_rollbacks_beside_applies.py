"""A rollback, or another edit that has a cached result, is applied, or its command fails."""

import json

import pytest

from tests.support.clouds.disk import SharedDisk
from tests.support.states.documents import state
from tests.support.teams.branches import APPLY, PAUSE, SKIP, Team

pytestmark = pytest.mark.slow

RELEASES = f"""
R "release" {{
  for_each         = yamldecode(file("releases.yml"))
  triggers_replace = each.value
  {PAUSE}
}}
R "banner" {{ input = "old-banner" }}
-- releases.yml --
docs: docs-1
shop: shop-1
"""
BUILD = 'variable "build" { default = "1" }'
LOCKED = "Error acquiring the state lock"


@pytest.mark.variant
def test_a_rollback_of_another_key_is_applied(folder, backend):
    team = Team(folder, backend, RELEASES)
    team.main.commit("releases.yml", "shop-1", "shop-2")
    team.main.kl(APPLY)
    ann, bob = team.clone("ann"), team.clone("bob")
    ann.commit("releases.yml", "docs-1", "docs-2")
    bob.edit("main.tf", "old-banner", "new-banner")
    bob.commit("releases.yml", "shop-2", "shop-1")
    with ann.applying():
        bob.kl(APPLY)
    assert team.has("shop-1")
    assert team.has("docs-2")


@pytest.mark.costly
def test_an_apply_that_the_checkout_has_not_pulled_is_no_rollback(folder, backend):
    team = Team(folder, backend, RELEASES)
    ann, carol = team.clone("ann"), team.clone("carol")
    team.main.commit("releases.yml", "shop-1", "shop-2")
    team.main.kl(APPLY)
    ann.commit("releases.yml", "docs-1", "docs-2")
    carol.commit("main.tf", "old-banner", "new-banner")
    with ann.applying(SKIP):
        carol.kl(APPLY)
        assert team.has("new-banner")
        assert team.has("shop-2")
        carol.commit("main.tf", "new-banner", "newer-banner")
        carol.kl(f"{APPLY} -allow-reverts")
    assert team.has("shop-1")


@pytest.mark.costly
def test_an_unpulled_apply_hides_no_rollback_of_a_squashed_one(folder, backend):
    team = Team(folder, backend, f"{RELEASES}#\nblog: blog-1\n")
    ann = team.clone("ann")
    ann.commit("releases.yml", "shop-1", "shop-2")
    ann.kl(APPLY)
    team.merge(ann, squash=True)
    bob, carol = team.clone("bob"), team.clone("carol")
    team.main.commit("releases.yml", "blog-1", "blog-2")
    team.main.kl(APPLY)
    bob.commit("releases.yml", "docs-1", "docs-2")
    carol.edit("main.tf", "old-banner", "new-banner")
    carol.commit("releases.yml", "shop-2", "shop-1")
    with bob.applying(SKIP):
        carol.kl(SKIP)
    assert team.has("shop-1")
    assert team.has("blog-2")


def test_a_rollback_of_the_running_apply_stops(folder, backend):
    team = Team(folder, backend, RELEASES)
    team.main.commit("releases.yml", "shop-1", "shop-2")
    bob = team.clone("bob")
    bob.edit("main.tf", "old-banner", "new-banner")
    bob.commit("releases.yml", "shop-2", "shop-1")
    with team.main.applying():
        printed = bob.kl(APPLY, 1)
    assert "pipeline is still applying an earlier version of terraform_data.release" in printed
    bob.kl(APPLY)
    assert team.has("shop-1")


@pytest.mark.costly
@pytest.mark.parametrize("is_committed", [True, False])
def test_a_rollback_of_a_running_apply_that_was_squashed_stops(folder, backend, is_committed):
    team = Team(folder, backend, RELEASES)
    ann = team.clone("ann")
    (ann.commit if is_committed else ann.edit)("releases.yml", "shop-1", "shop-2")
    with ann.applying():
        ann.commit("README.md", "", "Release the shop.")
        team.merge(ann, squash=True)
        bob = team.clone("bob")
        bob.edit("main.tf", "old-banner", "new-banner")
        bob.commit("releases.yml", "shop-2", "shop-1")
        printed = bob.kl(APPLY, 1)
    assert "ann is still applying an earlier version of terraform_data.release" in printed
    bob.kl(APPLY)
    assert team.has("shop-1")


@pytest.mark.costly
def test_uncommitted_edits_of_a_running_apply_stop_only_their_own_rollback(folder, backend):
    team = Team(folder, backend, RELEASES)
    ann, bob = team.clone("ann"), team.clone("bob")
    ann.edit("releases.yml", "shop-1", "shop-2")
    with ann.applying():
        ann.edit("releases.yml", "shop-2", "shop-1")
        ann.edit("other.tf", "", 'R "other" { input = "new-block" }')
        printed = ann.kl(APPLY, 1)
        bob.commit("main.tf", "old-banner", "new-banner")
        bob.kl(APPLY)
    assert "ann is still applying an earlier version of terraform_data.release" in printed


@pytest.mark.costly
def test_a_running_apply_of_another_slice_is_no_rollback(folder, backend):
    backend.post(state(1)).raise_for_status()
    blog, rest = backend.slice("blog", "terraform_data.post"), backend.slice("rest")
    team = Team(folder, rest, RELEASES)
    team.main.commit("releases.yml", "shop-1", "shop-2")
    bob = team.clone("bob")
    bob.edit("backend.tf", rest.address, blog.address)
    bob.shell("rm main.tf; touch main.tf")
    bob.commit("main.tf", "", 'R "post" { input = "first-post" }')
    bob.terraform("init", "-reconfigure")
    with team.main.applying():
        bob.kl(APPLY)
    assert "first-post" in blog.get().text


def generate_variables(job):
    job.terraform.variables["CI"] = "true"
    job.edit("job.auto.tfvars", "", 'build = "2"')


@pytest.mark.costly
def test_a_generated_file_of_a_job_hides_no_rollback(folder, backend):
    team = Team(folder, backend, BUILD + RELEASES)
    team.main.commit("releases.yml", "shop-1", "shop-2")
    generate_variables(team.main)
    bob = team.clone("bob")
    bob.edit("main.tf", "old-banner", "new-banner")
    bob.commit("releases.yml", "shop-2", "shop-1")
    with team.main.applying():
        printed = bob.kl(APPLY, 1)
    assert "pipeline is still applying an earlier version of terraform_data.release" in printed


@pytest.mark.costly
def test_a_generated_file_of_a_job_stops_no_other_edit(folder, backend):
    team = Team(folder, backend, BUILD + RELEASES.replace("each.value", "[each.value, var.build]"))
    generate_variables(team.main)
    bob = team.clone("bob")
    bob.commit("other.tf", "", 'R "other" { input = "new-block" }')
    with team.main.applying():
        bob.kl(APPLY)
    assert team.has("new-block")


@pytest.mark.costly
def test_an_edit_that_only_a_refresh_shows_is_not_left_out(folder, backend, tmp_path):
    ignoring = "lifecycle { ignore_changes = [size] }"
    text = f"""
resource "disk_item" "all" {{
  for_each = toset(yamldecode(file("names.yml")))
  name     = each.key
  size     = 5
  {ignoring}
  {PAUSE}
}}
R "footer" {{ input = "old-footer" }}
-- names.yml --
[web, api]
"""
    team = Team(folder, backend, text, services=[SharedDisk(tmp_path)])
    bob = team.clone("bob")
    web = tmp_path / "web.json"
    web.write_text(json.dumps(json.loads(web.read_text()) | {"size": 9}))
    team.main.commit("names.yml", "api", "api, docs")
    with team.main.applying():
        bob.edit("names.yml", "", "# An edit of the data file alone does not wait.")
        bob.commit("main.tf", "old-footer", "new-footer")
        bob.kl(APPLY)
        bob.edit("main.tf", "new-footer", "newer-footer")
        bob.commit("main.tf", ignoring, "")
        assert LOCKED in bob.kl(APPLY, 1)


@pytest.mark.costly
def test_skip_reverts_stops_at_a_rollback_that_the_base_cannot_judge(folder, backend):
    text = """
data "external" "code" { program = ["echo", "{}"] }
R "release" {
  for_each = yamldecode(file("releases.yml"))
  input    = [each.value, data.external.code.result]
}
-- releases.yml --
shop: shop-1
docs: docs-1
"""
    team = Team(folder, backend, text, providers=["external"])
    ann = team.clone("ann")
    ann.commit("releases.yml", "shop-1", "shop-2")
    ann.kl(APPLY)
    team.merge_amended(ann, "releases.yml")
    bob = team.clone("bob")
    bob.edit("releases.yml", "docs-1", "docs-2")
    bob.commit("releases.yml", "shop-2", "shop-1")
    printed = bob.kl(SKIP, 1)
    assert 'cannot leave out the changes to terraform_data.release["shop"]' in printed
    bob.follow(printed, "ann")
    assert team.has("shop-1")


@pytest.mark.costly
def test_skip_reverts_leaves_out_a_manifest_with_labels_from_outside(folder, backend, kubernetes):
    text = """
resource "kubernetes_manifest" "web" {
  manifest = {
    apiVersion = "v1"
    kind       = "ConfigMap"
    metadata   = { name = "labelled", namespace = "default" }
    data       = { colour = "colour-1" }
  }
}
R "banner" { input = "old-banner" }
"""
    team = Team(folder, backend, text, services=[kubernetes])
    ann, bob = team.clone("ann"), team.clone("bob")
    kubernetes.api.patch(
        "/api/v1/namespaces/default/configmaps/labelled",
        json={"metadata": {"labels": {"team": "shop"}}},
        headers={"Content-Type": "application/merge-patch+json"},
    ).raise_for_status()
    ann.commit("main.tf", "colour-1", "colour-2")
    ann.kl(APPLY)
    bob.commit("main.tf", "old-banner", "new-banner")
    bob.kl(SKIP)
    assert team.has("new-banner")
    assert not team.has("colour-1")


@pytest.mark.costly
def test_an_edit_of_a_file_that_a_data_source_reads_is_not_left_out(folder, backend):
    text = f"""
resource "null_resource" "role" {{
  triggers = {{ size = "size-1" }}
  {PAUSE}
}}
data "local_file" "code" {{ filename = "code.txt" }}
R "function" {{
  input      = data.local_file.code.content
  depends_on = [null_resource.role]
}}
R "banner" {{ input = "old-banner" }}
-- code.txt --
code-1
"""
    team = Team(folder, backend, text, providers=["null", "local"])
    bob = team.clone("bob")
    team.main.commit("main.tf", "size-1", "size-2")
    with team.main.applying():
        bob.commit("main.tf", "old-banner", "new-banner")
        assert "another run is changing" in bob.kl(APPLY)
        bob.edit("main.tf", "new-banner", "newer-banner")
        bob.commit("code.txt", "code-1", "code-2")
        assert LOCKED in bob.kl(APPLY, 1)


@pytest.mark.costly
def test_skip_reverts_stops_only_at_a_variable_that_the_run_had_otherwise(folder, backend):
    text = """
variable "size" { default = "size-1" }
variable "stage" { default = "dev" }
R "server" { input = [var.size, var.stage] }
R "banner" { input = "old-banner" }
"""
    team = Team(folder, backend, text)
    ann, bob = team.clone("ann"), team.clone("bob")
    ann.commit("main.tf", "size-1", "size-2")
    ann.kl(f"{APPLY} -var=stage=dev")
    bob.commit("main.tf", "old-banner", "new-banner")
    printed = bob.kl(f"{SKIP} -var=stage=dev -var=size=size-1", 1)
    assert "the value of var.size from outside git may be meant to undo" in printed
    assert not team.has("new-banner")
    bob.kl(f"{SKIP} -var=stage=dev")
    assert team.has("size-2")


@pytest.mark.costly
def test_a_rollback_of_an_output_that_reads_a_locked_block_is_applied(folder, backend):
    output = 'output "label" { value = "label-1-${length(T.release)}" }'
    team = Team(folder, backend, output + RELEASES)
    team.main.commit("main.tf", "label-1", "label-2")
    team.main.kl(APPLY)
    ann, bob = team.clone("ann"), team.clone("bob")
    ann.commit("releases.yml", "docs-1", "docs-2")
    bob.edit("main.tf", "old-banner", "new-banner")
    bob.commit("main.tf", "label-2", "label-1")
    with ann.applying(code=1):  # she cannot compute his expression
        bob.kl(APPLY)
    assert team.has("label-1-2")
