"""Whether a plan has changes or has failed, and its outputs, as Terraform has recorded them."""

import json

import pytest

from pyengine.client.roots.outcome import Output
from pyengine.client.roots.reviewing.preview import PlannedState
from pyengine.client.terraform import releases
from pyengine.client.terraform.errors import reports_error
from pyengine.client.terraform.plan_file import read_plan
from pyengine.client.terraform.shown_plan import read_shown
from tests.support.modules.terraform import OLD_BINARIES, Terraform, programs

pytestmark = [pytest.mark.slow, pytest.mark.opentofu]

A = 'resource "terraform_data" "a" { input = "x" }\n'
OUTPUT = 'output "o" { value = 1 }\n'
WARNING = """
check "c" {
  assert {
    condition     = terraform_data.a.input == ""
    error_message = "Error: only a warning"
  }
}
"""
EDITS = {
    "nothing": A + OUTPUT,
    "warning": A + OUTPUT + WARNING,
    "value": A.replace('"x"', r'"x\nError: y\n"') + OUTPUT,
    "move": A.replace('"a"', '"b"')
    + OUTPUT
    + "moved {\nfrom = terraform_data.a\nto = terraform_data.b\n}",
    "import": A
    + OUTPUT
    + 'resource "terraform_data" "b" {}\nimport {\nto = terraform_data.b\nid = "b"\n}',
    "mark": A.replace('"x"', 'sensitive("x")') + OUTPUT,
    "no output": A,
    "sensitive output": A + 'output "o" {\nvalue = 1\nsensitive = true\n}',
    "null output": A + OUTPUT + 'output "n" { value = null }',
}
OUTPUTS = """
resource "terraform_data" "a" {}
locals { id = terraform_data.a.id }
output "unknown" { value = local.id }
output "numbers" { value = [0.1, 0.5, 18446744073709551616, 12345678901234567891, pow(0.1, 1)] }
output "known" { value = { s = toset(["b", "a"]), m = tomap({ k = 1 }), l = tolist([]), n = null } }
output "typed_null" { value = tostring(null) }
output "set" { value = toset([local.id, "x"]) }
output "list" { value = tolist([local.id, "x"]) }
output "part" {
  value = { id = local.id, n = 0.1, s = toset(["a"]), inner = { id = local.id, b = true } }
}
output "secret" {
  value     = "hidden"
  sensitive = true
}
"""


@pytest.fixture(params=[*programs().values(), *OLD_BINARIES], ids=lambda words: words[-1])
def local(tmp_path, request):
    return Terraform(tmp_path, request.param)


def _read(terraform, show=lambda: pytest.fail("it ran show")):
    return read_plan(terraform.folder / "saved", show, tofu=terraform.program[-1].endswith("tofu"))


@pytest.mark.costly
def test_the_plan_file_agrees_with_the_exit_code(local):
    local.apply(A + OUTPUT)
    for name, text in EDITS.items():
        local.write(text)
        done = local.attempt("plan", "-out=saved", "-detailed-exitcode", "-no-color")
        shown = read_shown(local("show", "-json", "saved").encode())
        assert done.exit_code in (0, 2), done.err
        assert _read(local).has_changes == (done.exit_code == 2), name
        assert shown.has_changes == (done.exit_code == 2), name
        assert not reports_error(done.out.encode()), name


@pytest.mark.parametrize("style", ["-json", "-no-color", "-compact-warnings"])
def test_an_error_is_seen_in_each_style(local, style):
    local.write('resource "terraform_data" "a" { input = file("missing${timestamp()}") + [] }')
    with local.running("plan", "-out=saved", style) as running:
        running.finish()
    assert reports_error(running.log.read_bytes())


def test_an_error_in_the_cli_configuration_does_not_count(local):
    local.write(A + WARNING)
    local.variables["TF_PLUGIN_CACHE_DIR"] = str(local.folder / "missing")
    with local.running("plan") as running:
        assert "Error: " in running.finish().out
    assert not reports_error(running.log.read_bytes())


def test_both_readers_give_the_same_previews(local, monkeypatch):
    def previewed(plan):
        outputs = [change for change in plan.changes if change.node.kind == "output"]
        state = PlannedState({}, {c.node.name: Output(c.after, False) for c in outputs})
        return json.loads(state.document(), parse_float=str)["outputs"], state.unknown

    local.write(OUTPUTS)
    local("plan", "-out=saved")
    shown = b"[command]show\n%s::debug::stdout: {}\n" % local("show", "-json", "saved").encode()
    known, unknown = previewed(_read(local))
    assert known["numbers"]["value"] == ["0.1", "0.5", 2**64, 12345678901234567891, "0.1"]
    monkeypatch.setattr(releases, "_PLAN_FILES", {})
    untested, untested_unknown = previewed(_read(local, lambda: shown))
    assert untested_unknown == unknown
    if " v1.5." in local("version"):  # its `show -json` rounds a large power of two
        del known["numbers"], untested["numbers"]
    assert untested == known

    # An encrypted plan has only `show -json`.
    encrypted, encrypted_unknown = previewed(read_shown(shown))
    assert encrypted["known"] == known["known"]
    assert encrypted["part"]["value"] == known["part"]["value"] | {"s": None}
    assert '"s" = jsondecode(' in encrypted_unknown["part"]
    assert encrypted_unknown["list"] == unknown["set"]
