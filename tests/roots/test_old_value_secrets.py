"""kl plan -values: an old value shows no secret, although its configuration is gone."""

import pytest

from tests.support.modules.scoped_plans import install_providers
from tests.support.teams.reviewed_values import APPLY, PLAN, TAG, VAULT, leaked, summary


@pytest.mark.slow
def test_an_old_value_does_not_show_the_secret_that_it_came_from(repository):
    repository.root("vault", VAULT)
    repository.root(
        "app",
        """READ(vault)
        R "deleted" { input = strrev(O.vault.pin) }
        R "constant" { input = sha1(O.vault.pin) }
        R "sum" { input = sha1(O.vault.pin) }
        R "reader" { input = base64encode(O.vault.pin) }""",
    )
    repository.apply()
    repository.root(
        "app", 'READ(vault)\nR "constant" { input = "none" }\nR "reader" { input = O.vault.host }'
    )
    repository.write("app/sum.tf", 'R "sum" { input = O.vault.host }')
    repository.plan(PLAN)
    assert 'input = (sensitive value) -> "none"' in summary(repository)
    assert 'input = (sensitive value) -> "db1"' in summary(repository)
    assert leaked(repository, "kiwi") == []


@pytest.mark.costly
def test_an_old_value_does_not_show_a_part_of_a_secret(repository):
    repository.root(
        "vault",
        """output "host" { value = "orders.internal" }
        output "url" {
          value     = "postgres://app:kiwi!pear@orders.internal"
          sensitive = true
        }
        output "kubeconfig" {
          value     = base64encode("user: deploy\\ntoken: sunshine")
          sensitive = true
        }""",
    )
    password = 'regex("app:(.*)@", O.vault.url)[0]'
    token = "yamldecode(base64decode(O.vault.kubeconfig)).token"
    app = """READ(vault)
        R "cut" { input = [O.vault.host, PASSWORD] }
        R "script" { input = "PW='${PASSWORD}' psql -h ${O.vault.host}" }
        R "decoded" { input = [O.vault.host, TOKEN] }
        R "public" { input = "${O.vault.host} ${var.tag}" }"""
    repository.root("app", TAG + app.replace("PASSWORD", password).replace("TOKEN", token))
    repository.apply()
    repository.root("app", TAG + app.replace("PASSWORD", '"none"').replace("TOKEN", '"none"'))
    repository.plan(PLAN, TF_VAR_tag="v2")
    assert 'input = "orders.internal v1" -> "orders.internal v2"' in summary(repository)
    assert leaked(repository, "kiwi") + leaked(repository, "sunshine") == []


@pytest.mark.costly
@pytest.mark.parametrize("edit", [('"one"', '"two"'), ('sensitive("kiwi")', '"none"')])
def test_the_old_result_of_a_data_source_with_a_secret_is_masked(repository, edit):
    install_providers(repository.terraform, "null")
    repository.root(
        "app",
        """R "a" { input = "one" }
        data "null_data_source" "a" { inputs = { pin = sensitive("kiwi"), a = T.a.output } }
        R "b" { input = data.null_data_source.a.outputs.pin }""",
    )
    repository.apply()
    repository.edit("app/main.tf", *edit)
    repository.plan(PLAN)
    assert "input = (sensitive value) ->" in summary(repository)
    assert leaked(repository, "kiwi") == []


@pytest.mark.costly
def test_removing_an_output_does_not_show_the_secret_that_it_passed_on(repository):
    repository.root("vault", VAULT.replace('"kiwi"', 'base64encode("sunshine")'))
    host = 'output "host" { value = "db1" }\n'
    token = 'READ(vault)\noutput "token" { value = base64decode(O.vault.pin) }'
    repository.root("mid", host + token)
    users = 'R "a" { input = O.mid.token }\nR "b" { input = O.mid.token }'
    repository.root("app", f"READ(mid)\n{users}")
    repository.apply()
    repository.root("mid", host)
    repository.root("app", 'READ(mid)\nR "a" { input = O.mid.host }')
    for _ in range(2):
        repository.plan(PLAN)
        assert 'input = (sensitive value) -> "db1"' in summary(repository)
        assert leaked(repository, "sunshine") == []
        repository.apply("-only mid")


@pytest.mark.costly
def test_a_rendered_secret_stays_masked_when_it_moves_to_another_argument(repository):
    install_providers(repository.terraform, "null")
    repository.root(
        "app",
        """data "null_data_source" "a" { inputs = { pin = sensitive("kiwi") } }
        R "b" { input = data.null_data_source.a.outputs.pin }""",
    )
    repository.apply()
    moved = '{\ninput = "none"\ntriggers_replace = data.null_data_source.a.outputs.pin\n}'
    repository.edit("app/main.tf", "{ input = data.null_data_source.a.outputs.pin }", moved)
    repository.plan(PLAN)
    assert 'input = (sensitive value) -> "none"' in summary(repository)
    assert leaked(repository, "kiwi") == []


@pytest.mark.costly
def test_an_attribute_is_bound_once_its_secret_is_moved_out(repository):
    repository.root("vault", VAULT.replace("kiwi", "wintersun7"))
    repository.root("app", TAG + 'READ(vault)\nR "a" { input = "${var.tag} ${O.vault.pin}" }')
    repository.apply()
    repository.edit("app/main.tf", ".pin", ".host")
    repository.plan(PLAN, TF_VAR_tag="v2")
    assert 'input = (sensitive value) -> "v2 db1"' in summary(repository)
    assert leaked(repository, "wintersun7") == []
    assert repository.kl(APPLY, 1, TF_VAR_tag="latest").results == {"app": "stopped"}


@pytest.mark.costly
def test_a_password_that_ignore_changes_keeps_is_found_in_its_readers(repository):
    repository.root("vault", VAULT.replace("kiwi", "WinterGarden7"))
    app = """READ(vault)
        R "a" {
          input = O.vault.pin
          lifecycle { ignore_changes = [input] }
        }
        """
    repository.root("app", app)
    repository.apply()
    reader = 'R "b" { input = "run ${base64encode(T.a.output)}" }'
    repository.root("app", app.replace(".pin", ".host") + reader)
    repository.plan(PLAN)
    assert "input = (sensitive value)" in summary(repository)
    assert leaked(repository, "WinterGarden7") == []


@pytest.mark.slow
def test_a_secret_that_shifts_in_its_list_stays_masked(repository):
    repository.root("app", 'R "a" { input = ["first", sensitive("kiwi")] }')
    repository.apply()
    repository.root("app", 'R "a" { input = [sensitive("kiwi"), "last"] }')
    repository.plan(PLAN)
    assert "(sensitive value)" in summary(repository)
    assert leaked(repository, "kiwi") == []
