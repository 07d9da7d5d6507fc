"""kl plan -values: no secret is in the summary or the review file."""

import json

import pytest

from tests.support.modules.scoped_plans import install_providers
from tests.support.modules.terraform import programs
from tests.support.teams.monorepo import git_module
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


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_short_upstream_secret_shows_in_no_form(repository):
    repository.root("vault", VAULT)
    app = 'R "a" {\ninput = strrev(O.vault.pin)\ntriggers_replace = "${O.vault.host}/${var.tag}"\n}'
    repository.root("app", f"{TAG}READ(vault)\n{app}")
    repository.plan(PLAN)  # a preview
    assert 'triggers_replace = "db1/v1"' in summary(repository)
    assert "input = (sensitive value)" in summary(repository)
    assert leaked(repository, "kiwi") == []

    repository.kl(APPLY)
    repository.plan(PLAN, TF_VAR_tag="v2")  # on the stored outputs
    assert '"db1/v1" -> "db1/v2" # forces replacement' in summary(repository)
    assert leaked(repository, "kiwi") == []


@pytest.mark.slow
def test_a_secret_is_followed_through_a_root_that_passes_it_on(repository):
    repository.root("vault", VAULT)
    repository.root("mid", 'READ(vault)\noutput "auth" { value = upper(O.vault.pin) }')
    repository.root("app", 'READ(mid)\nR "a" { input = O.mid.auth }')
    repository.plan(PLAN)
    assert "input = (sensitive value)" in summary(repository)
    repository.apply("-exclude app")
    repository.kl_in("app", "plan -changed -values -summary ../../plan.md")
    assert "input = (sensitive value)" in summary(repository)
    assert leaked(repository, "kiwi") == []

    repository.apply()
    repository.root("app", 'READ(mid)\nR "a" { input = try(O.mid.other, "none") }')
    repository.plan(PLAN)
    assert 'input = (sensitive value) -> "none"' in summary(repository)
    assert leaked(repository, "kiwi") == []


@pytest.mark.slow
def test_all_outputs_of_another_backend_are_secret(repository):
    outputs = {"pin": {"value": "kiwi", "type": "string"}}
    document = {"version": 4, "serial": 1, "lineage": "old", "outputs": outputs}
    (repository.top / "old.tfstate").write_text(json.dumps(document))
    read = 'backend = "local"\nconfig = { path = "../old.tfstate" }'
    repository.root(
        "app", f'data "terraform_remote_state" "old" {{\n{read}\n}}\nR "a" {{ input = O.old.pin }}'
    )
    repository.plan(PLAN)
    assert "input = (sensitive value)" in summary(repository)
    assert leaked(repository, "kiwi") == []

    repository.apply()
    repository.root("old", 'output "pin" { value = "none" }')
    repository.root("app", 'READ(old)\nR "a" { input = O.old.pin }')
    repository.plan(PLAN)
    assert 'input = (sensitive value) -> "none"' in summary(repository)
    assert leaked(repository, "kiwi") == []


@pytest.mark.costly
def test_a_sensitive_variable_leaves_no_checksum_and_can_be_free(repository):
    install_providers(repository.terraform, "local")
    repository.root(
        "app",
        """variable "key" { sensitive = true }
        resource "local_file" "a" {
          filename = "../key"
          content  = var.key
        }
        R "sum" { input = "sum ${local_file.a.content_md5}" }
        R "kept" { input = sensitive("kiwi") }""",
    )
    repository.apply(TF_VAR_key="first-key")
    repository.write("app/copy.tf", 'R "copy" { input = upper(T.kept.output) }')
    repository.plan(PLACEHOLDERS, TF_VAR_key="second-key")
    assert "content = (sensitive value) -> (new sensitive value)" in summary(repository)
    assert '"sum (' not in summary(repository)
    for secret in ("first-key", "second-key", "kiwi"):
        assert leaked(repository, secret) == []
    assert repository.kl(APPLY, TF_VAR_key="third-key").results == {"app": "applied"}
    assert "already applied" in repository.kl(APPLY, TF_VAR_key="third-key").err

    repository.root("app", "# empty")
    repository.write("app/copy.tf", 'R "copy" { input = "none" }')
    repository.plan(PLAN)
    assert 'input = (sensitive value) -> "none"' in summary(repository)
    assert leaked(repository, "kiwi") + leaked(repository, "third-key") == []


@pytest.mark.costly
@pytest.mark.parametrize("repository", ["tofu"] if "tofu" in programs() else [], indirect=True)
def test_an_encrypted_root_shows_only_names_and_binds_its_inputs(repository):
    encryption = """
        key_provider "pbkdf2" "k" { passphrase = "a-passphrase-for-this-test" }
        method "aes_gcm" "m" { keys = key_provider.pbkdf2.k }
        state { method = method.aes_gcm.m }"""
    repository.root("app", TAG + 'R "a" { input = "kiwi ${var.tag}" }')
    repository.plan(PLAN, TF_ENCRYPTION=encryption)
    assert "no values are shown, because TF_ENCRYPTION" in summary(repository)
    assert leaked(repository, "kiwi") == []
    done = repository.kl(APPLY, 1, TF_ENCRYPTION=encryption, TF_VAR_tag="v2")
    assert "differ from the reviewed ones: var.tag;" in done.table["app"][1]
    assert repository.kl(APPLY, TF_ENCRYPTION=encryption).results == {"app": "applied"}


@pytest.mark.costly
def test_an_identifier_shows_unless_it_is_made_of_the_secret(repository):
    install_providers(repository.terraform, "local", "random")
    repository.root("vault", VAULT)
    repository.root(
        "app",
        """READ(vault)
        R "a" { input = O.vault.pin }
        resource "random_pet" "a" { prefix = O.vault.pin }
        resource "local_file" "a" {
          filename = "../pin"
          content  = O.vault.pin
        }""",
    )
    repository.apply()
    users = '{ own_id = T.a.id, name = random_pet.a.id, sum = "sum ${local_file.a.id}" }'
    repository.write("app/users.tf", f'R "b" {{ input = {users} }}')
    repository.plan(PLAN)
    assert 'own_id = "' in summary(repository)
    assert "sum = (sensitive value)" in summary(repository)
    assert leaked(repository, "kiwi") == []


@pytest.mark.costly
def test_a_value_beside_a_sensitive_element_is_shown_and_bound(repository):
    settings = '[{ value = var.tag }, { value = sensitive("kiwi") }]'
    repository.root("app", TAG + f'R "a" {{ input = {{ set = {settings} }} }}')
    repository.apply()
    repository.plan(PLAN, TF_VAR_tag="v2")
    assert 'value = "v1" -> "v2"' in summary(repository)
    assert leaked(repository, "kiwi") == []
    assert '"latest" instead of "v2"' in repository.kl(APPLY, 1, TF_VAR_tag="latest").out


@pytest.mark.costly
def test_a_skipped_root_passes_on_a_secret_in_a_form_that_no_search_finds(repository):
    repository.root("vault", VAULT)
    outputs = """output "auth" { value = "sum ${md5("salt${O.vault.pin}")}" }
        output "host" { value = O.vault.host }"""
    repository.root("mid", f"READ(vault)\n{outputs}")
    repository.settle()
    repository.root("app", 'READ(mid)\nR "a" { input = { a = O.mid.auth, host = O.mid.host } }')
    assert repository.plan(PLAN).planned == {"app"}
    assert 'host = "db1"' in summary(repository)
    assert "a = (sensitive value)" in summary(repository)
    assert leaked(repository, "saltkiwi") == []


@pytest.mark.costly
def test_a_skipped_root_passes_on_secrets_through_modules_and_templates(repository):
    install_providers(repository.terraform, "local", "null")
    library = """READ(vault)
        output "read" { value = "sum ${md5("salt${O.vault.pin}")}" }
        output "subnet_ids" { value = "subnet-1" }"""
    call = git_module(repository, library)
    repository.root("vault", VAULT)
    repository.apply()
    repository.root(
        "mid",
        f"""READ(vault)
        {call}
        variable "key" {{ sensitive = true }}
        data "null_data_source" "a" {{ inputs = {{ script = "join ${{var.key}}" }} }}
        resource "local_file" "a" {{
          filename = "../../pin"
          content  = O.vault.pin
        }}
        output "read" {{ value = module.m.read }}
        output "subnets" {{ value = module.m.subnet_ids }}
        output "script" {{ value = data.null_data_source.a.outputs.script }}
        output "sum" {{ value = "sum ${{local_file.a.id}}" }}""",
    )
    repository.apply(TF_VAR_key="own-key")
    names = ("read", "subnets", "script", "sum")
    users = "\n".join(f'R "{name}" {{ input = O.mid.{name} }}' for name in names)
    optional = 'R "optional" { input = var.tag == "v1" ? null : O.mid.script }'
    repository.root("app", f"{TAG}READ(mid)\n{users}\n{optional}")
    repository.plan(f"{PLAN} -only app")
    assert 'input = "subnet-1"' in summary(repository)
    assert summary(repository).count("input = (sensitive value)") == 3
    assert leaked(repository, "kiwi") + leaked(repository, "own-key") == []
    assert leaked(repository, "saltkiwi") == []

    _, detail = repository.kl(APPLY, 1, TF_VAR_tag="v2").table["app"]
    assert "has input = (sensitive value) instead of null" in detail


@pytest.mark.costly
def test_only_a_constant_key_separates_a_value_from_a_secret(repository):
    repository.root("vault", VAULT)
    app = """READ(vault)
        locals { key = "local.key" }
        R "a" { input = { "image.tag" = "v1", pin = O.vault.pin } }
        R "b" { input = { "x" = 1, (local.key) = 2, "${local.key}" = O.vault.pin } }"""
    repository.root("app", app)
    repository.plan(PLAN)
    assert '"image.tag" = "v1"' in summary(repository)
    assert "input = (sensitive value)" in summary(repository)
    assert leaked(repository, "kiwi") == []


@pytest.mark.costly
def test_a_variable_that_is_named_like_a_secret_is_masked_wherever_it_goes(repository):
    repository.root("net", 'output "host" { value = "db1" }')
    repository.apply()
    address = repository.address("net")
    app = f"""variable "api_key" {{}}
        variable "state_password" {{ default = "" }}
        variable "rotate_secret" {{ default = true }}
        variable "app_secret" {{
          default   = "orders"
          sensitive = false
        }}
        data "terraform_remote_state" "net" {{
          backend = "http"
          config  = {{ address = "{address}", password = var.state_password }}
        }}
        R "a" {{
          input = {{
            script = SCRIPT
            shown  = "${{O.net.host}} ${{var.app_secret}} ${{var.rotate_secret}}"
          }}
        }}"""
    repository.root("app", app.replace("SCRIPT", '"unpack ${base64gzip(var.api_key)}"'))
    repository.plan(PLAN, TF_VAR_api_key="kiwi")
    assert 'shown = "db1 orders true"' in summary(repository)
    assert "unpack" not in review(repository)

    repository.kl(APPLY, TF_VAR_api_key="kiwi")
    repository.root("app", app.replace("SCRIPT", '"agent"'))
    repository.plan(PLAN, TF_VAR_api_key="kiwi")
    assert 'script = "agent"' in summary(repository)
    assert "unpack" not in review(repository)


@pytest.mark.costly
def test_the_checksum_of_a_secret_with_a_neutral_name_is_masked_downstream(repository):
    app = """variable "login" { default = "winter" }
        R "holder" { input = sensitive(var.login) }
        R "job" { input = "sum ${sha1(var.login)}" }
        output "sum" { value = "sum ${md5(var.login)}" }"""
    repository.root("app", app)
    repository.root("reader", 'READ(app)\nR "a" { input = O.app.sum }')
    repository.plan(PLAN)
    assert summary(repository).count("input = (sensitive value)") == 3
    assert leaked(repository, "winter") == []


@pytest.mark.slow
def test_a_secret_in_a_map_of_services_hides_no_image(repository):
    module = """variable "image" {}
        variable "env" {}
        R "a" { input = { image = var.image, env = var.env } }"""
    app = """variable "db_password" {}
        locals {
          services = {
            api = { image = "api:v2", env = { DB = strrev(var.db_password) } }
            web = { image = "web:v3", env = {} }
          }
        }
        module "service" {
          source   = "./service"
          for_each = local.services
          image    = "${each.key}/${each.value.image}"
          env      = each.value.env
        }"""
    repository.root("app", app)
    repository.write("app/service/main.tf", module)
    repository.plan(PLAN, TF_VAR_db_password="kiwi")
    assert 'image = "api/api:v2"' in summary(repository)
    assert 'image = "web/web:v3"' in summary(repository)
    assert leaked(repository, "kiwi") == []


@pytest.mark.slow
def test_the_password_in_an_unmarked_object_is_masked(repository):
    app = """variable "db" { default = { user = "shop", password = "winter-time" } }
        R "a" { input = "run -p ${var.db.password}" }
        R "b" { input = var.db.user }"""
    repository.root("app", app)
    repository.plan(PLAN)
    assert 'input = "shop"' in summary(repository)
    assert leaked(repository, "winter-time") == []
