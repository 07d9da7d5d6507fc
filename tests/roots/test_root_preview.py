"""A reader is planned against the planned outputs of its upstream roots."""

import json

import pytest

from tests.support.teams.monorepo import summarized


def test_a_reader_is_planned_against_the_planned_outputs(repository):
    repository.root("net", 'output "zones" { value = toset(["a", "b"]) }')
    repository.root("app", 'READ(net)\nR "zone" { for_each = O.net.zones }')
    assert repository.plan().table["app"] == ("changes", "2 to create (preview after net)")


@pytest.mark.opentofu
@pytest.mark.variant
def test_preview_equals_the_apply(repository, service):
    repository.root(
        "net",
        """
        R "vpc" { triggers_replace = "one" }
        output "vpc" { value = { id = T.vpc.id, name = "main", list = [T.vpc.id, "x"] } }
        output "zones" { value = toset(["a"]) }
        output "exact" { value = { n = 0.1, big = 12345678901234567891, t = "$${x}", v = "one" } }
        output "same" { value = tolist(["x"]) }
        output "dropped" { value = "here" }
        output "password" {
          value     = "secret-one"
          sensitive = true
        }
        """,
    )
    repository.root("dns", 'output "zones" { value = toset(["d"]) }')
    repository.write(
        "modules/m/main.tf",
        """
        variable "name" {}
        data "terraform_remote_state" "up" {
          count    = 1
          backend  = "http"
          config   = { address = "STATES/${var.name}" }
          defaults = { dropped = "default" }
        }
        R "dropped" { input = data.terraform_remote_state.up[0].outputs.dropped }
        """,
    )
    repository.root(
        "app",
        """
        READ(net)
        data "terraform_remote_state" "all" {
          for_each = toset(["net", "dns"])
          backend  = "http"
          config   = { address = "STATES/${each.key}" }
        }
        module "m" {
          source   = "../modules/m"
          for_each = toset(["net", "dns"])
          name     = each.key
        }
        R "id" { triggers_replace = O.net.vpc.id }
        R "known" {
          input      = [O.net.vpc.name, O.net.vpc.list[1], O.net.same]
          depends_on = [data.terraform_remote_state.net]
        }
        R "exact" { input = [O.net.exact.n, O.net.exact.big, O.net.exact.t] }
        R "text" { input = "data.terraform_remote_state.net" }
        R "zone" { for_each = O.net.zones }
        R "all" {
          for_each = data.terraform_remote_state.all
          input    = each.value.outputs.zones
        }
        R "password" { input = O.net.password }
        output "id" { value = T.id.id }
        """,
    )
    reader = {"terraform_data": {"a": {"input": "${data.terraform_remote_state.app.outputs.id}"}}}
    source = {"app": {"backend": "http", "config": {"address": repository.address("app")}}}
    repository.root("edge")
    text = json.dumps({"resource": reader, "data": {"terraform_remote_state": source}})
    (repository.top / "edge/main.tf.json").write_text(text)
    planned, applied = (repository.terraform.folder / name for name in ("plan.md", "apply.md"))

    # No state exists yet.
    repository.plan(f"-summary {planned}")
    repository.apply(f"-summary {applied}")
    assert summarized(planned) == summarized(applied)

    repository.edit("net/main.tf", 'one"', 'two"')
    repository.edit("net/main.tf", '["a"]', '["a", "b"]')
    repository.edit("net/main.tf", '"here"', "null")
    state = f"{repository.prefix}/app"
    receipts = (
        "select r.inputs, r.expires_at from kl_internal.receipts as r"
        " join kl.states as s using (state_id) where s.state_name = %(name)s"
    )
    before = service.rows(receipts, name=state), service.call("list_slices", state=state)
    done = repository.plan(f"-summary {planned}")
    assert before == (service.rows(receipts, name=state), service.call("list_slices", state=state))
    assert done.table["edge"] == ("changes", "1 to update (preview after app)")
    assert "kl_preview" not in done.out
    assert "secret-" not in planned.read_text()
    assert "secret-two" not in done.out + done.err
    assert not list(repository.top.glob("*/.terraform/kl/run-*"))
    repository.apply(f"-summary {applied}")
    assert summarized(planned) == summarized(applied)
    assert summarized(planned)["app"] == {
        "terraform_data.id": "replace",
        'terraform_data.zone["b"]': "create",
        'terraform_data.all["net"]': "update",
        "terraform_data.password": "update",
        'module.m["net"].terraform_data.dropped': "update",
        "output.id": "update",
    }


@pytest.mark.costly
@pytest.mark.opentofu
def test_readers_that_fail_or_are_incomplete(repository):
    repository.root(
        "net",
        'R "a" { triggers_replace = 1 }\noutput "id" { value = T.a.id }\n'
        'output "old" { value = 1 }',
    )
    repository.root("strict", 'READ(net)\nR "a" { input = O.net.old }')
    repository.root("lenient", 'READ(net)\nR "a" { input = try(O.net.old, O.net.new) }')
    repository.root(
        "keys",
        'READ(net)\nR "a" { for_each = toset([O.net.id]) }\noutput "v" { value = keys(T.a) }',
    )
    repository.root("last", 'READ(keys)\nR "a" { input = O.keys.v }')
    repository.settle()
    repository.edit("net/main.tf", '"old"', '"new"')
    done = repository.plan("-detailed-exitcode", 1)
    assert done.results == {"net": "changes", "strict": "failed"}
    assert "data.terraform_remote_state.net.outputs.old" in done.out

    repository.edit("net/main.tf", "triggers_replace = 1", "triggers_replace = 2")
    done = repository.plan("-exclude strict -exclude lenient -detailed-exitcode", 2)
    assert done.table["keys"] == (
        "incomplete",
        "it needs a value that is known only after the apply of net",
    )
    assert done.table["last"] == (
        "incomplete",
        f"keys is incomplete, because {done.table['keys'][1]}",
    )
    assert "last" not in done.planned


@pytest.mark.costly
def test_a_downloaded_module_reads_another_output_of_a_known_state(repository):
    repository.root("net", 'output "a" { value = "a" }\noutput "b" { value = "one" }')
    repository.write(".source/main.tf", 'READ(net)\nR "b" { input = O.net.b }')
    repository.root(
        "app",
        f'READ(net)\nR "a" {{ input = O.net.a }}\n'
        f'module "m" {{ source = "{repository.top}/.source" }}',
    )
    repository.apply()
    repository.edit("net/main.tf", "one", "two")
    assert repository.plan().table["app"] == ("changes", "1 to update (preview after net)")
