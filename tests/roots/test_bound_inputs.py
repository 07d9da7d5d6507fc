"""A review binds what it hides: masked values by digests, and unknown ones by their inputs."""

import pytest

from tests.support.modules.scoped_plans import install_providers
from tests.support.teams.reviewed_values import (
    APPLY,
    PLACEHOLDERS,
    PLAN,
    TAG,
    VAULT,
    leaked,
    review,
    summary,
)

PIN = 'variable "pin" { sensitive = true }\n'
JOB = 'variable "job" { default = "0" }\n'
QUEUE = 'R "queue" {}\n'
FEED = 'data "local_file" "feed" { filename = "../../feed" }\n'
APPLIED = {"app": "applied"}


def stop(repository, root="app", **variables):
    result, detail = repository.kl(APPLY, 1, **variables).table[root]
    assert result == "stopped"
    return detail


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_tag_is_bound_beside_a_secret_and_beside_an_unknown_value(repository):
    app = """variable "size" { default = "small" }
        R "masked" { input = "${var.tag} ${var.pin}" }
        R "unknown" { input = "${var.size} ${T.queue.id}" }
        R "shown" { triggers_replace = var.job == "" }"""
    repository.root("app", TAG + PIN + JOB + QUEUE + app)
    reviewed = {"TF_VAR_tag": "v2", "TF_VAR_size": "large", "TF_VAR_pin": "kiwi"}
    repository.plan(PLAN, **reviewed)
    assert leaked(repository, "kiwi") + leaked(repository, "large") == []

    detail = stop(repository, **reviewed | {"TF_VAR_tag": "latest"})
    assert "terraform_data.masked has another masked value in input;" in detail
    assert '"var.tag"] in .kl.toml' in detail
    assert "latest" not in detail
    assert "differ from the reviewed ones: var.size;" in stop(
        repository, **reviewed | {"TF_VAR_size": "small"}
    )
    assert repository.kl(APPLY, TF_VAR_job="2", **reviewed).results == APPLIED


@pytest.mark.costly
def test_a_free_secret_does_not_free_the_tag_beside_it(repository):
    app = """R "db" { input = var.pin }
        R "web" { input = "${var.tag} ${T.db.input}" }"""
    repository.root("app", TAG + PIN + app)
    repository.plan(PLACEHOLDERS, TF_VAR_tag="v2", TF_VAR_pin="placeholder")
    assert "ones: var.tag;" in stop(repository, TF_VAR_pin="real")
    assert "are empty now: var.pin" in stop(repository, TF_VAR_tag="v2", TF_VAR_pin="")
    done = repository.kl(f"{APPLY} -summary ../plan.md", TF_VAR_tag="v2", TF_VAR_pin="real")
    assert done.results == APPLIED
    assert "differ from the review, and are free: var.pin" in summary(repository)


@pytest.mark.slow
def test_a_lost_rotation_stops_unless_secrets_are_free(repository):
    repository.root("app", PIN + 'R "a" { input = var.pin }')
    repository.apply(TF_VAR_pin="old")
    repository.plan(PLACEHOLDERS, TF_VAR_pin="new")
    assert "are free: var.pin" in repository.kl(APPLY, TF_VAR_pin="old").err
    repository.plan(f"{PLAN} -bind-secrets", TF_VAR_pin="new")
    assert 'unbound_attributes = ["var.pin"]' in stop(repository, TF_VAR_pin="old")
    assert repository.kl(APPLY, TF_VAR_pin="new").results == APPLIED
    assert "already applied" in repository.kl(APPLY, TF_VAR_pin="new").err


def test_bind_secrets_needs_a_review_file(repository):
    assert "-bind-secrets needs -recursive and -out" in repository.plan("-bind-secrets=0", 2).err


@pytest.mark.costly
@pytest.mark.parametrize("entry", ["var.job", "terraform_data.input.job"])
def test_an_entry_frees_only_its_input(repository, entry):
    app = """locals { run = { job = var.job, tag = var.tag } }
        R "masked" { input = sensitive(yamlencode(local.run)) }
        R "unknown" { input = jsonencode(merge(local.run, { queue = T.queue.id })) }"""
    repository.root("app", TAG + JOB + QUEUE + app)
    repository.write(".kl.toml", f'unbound_attributes = ["{entry}"]')
    repository.plan(PLAN, TF_VAR_tag="v2", TF_VAR_job="1")
    assert "ones: var.tag;" in stop(repository, TF_VAR_job="2")
    assert repository.kl(APPLY, TF_VAR_tag="v2", TF_VAR_job="2").results == APPLIED


@pytest.mark.costly
@pytest.mark.parametrize(
    ("value", "name"),
    [
        ("data.local_file.feed.content", "data.local_file.feed.content"),
        ('file("../../feed")', "file:../../feed"),
    ],
)
def test_a_lookup_beside_an_unknown_value_is_bound(repository, value, name):
    install_providers(repository.terraform, "local")
    repository.root("app", FEED + QUEUE + f'R "a" {{ input = "${{{value}}} ${{T.queue.id}}" }}')
    repository.write("../feed", "img-2")
    repository.plan(PLAN)
    repository.write("../feed", "img-3")
    assert f'unbound_attributes = ["{name}"]' in stop(repository)
    repository.write("../feed", "img-2")
    assert repository.kl(APPLY).results == APPLIED


@pytest.mark.costly
@pytest.mark.parametrize("queue", ["T.queue.id", '"known"'])
def test_a_template_with_a_free_secret_stands_for_its_arguments(repository, queue):
    install_providers(repository.terraform, "null")
    app = f"""data "null_data_source" "script" {{
          inputs = {{ text = "${{var.tag}} ${{var.pin}} ${{{queue}}}" }}
        }}
        R "a" {{ input = data.null_data_source.script.outputs.text }}"""
    repository.root("app", TAG + PIN + QUEUE + app)
    repository.plan(PLACEHOLDERS, TF_VAR_tag="v2", TF_VAR_pin="placeholder")
    assert "ones: var.tag;" in stop(repository, TF_VAR_pin="real")
    assert repository.kl(APPLY, TF_VAR_tag="v2", TF_VAR_pin="real").results == APPLIED


@pytest.mark.costly
def test_a_preview_binds_the_known_outputs(repository):
    outputs = 'output "id" { value = T.queue.id }\noutput "tag" { value = var.tag }'
    repository.root("vault", TAG + QUEUE + VAULT + outputs)
    repository.root("app", 'READ(vault)\nR "a" { input = jsonencode(O.vault) }')
    repository.write("vault/.kl.toml", 'unbound_attributes = ["var.tag"]')
    repository.plan(PLAN, TF_VAR_tag="v2")
    assert "ones: data.terraform_remote_state.vault.outputs.tag;" in stop(repository)
    repository.kl("apply -recursive -only vault -auto-approve", TF_VAR_tag="v2")
    assert repository.kl(APPLY, TF_VAR_tag="v2").results["app"] == "applied"


@pytest.mark.costly
@pytest.mark.parametrize(
    "app",
    [
        'output "image" { value = "shop:${var.tag}" }',
        'R "a" {\nprovisioner "local-exec" { command = "echo ${var.tag}" }\n}',
        'R "a" {\nconnection { host = var.tag }\nprovisioner "local-exec" { command = "true" }\n}',
    ],
)
def test_an_output_and_a_provisioner_bind_their_variables(repository, app):
    repository.root("app", TAG + JOB + app)
    if app.startswith("output"):
        repository.apply()  # so that the default is no change
    repository.plan(PLAN, TF_VAR_tag="v2")
    assert "ones: var.tag;" in stop(repository)
    assert repository.kl(APPLY, TF_VAR_tag="v2", TF_VAR_job="2").results == APPLIED


@pytest.mark.costly
def test_an_action_binds_its_variables(repository):
    if "Terraform v1.15" not in repository.terraform("version"):
        pytest.skip("only Terraform has actions")
    install_providers(repository.terraform, "local")
    app = """action "local_command" "deploy" {
          config {
            command   = "touch"
            arguments = ["deployed-${var.tag}"]
          }
        }
        R "release" {
          lifecycle {
            action_trigger {
              events  = [after_create]
              actions = [action.local_command.deploy]
            }
          }
        }"""
    repository.root("app", TAG + app)
    repository.plan(PLAN, TF_VAR_tag="v2")
    assert "the arguments of action.local_command.deploy are not shown" in summary(repository)
    assert "ones: var.tag;" in stop(repository, TF_VAR_tag="latest")
    assert repository.kl(APPLY, TF_VAR_tag="v2").results == APPLIED


@pytest.mark.costly
def test_the_form_in_which_a_variable_is_given_does_not_matter(repository):
    app = """variable "on" {
          type    = bool
          default = true
        }
        R "a" { input = "${var.on} ${T.queue.id}" }"""
    repository.root("app", QUEUE + app)
    repository.plan(PLAN)
    assert '"var.on"' in review(repository)
    assert repository.kl(APPLY, TF_VAR_on="true").results == APPLIED


@pytest.mark.costly
def test_a_free_secret_does_not_free_the_variable_that_selects_it(repository):
    install_providers(repository.terraform, "local")
    app = """data "local_sensitive_file" "key" { filename = "../../${var.tag}" }
        R "a" { input = data.local_sensitive_file.key.content }"""
    repository.root("app", TAG + app)
    repository.write("../v1", "for production")
    repository.write("../v2", "for staging")
    repository.plan(PLACEHOLDERS, TF_VAR_tag="v2")
    assert "ones: var.tag;" in stop(repository)
    repository.write("../v2", "rotated")
    assert repository.kl(APPLY, TF_VAR_tag="v2").results == APPLIED


@pytest.mark.costly
def test_a_free_token_does_not_free_the_result_of_its_lookup(repository):
    install_providers(repository.terraform, "external")
    app = """data "external" "release" {
          program = ["cat", "../../feed"]
          query   = { token = var.pin }
        }
        R "a" { input = "shop:${data.external.release.result.tag}" }"""
    repository.root("app", PIN + app)
    repository.write("../feed", '{"tag": "v2", "time": "1"}')
    repository.plan(PLACEHOLDERS, TF_VAR_pin="job1")
    repository.write("../feed", '{"tag": "latest", "time": "2"}')
    assert "ones: data.external.release.result.tag;" in stop(repository, TF_VAR_pin="job2")
    repository.write("../feed", '{"tag": "v2", "time": "3"}')
    assert repository.kl(APPLY, TF_VAR_pin="job2").results == APPLIED


@pytest.mark.costly
def test_an_entry_lets_a_secret_become_empty(repository):
    repository.root("app", PIN + 'R "a" { input = var.pin }')
    repository.plan(PLAN, TF_VAR_pin="set")
    assert 'unbound_attributes = ["var.pin"]' in stop(repository, TF_VAR_pin="")
    repository.write(".kl.toml", 'unbound_attributes = ["var.pin"]')
    repository.plan(PLAN, TF_VAR_pin="set")
    assert repository.kl(APPLY, TF_VAR_pin="").results == APPLIED


@pytest.mark.slow
def test_the_old_checksum_of_a_secret_variable_is_masked(repository):
    repository.root("app", 'variable "db_password" {}\nR "a" { input = sha1(var.db_password) }')
    repository.apply(TF_VAR_db_password="winter")
    repository.edit("app/main.tf", "sha1(var.db_password)", '"none"')
    repository.plan(PLAN, TF_VAR_db_password="winter")
    assert 'input = (sensitive value) -> "none"' in summary(repository)
