"""Whatever reaches an apply is bound, or the summary names it as free."""

import json

import pytest

from pyengine.client.planning.reporting.change_records import ChangeRecord
from pyengine.client.planning.reporting.summary import Section, as_markdown
from tests.support.modules.scoped_plans import install_providers
from tests.support.teams.reviewed_values import APPLY, PLACEHOLDERS, PLAN, review, summary

FREE = "these inputs are free, and may differ in the apply: "
# Each of these reads its own file, whose path follows from variables and local values.
FILES = """
variable "env" { default = "prod" }
locals { path = "${path.module}/../${var.env}-local" }
R "queue" {}
R "local" { input = "${file(local.path)} ${T.queue.id}" }
R "each" {
  for_each = toset(["a", "b"])
  input    = "${filesha256("../${var.env}-${each.key}")} ${T.queue.id}"
}
R "command" {
  provisioner "local-exec" { command = "echo ${templatefile("../${var.env}-command", {})}" }
}
R "optional" { input = "${fileexists("../${var.env}-new")} ${T.queue.id}" }
output "notes" { value = file("../notes") }
"""
UNTRACED = """
variable "pin" { sensitive = true }
variable "session" { ephemeral = true }
variable "proxy" { default = "http://127.0.0.1:1" }
provider "tls" {
  proxy { url = var.proxy }
}
resource "tls_private_key" "key" { algorithm = "ED25519" }
data "local_sensitive_file" "tag" { filename = "../feed" }
data "local_file" "late" {
  filename   = "../feed"
  depends_on = [T.queue]
}
R "queue" {
  provisioner "local-exec" { command = "echo ${var.session}" }
}
R "secret" { input = "${var.pin} ${data.local_sensitive_file.tag.content}" }
R "unknown" {
  input = jsonencode([
    T.queue.id, data.local_file.late.content, file(trim("../feed", " ")),
    fileset(trim("..", " "), "f*"), templatefile("../template", {}), plantimestamp(),
  ])
}
R "shown" { input = file(trim("../template", " ")) }
"""


def stop(repository, **variables):
    result, detail = repository.kl(APPLY, 1, **variables).table["app"]
    assert result == "stopped"
    return detail


def free_inputs(repository):
    return json.loads(review(repository))["roots"][0].get("free_inputs", {})


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_file_is_bound_if_its_path_follows_from_variables(repository):
    def write_files(text):
        for name in ("prod-local", "prod-b", "prod-command", "notes"):
            repository.write(name, text)

    repository.root("app", FILES)
    repository.write("prod-a", "unchanged")
    write_files("v1")
    repository.plan(PLAN)
    assert "free" not in summary(repository)

    write_files("v2")
    repository.write("prod-new", "")
    assert stop(repository).partition(";")[0].partition("ones: ")[2].split(", ") == [
        "file(local.path) in terraform_data.local",
        "file:../notes",
        'fileexists("../${var.env}-new") in terraform_data.optional',
        'filesha256("../${var.env}-${each.key}") in terraform_data.each',
        'templatefile("../${var.env}-command") in terraform_data.command',
    ]
    write_files("v1")
    (repository.top / "prod-new").unlink()
    assert repository.kl(APPLY).results == {"app": "applied"}


@pytest.mark.costly
@pytest.mark.opentofu
def test_the_summary_names_each_input_that_is_not_bound(repository):
    install_providers(repository.terraform, "local", "tls")
    repository.root("app", UNTRACED)
    repository.write("feed", "release-1")
    (repository.top / "template").write_text('${file("../feed")}')
    variables = {"TF_VAR_pin": "kiwi", "TF_VAR_session": "s"}
    secrets = {"data.local_sensitive_file.tag.content": "secret", "var.pin": "secret"}
    others = {
        "calls in file:../template": "not evaluated",
        "data.local_file.late": "read during the apply",
        'file(trim("../feed", " ")) in terraform_data.unknown': "not evaluated",
        'fileset(trim("..", " "), "f*") in terraform_data.unknown': "not evaluated",
        "plantimestamp()": "not evaluated",
        "var.session": "ephemeral",
    }

    done = repository.plan(PLACEHOLDERS, **variables)
    assert free_inputs(repository) == secrets | others
    shown = repository.kl("show ../review.json").err
    for text in (summary(repository).replace("`", ""), done.out + done.err, shown):
        (line,) = [line for line in text.splitlines() if FREE in line]
        for name, reason in (secrets | others).items():
            assert f"{name} ({reason})" in line

    repository.plan(PLAN, **variables)
    assert free_inputs(repository) == others


@pytest.mark.costly
def test_an_entry_frees_a_file_by_its_path_or_by_its_call(repository):
    entries = ["file:../prod-b", "file(local.path) in terraform_data.local"]
    repository.root("app", FILES)
    repository.write(".kl.toml", f"unbound_attributes = {json.dumps(entries)}")
    for name in ("prod-local", "prod-a", "prod-b", "prod-command", "notes"):
        repository.write(name, "v1")
    repository.plan(PLAN)
    assert free_inputs(repository) == dict.fromkeys(entries, "unbound_attributes")
    repository.write("prod-local", "v2")
    repository.write("prod-b", "v2")
    assert repository.kl(APPLY).results == {"app": "applied"}


@pytest.mark.costly
def test_a_loop_binds_only_the_attributes_that_it_reads(repository):
    install_providers(repository.terraform, "external")
    app = """variable "extra" { default = 0 }
        data "external" "subnet" {
          for_each = toset(["a"])
          program  = ["cat", "../feed"]
        }
        data "external" "extra" {
          count   = var.extra
          program = ["cat", "../feed"]
        }
        R "queue" {}
        R "a" { input = jsonencode([T.queue.id, [for s in data.external.subnet : s.result.id]]) }
        output "extra" { value = data.external.extra[*].result.id }"""
    repository.root("app", app)
    repository.write("feed", '{"id": "a", "free": "250"}')
    repository.plan(PLAN)
    assert "ones: data.external.extra.result.id;" in stop(repository, TF_VAR_extra="1")
    repository.write("feed", '{"id": "b", "free": "250"}')
    assert "ones: data.external.subnet.result.id;" in stop(repository)
    repository.write("feed", '{"id": "a", "free": "249"}')
    assert repository.kl(APPLY).results == {"app": "applied"}


@pytest.mark.costly
def test_an_attribute_of_an_unchanged_resource_is_bound(repository):
    base = 'variable "tag" { default = "v1" }\nR "base" { input = var.tag }\n'
    repository.root("app", base)
    repository.apply()
    web = 'R "queue" {}\nR "web" { input = "${T.base.output} ${T.queue.id}" }'
    repository.root("app", base + web)
    repository.plan(PLAN)
    assert free_inputs(repository) == {}

    def deploy(tag):
        target = "-target=terraform_data.base"
        repository.plain("app", "apply", "-auto-approve", target, f"-var=tag={tag}")

    deploy("v2")
    assert "ones: terraform_data.base.output;" in stop(repository, TF_VAR_tag="v2")
    deploy("v1")
    assert repository.kl(APPLY).results == {"app": "applied"}


@pytest.mark.costly
def test_an_output_that_another_run_has_stored_reaches_no_reader(repository):
    repository.root("up", 'R "a" {}\noutput "image" { value = "${file("../tag")} ${T.a.id}" }')
    repository.root("app", 'READ(up)\nR "a" { input = O.up.image }')
    repository.write("tag", "v1")
    repository.plan(PLAN)
    repository.write("tag", "v2")
    repository.plain("up", "apply", "-auto-approve")
    done = repository.kl(APPLY, 1)
    assert "ones: file:../tag;" in done.table["up"][1]
    assert done.results["app"] != "applied"


@pytest.mark.costly
def test_an_output_that_is_unknown_in_one_instance_is_named(repository):
    repository.root("one", 'output "tag" { value = "v1" }')
    repository.apply()
    repository.root("two", 'R "a" {}\noutput "tag" { value = T.a.id }')
    app = """data "terraform_remote_state" "all" {
          for_each = toset(["one", "two"])
          backend  = "http"
          config   = { address = "STATES/${each.key}" }
        }
        R "a" { input = join(" ", [for s in data.terraform_remote_state.all : s.outputs.tag]) }"""
    repository.root("app", app)
    repository.plan(PLAN)
    assert "data.terraform_remote_state.all.outputs.tag (not evaluated)" in summary(repository)


@pytest.mark.costly
def test_a_deleted_output_has_no_inputs(repository):
    repository.root("app", 'R "a" {}\noutput "notes" { value = file("../notes") }')
    repository.write("notes", "v1")
    repository.apply()
    repository.kl(f"plan -recursive -destroy {PLAN}")
    repository.write("notes", "v2")
    assert repository.kl(APPLY).results == {"app": "applied"}


@pytest.mark.parametrize(("roots", "is_whole"), [(1, True), (100, False)])
def test_the_summary_keeps_a_long_list_of_free_inputs(roots, is_whole):
    notice = FREE + ", ".join(f"var.database_secret_{no} (secret)" for no in range(100))
    change = ChangeRecord("terraform_data.a", ("create",))
    sections = [Section(f"r{no}", ["x" * 900, notice], [change]) for no in range(roots)]
    text = as_markdown("plan", "1 to add", sections)
    assert text.count(FREE) == text.count("#### ")
    assert ("secret_99" in text) == is_whole


@pytest.mark.costly
def test_a_destroy_time_provisioner_binds_its_files(repository):
    def provisioner(name):
        return f'provisioner "local-exec" {{\nwhen = destroy\ncommand = file("../{name}")\n}}\n'

    kept = f'R "kept" {{\ncount = {{count}}\n{provisioner("one")}}}\n'
    removed = f"removed {{\nfrom = T.gone\nlifecycle {{ destroy = true }}\n{provisioner('two')}}}"
    repository.write("one", "true")
    repository.write("two", "true")
    repository.root("app", kept.replace("{count}", "1") + 'R "gone" {}')
    repository.apply()
    repository.root("app", kept.replace("{count}", "0") + removed)
    repository.plan(PLAN)
    repository.write("one", "false")
    repository.write("two", "false")
    assert "ones: file:../one, file:../two;" in stop(repository)
