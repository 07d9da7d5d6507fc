"""A scoped plan equals the full plan, falls back, or is an error. It is never another plan."""

import pytest
from click.testing import CliRunner

from server.commands import kld
from tests.support.modules.scoped_plans import (
    applied,
    effects,
    full_plan,
    inputs,
    run,
    saved_plan,
    write_version,
)
from tests.support.modules.terraform import Terraform
from tests.support.processes.choosing import some
from tests.support.servers.service import running_server

pytestmark = pytest.mark.variant

ARCHIVE = """
data "archive_file" "code" {
  type        = "zip"
  source_dir  = "${path.module}/src"
  output_path = "%s"
  %s
}
resource "local_file" "upload" {
  source   = data.archive_file.code.output_path
  filename = "uploaded-${data.archive_file.code.output_md5}.zip"
}
-- src/a.txt --
{{one=>two}}
-- src/inner/b.txt --
b
"""
# `kl plan -f main.tf` has all changes of the full plan, in this lane.
EQUAL = {
    "a parent directory from tfvars": (
        "native",
        """
variable "dir" {}
R "page" { for_each = fileset(var.dir, "*") }
locals { repo = "${path.module}/../.." }
R "user" { for_each = fileset("${local.repo}/users", "*.yaml") }
-- terraform.tfvars --
dir = "../site"
-- ../site/index.html --
hello
-- ../../users/a.yaml --
role: admin
""",
    ),
    "Unicode names, exponents, and comments in a reference": (
        "native",
        """
R "größe" { input = [var.größe, local /* which */ . 名, {{1=>2}}] }
-- variables.tf --
variable "größe" { default = "large" }
locals { 名 = 5e9 }
""",
    ),
    "repeated keys in JSON": (
        "native",
        """
R "c" { input = [T.a.id, local.y, {{1=>2}}] }
-- a.tf.json --
{"resource": {"terraform_data": {"a": {"input": "${-local.x}", "provider": "terraform.one"}}},
 "resource": {"terraform_data": {"b": {"input": "1"}}},
 "provider": {"terraform": {"alias": "one"}, "terraform": {"alias": "two"}},
 "locals": [{"//": "a comment", "w": 0, "x": 1}, {"y": 2, "z": 3}]}
""",
    ),
    "moved and then removed": (
        "native",
        """
{{R "a" {}=>removed {
  from = T.b
  lifecycle { destroy = false }
}}}
-- moved.tf --
{{=>moved {
  from = T.a
  to   = T.b
}}}
""",
    ),
    "only statements": (
        "native",
        """
{{=>moved {
  from = T.old
  to   = T.new
}
import {
  to = T.found
  id = "x"
}}}
-- other.tf --
R "{{old=>new}}" {}
{{=>R "found" {}}}
""",
    ),
    "a computed path to a configuration file": (
        "native",
        """
R "a" { input = [for name in fileset(".", "*.tf") : filemd5(name)] }
-- other.tf --
R "b" {} # {{1=>2}}
""",
    ),
    "the text of a configuration file": (
        "fallback",
        """
R "a" { input = filemd5("other.tf") }
-- other.tf --
R "b" {} # {{1=>2}}
""",
    ),
    "a provider reads a configuration file": (
        "fallback",
        """
data "local_file" "text" { filename = "other.tf" }
R "a" { input = data.local_file.text.content }
-- other.tf --
R "b" {} # {{1=>2}}
""",
    ),
    "abspath in a template": (
        "fallback",
        """
R "a" { input = md5(templatefile("t.tpl", {})) }
-- t.tpl --
${abspath("x")} {{1=>2}}
""",
    ),
    "a template reads a configuration file": (
        "fallback",
        """
R "a" { input = templatefile("d/${lower(local.name)}.tpl", {}) }
locals { name = "T" }
-- d/t.tpl --
${filemd5("other.tf")}
-- other.tf --
R "b" {} # {{1=>2}}
""",
    ),
    "abspath in JSON": (
        "fallback",
        """
R "a" { input = [local.here, {{1=>2}}] }
-- a.tf.json --
{"locals": {"here": "${abspath(path.module)}"}}
""",
    ),
    "an archive of a directory": ("native", ARCHIVE % ("a.zip", 'excludes = ["inner/b.txt"]')),
    "an archive without links": (
        "fallback",
        ARCHIVE % ("a.zip", "exclude_symlink_directories = true"),
    ),
    "a program that does not follow links": (
        "native",
        """
data "external" "files" { program = ["sh", "list.sh"] }
R "file" { for_each = toset(compact(split(" ", data.external.files.result.list))) }
-- list.sh --
printf '{"list":"%s"}' "$(find src -type f | xargs)"
-- src/a.txt --
one
-- src/b.txt --
{{=>two}}
""",
    ),
    "a program that writes what Terraform reads": (
        "native",
        """
data "external" "build" { program = ["sh", "build.sh", "out{{1=>2}}"] }
R "a" { input = fileexists(data.external.build.result.name) }
-- build.sh --
mkdir -p $1; touch $1/x; printf '{"name":"%s/x"}' $1
""",
    ),
    "a template named like a configuration, and a provider that reads data": (
        "native",
        """
R "a" { input = file("backend.tf.tpl") }
data "local_file" "setting" { filename = "backend.tf.tpl" }
provider "tls" {
  proxy { from_env = data.local_file.setting.content == "yes" }
}
resource "tls_private_key" "b" { algorithm = "ED25519" }
-- backend.tf.tpl --
{{hello=>bye}}
""",
    ),
}


@pytest.fixture
def prod(terraform, backend):
    """A root module two levels down."""
    made = Terraform(terraform.folder / "envs" / "prod", terraform.program)
    made.use(backend.address)
    return made


@some(("lane", "text"), EQUAL, every=8)
def test_the_plan_of_a_file_equals_the_full_plan(prod, lane, text):
    applied(prod, text)
    done = run(prod, "plan -f main.tf -refresh=false -out=kl.plan")
    assert effects(saved_plan(prod, "kl.plan")) == effects(full_plan(prod))
    assert ("(scoped plan)" in done.err) == (lane != "fallback"), done.err
    run(prod, "apply kl.plan")
    assert "No changes" in prod("plan")


@pytest.mark.costly
@pytest.mark.parametrize("path", ["../x.zip", "../../build/x.zip", ".terraform/tmp/x.zip"])
def test_what_the_plan_writes_exists_for_the_apply(prod, path):
    write_version(prod, ARCHIVE % (path, ""), 1)
    assert "(scoped plan)" in run(prod, "apply -f main.tf -auto-approve").err
    (uploaded,) = prod.folder.glob("uploaded-*.zip")
    assert uploaded.read_bytes() == (prod.folder / path).read_bytes()


def test_an_empty_target_applies_nothing(terraform, backend):
    write_version(terraform, 'R "a" {}', 1)
    assert "invalid -target" in run(terraform, "apply -auto-approve -target=", 1).err
    assert backend.get().status_code == 404


@pytest.mark.slow
@pytest.mark.parametrize("name", ["versions.tf", "m/versions.tf"])
@pytest.mark.opentofu
def test_required_version_holds(terraform, name):
    write_version(terraform, 'R "a" {}\nmodule "m" { source = "./m" }\n-- m/a.tf --\nR "a" {}', 1)
    terraform.write('terraform {\n  required_version = "~> 1.4.0"\n}\n', name)
    assert "Core version" in run(terraform, "apply -auto-approve -target=T.a", 1).out


@pytest.mark.slow
@pytest.mark.opentofu
def test_validations_and_unknown_blocks_are_not_dropped(terraform):
    text = """
R "a" {}
-- other.tf --
locals { most = 3 }
variable "size" {
  default = 1
  validation {
    condition     = var.size < local.most
    error_message = "Too large."
  }
}
"""
    write_version(terraform, text, 1)
    assert "Too large" in run(terraform, "plan -f main.tf -var size=4", 1).out
    terraform.write('resouce "terraform_data" "b" {}\n', "typo.tf")
    assert "Unsupported block type" in run(terraform, "plan -f main.tf", 1).out


@pytest.mark.slow
@pytest.mark.opentofu
def test_checks_are_evaluated_or_named(terraform):
    text = """
R "a" { input = {{1=>2}} }
check "small" {
  assert {
    condition     = T.a.input == 1
    error_message = "too large"
  }
}
"""
    applied(terraform, text)
    assert "too large" in run(terraform, "plan -f main.tf").out
    assert "main.tf: check.small" in run(terraform, "plan -target=T.a").err


@pytest.mark.slow
@pytest.mark.opentofu
def test_errors_name_the_real_file_and_line(terraform):
    text = """
module "m" { source = "./m" }
-- m/a.tf.json --
{"resource": {"terraform_data": {
  "unused": {},
  "a": {"input": "${1 + []}"}}}}
"""
    write_version(terraform, text, 1)
    assert "on m/a.tf.json line 3" in run(terraform, "plan -target=module.m.T.a", 1).out


@pytest.mark.costly
def test_a_file_that_only_terraform_can_read(terraform, backend):
    applied(terraform, 'R "a" { input = {{1=>2}} }\n-- odd.tf --\n\nR "\\u0062" { input = 1 }')
    assert "cannot read odd.tf:2" in run(terraform, "plan -f odd.tf", 1).err
    done = run(terraform, "apply -f main.tf -auto-approve", 1)
    assert "planning with -target, because" in done.err
    assert "dependents are unknown: cannot read odd.tf:2" in done.err
    assert "odd.tf:2" in run(terraform, "provider configure -from .", 1).err
    run(terraform, "apply -f main.tf -auto-approve -allow-incomplete")
    assert inputs(backend) == {"a": 2, "b": 1}


def test_another_state_url_is_refused(terraform, backend):
    write_version(terraform, 'R "a" {}', 1)
    done = run(terraform, f"-state-url {backend.address}x apply -f main.tf -auto-approve", 2)
    assert "contradicts" in done.err
    assert backend.get().status_code == 404


def test_another_spelling_of_the_backends_server_is_accepted(terraform, backend):
    write_version(terraform, 'R "a" {}', 1)
    terraform.point_at(backend.address.replace("127.0.0.1", "localhost"))
    spelled = backend.address.replace("127.0.0.1", "LOCALHOST")
    assert "1 to add" in run(terraform, f"-state-url {spelled} plan -f main.tf").out


@pytest.mark.costly
def test_a_deleted_state_in_another_database_is_not_made_again(newest_cluster, folder):
    with (
        newest_cluster.clone() as main,
        newest_cluster.empty_database() as other,
        running_server(main) as server,
    ):
        terraform = folder(server.backend("s"))
        applied(terraform, 'R "a" { input = {{1=>2}} }\nR "b" {}')
        run(terraform, "plan -changed")
        words = [
            "environment",
            "place",
            "default/default",
            "--database-url",
            other.conninfo("postgres"),
        ]
        moved = CliRunner().invoke(kld, words, env={"KL_DATABASE_URL": main.conninfo("postgres")})
        assert moved.exit_code == 0, moved.output
        assert "planned 1 of 2 blocks" in run(terraform, "apply -changed -auto-approve").err
        assert server.backend("s").delete().status_code == 200
        for scope in ("-f main.tf", "-changed"):
            assert "kl undelete" in run(terraform, f"plan {scope}", 1).err


@pytest.mark.costly
@pytest.mark.opentofu
def test_verify_tells_what_is_left_out_from_what_is_wrong(terraform):
    text = """
R "b" { input = [T.a.input, {{1=>2}}] }
-- a.tf --
R "a" { input = {{1=>2}} }
-- c.tf --
R "c" { input = "{{one=>two}}" }
"""
    applied(terraform, text)
    done = run(terraform, "plan -f main.tf -verify")
    assert "left out: terraform_data.a: update in the unscoped plan" in done.err
    assert "left out: terraform_data.b: update, with other values" in done.err
    fault = """
from pyengine.client.configuration.cutting.scratch import Scratch
Scratch._cut = lambda *args, real=Scratch._cut: real(*args).replace(b"two", b"three")
"""
    assert "MISMATCH: terraform_data.c" in run(terraform, "plan -f c.tf -verify", 1, fault).err


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_saved_plan_computes_no_output_from_other_variables(terraform, backend):
    text = """
R "a" { input = {{1=>2}} }
-- other.tf --
variable "stage" { default = "dev" }
R "held" { input = {{1=>2}} }
output "o" { value = "${var.stage}-${T.a.output}-${T.held.output}" }
"""
    terraform.variables["TF_VAR_stage"] = "prod"
    applied(terraform, text)
    run(terraform, "plan -f main.tf -out=saved")
    del terraform.variables["TF_VAR_stage"]
    assert "not up to date" in run(terraform, "apply saved", 1).err
    assert backend.get().json()["outputs"]["o"]["value"] == "prod-1-1"


@pytest.mark.slow
def test_an_apply_keeps_the_order_of_destruction(terraform, backend):
    text = """
R "a" { input = [{{1=>2}}, module.m[*].o] }
module "m" { source = "./m" }
-- m/main.tf --
R "r" {}
output "o" { value = 1 }
"""
    applied(terraform, text)
    run(terraform, "apply -auto-approve -target=T.a")
    (found,) = (each for each in backend.get().json()["resources"] if each["name"] == "a")
    assert found["instances"][0]["dependencies"] == ["module.m.terraform_data.r"]
