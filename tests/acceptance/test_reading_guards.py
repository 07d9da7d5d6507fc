"""What our reading of a configuration misses makes a plan wider or slower, and never wrong."""

import shutil
from dataclasses import replace

import pytest

from tests.support.modules.scoped_plans import (
    UNTESTED_RELEASE,
    applied,
    commit,
    install_providers,
    is_native,
    run,
    with_receipts,
    write_version,
)

pytestmark = pytest.mark.slow

DEAF_PARSER = """
from pyengine.client.configuration.syntax.native_syntax import NativeFile
NativeFile.__init__ = lambda self, source, real=NativeFile.__init__: (
    real(self, source), self.other_starts.extend(self.starts), self.other_starts.sort(),
    self.starts.clear(),
) and None
"""
ARCHIVE = """
data "archive_file" "code" {
  type        = "zip"
  source_dir  = "src"
  output_path = "code.zip"
}
locals { name = "code" }
R "literal" {
  input      = filemd5("code.zip")
  depends_on = [data.archive_file.code]
}
R "computed" { input = filemd5("${local.name}.zip") }
-- src/index.txt --
{{1=>2}}
"""


@pytest.mark.costly
def test_the_plain_scan_finds_what_the_parser_misses(terraform):
    """A variable in a template changes, and the parser finds no reference at all."""
    text = 'variable "v" { default = {{1=>2}} }\nR "a" { input = "x${var.v}" }'
    with_receipts(terraform, text)
    write_version(terraform, f'R "idle" {{}}\n{text}', 1)
    shutil.rmtree(terraform.folder / ".terraform/kl/cache")
    run(terraform, "plan -changed -detailed-exitcode", fault=DEAF_PARSER)
    write_version(terraform, f'R "idle" {{}}\n{text}', 2)
    done = run(terraform, "plan -changed -detailed-exitcode", 2, fault=DEAF_PARSER)
    assert "planned 1 of 2 blocks (scoped plan)" in done.err


@pytest.mark.costly
def test_an_address_in_a_string_only_widens_a_plan(terraform):
    text = """
R "a" { triggers_replace = {{1=>2}} }
-- other.tf --
R "named" { input = "a copy of T.a" }
R "commented" {} # T.a
variable "described" {
  description = "See T.a."
  default     = 1
}
R "reader" { input = var.described }
"""
    with_receipts(terraform, text)
    assert "planned 2 of 5 blocks" in run(terraform, "plan -changed").err
    assert "terraform_data.named" in run(terraform, "apply -target=T.a -auto-approve").err


def test_a_guess_never_decides_the_order_of_a_replacement(terraform):
    text = 'R "a" { triggers_replace = {{1=>2}} }\nR "b" {\ninput = "T.a"\n'
    applied(terraform, text + "lifecycle { create_before_destroy = true }\n}")
    done = run(terraform, "plan -target=T.a")
    assert not is_native(done.err, ["terraform_data.a may inherit create_before_destroy"])
    assert "destroy and then create" in done.out


@pytest.mark.costly
@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("symbols", 'symbols "lib" { source = "./lib" }'),
        ("resouce", 'resouce "terraform_data" "b" {}'),
        ("terraform", "terraform = 1"),
        ("required_verison", 'terraform { required_verison = "1" }'),
        ("experiments", "terraform { experiments = [] }"),
        ("later", 'R "b" {\nlifecycle { later = true }\n}'),
        ("later", 'output "o" {\nvalue = 1\nlater = true\n}'),
    ],
)
def test_unknown_syntax_in_any_module_is_left_to_terraform(terraform, name, text):
    with_receipts(terraform, 'module "m" { source = "./m" }\n-- m/main.tf --\nR "a" {}')
    terraform.write(text.replace('R "', 'resource "terraform_data" "') + "\n", "m/new.tf")
    code = terraform.attempt("plan").exit_code
    for scope in ("-changed", "-target=T.idle"):
        notices = run(terraform, f"plan {scope}", code).err
        assert not is_native(notices, [f"kl does not know '{name}' at m/new.tf:1"])


def test_a_computed_provider_source_is_left_to_terraform(terraform):
    with_receipts(terraform, 'R "a" {}')
    terraform.write("terraform {\nrequired_providers {\nx = { source = var.x }\n}\n}\n", "new.tf")
    notices = run(terraform, "plan -target=T.a", 1).err
    assert not is_native(notices, ["kl does not know the computed source of x at new.tf:3"])


@pytest.mark.costly
def test_a_language_block_is_known_and_never_cut(terraform):
    block = 'language {\ncompatible_with { opentofu = ">= 1.12" }\n}\n'
    with_receipts(terraform, 'module "m" { source = "./m" }\n-- m/main.tf --\nR "a" {}')
    terraform.write(block, "m/new.tf")
    code = terraform.attempt("plan").exit_code  # only OpenTofu 1.12 and later accept it
    notices = run(terraform, "plan -target=T.idle", code).err
    assert not is_native(notices, ["module.m has a language block"])
    (terraform.folder / "m/new.tf").rename(terraform.folder / "new.tf")
    notices = run(terraform, "plan -target=T.idle", code).err
    assert "running a scoped plan" in notices
    assert "planning with -target" not in notices


def test_a_wrong_setting_in_a_module_is_an_error(terraform):
    with_receipts(terraform, 'module "m" { source = "./m" }\n-- m/main.tf --\nR "a" {}')
    terraform.write('terraform { required_version = "x" }\n', "m/new.tf")
    assert "Invalid version constraint" in run(terraform, "plan -changed", 1).out


@pytest.mark.costly
def test_files_that_strings_name_are_part_of_a_receipt(terraform):
    text = """
variable "script" {}
R "literal" { input = { a = "50%", b = "\\n", c = "worker.js" } }
R "variable" { input = var.script }
R "directory" { input = { source_dirs = [true ? "src" : "none"] } }
R "iam" { input = { path = "/" } }
R "word" { input = { name = "src" } }
R "outside" { input = "../outside.txt" }
module "m" { source = "./m" }
-- m/main.tf --
locals { code = "${path.module}/code.py" }
R "a" { input = local.code }
-- terraform.tfvars --
script = "init.sh"
"""
    edited = ("worker.js", "init.sh", "src/deep/a.txt", "m/code.py", "../outside.txt")
    text += "".join(f"-- {name} --\n{{{{1=>2}}}}\n" for name in edited)
    terraform.write("")
    commit(terraform)
    with_receipts(terraform, text)
    notices = run(terraform, "plan -changed -explain").err
    for name in ("literal", "variable", "directory", "a"):
        assert f"terraform_data.{name}: its configuration or an input changed" in notices
    assert "planned 4 of 8 blocks" in notices
    elsewhere = terraform.folder.with_name("elsewhere")
    shutil.copytree(terraform.folder, elsewhere)
    assert "planned 0 of 8" in run(replace(terraform, folder=elsewhere), "plan -changed").err


@pytest.mark.costly
def test_readers_of_a_file_that_the_plan_writes_are_dependents(terraform):
    """A data source writes an archive, which resources read by a literal or a computed path."""
    terraform.write("", "code.zip")
    write_version(terraform, ARCHIVE, 1)
    terraform.attempt("plan")
    terraform.apply()
    assert "not planned" not in run(terraform, "plan -f src/index.txt").err
    write_version(terraform, ARCHIVE, 2)
    for _ in range(2):  # the second plan writes the same archive
        notices = run(terraform, "plan -target=data.archive_file.code").err
        assert "terraform_data.computed, terraform_data.literal (reads a file that was" in notices


@pytest.mark.costly
def test_verify_accepts_a_data_source_that_differs_in_each_run(terraform):
    """The data source returns its process ID, so the scoped and the full plan never agree."""
    text = """
data "external" "build" { program = ["sh", "-c", "echo '{\\"pid\\": \\"'$$'\\"}'"] }
R "package" { triggers_replace = data.external.build.result.pid }
"""
    with_receipts(terraform, text)
    for scope in ("-changed", "-target=T.package"):
        notices = run(terraform, f"plan {scope} -verify").err
        assert is_native(notices)
        assert "data.external.build returned other values in the unscoped plan" in notices


@pytest.mark.costly
def test_the_summary_lists_the_actions_that_a_plan_invokes(terraform):
    text = """
action "local_command" "notify" {
  config { command = "true" }
}
R "a" {
  lifecycle {
    action_trigger {
      events  = [after_create]
      actions = [action.local_command.notify]
    }
  }
}
"""
    if "Terraform v1.15" not in terraform("version"):
        pytest.skip("only Terraform has actions")
    write_version(terraform, text, 1)
    install_providers(terraform, "local")
    terraform("init")
    for fault in (None, UNTESTED_RELEASE):
        run(terraform, "plan -changed -summary=summary.md", fault=fault)
        summary = (terraform.folder / "summary.md").read_text()
        assert "**1 to add, 1 to invoke**" in summary
        assert "| invoke | `action.local_command.notify` |" in summary
