"""`kl plan -changed` has the changes of the full plan, and plans little else."""

import json
import os
import random
import shutil
from dataclasses import replace

import pytest

from cli.main import kl as group
from pyengine.client.planning.changed import downstream
from tests.support.modules.configurations import Configuration
from tests.support.modules.constructs import TERRAFORM
from tests.support.modules.scoped_plans import (
    commit,
    effects,
    full_plan,
    inputs,
    is_native,
    kl,
    run,
    saved_plan,
    with_receipts,
    write_version,
)
from tests.support.processes.waiting import wait_for

# With over 300 instances behind it, a block's readers are planned only if the plan affects them.
CROWD = '\nR "crowd" {\ncount = 301\ninput = T.a.id\n}\n'
MODULE = 'module "m" { source = "./m" }\n-- m/main.tf --\nR "a" {}\n'
EDITS = {
    "spaces in strings": 'R "a" { input = "a {{=> }}b" }\nR "b" {\ninput = <<E\n{{=> }}#\nE\n}',
    "types, marks, references": 'R "a" { input = {{tolist(["x"])=>sensitive(toset(["x"]))}} }'
    + CROWD
    + 'R "b" { input = (T.a)["input"] }\nR "c" {\ninput = T.a.input\ndepends_on = [T.a]\n}\n'
    'R "d" {\nlifecycle { replace_triggered_by = [T.a] }\n}\nR "e" { input = T.d.id }',
    "files": """
R "a" { input = templatefile("outer", {}) }
R "b" { input = fileexists("new") }
R "c" { input = file("${path.module}/inner") }
R "d" { input = timestamp() }
-- outer --
${file("inner")}
-- inner --
{{1=>2}}
-- new --
{{=>1}}
""",
    "a heredoc line that starts with its marker": 'variable "v" { default = {{1=>2}} }\n'
    'R "a" {\ninput = <<ENV\nENV ${var.v}\nENV\n}\nR "b" {\ninput = <<-SQL\n  SQ${var.v}\n  SQL\n}',
    "a heredoc in a comment": '# old = <<EOF\nR "a" {\ninput = <<EOT\n1\nEOT\n}\n'
    'R "b" {\ninput = <<EOF\n{{1=>2}}\nEOF\n}\nR "c" {\ninput = <<EOT\n1\nEOT\n}',
    "a computed key after a name": 'variable "v" { default = {{1=>2}} }\n'
    'R "a" {\ninput = [for x in ["k"] : {\nname = x\n(x) = var.v\n}]\n}',
    "deletions": '{{output "o" { value = 1 }\n=>}}' + MODULE + '{{R "b" {}\n=>}}',
    "half a move": '{{R "a" { count = 2 }=>R "b" {}\nmoved {\nfrom = T.a[0]\nto = T.b\n}\n}}',
    **{
        name: TERRAFORM[name].text for name in ("JSON", "an override file", "imports", "conditions")
    },
}
MISTAKES = {
    "a dangling depends_on": '{{R "a" { count = 0 }\n=>}}R "b" { depends_on = [T.a] }',
    "a block twice": 'R "a" {}\n-- b.tf --\n{{=>R "a" {}\n}}',
    "an unused local": "locals { a = {{1=>1 + []}} }",
    "an unused action": '{{=>action "terraform_nothing" "a" { wrong = 1 }\n}}',
    "an import without a block": '{{=>import {\nto = T.a\nid = "x"\n}\n}}',
    "removed, but still there": 'R "a" {}\n{{=>removed {\nfrom = T.a\n}\n}}',
}
# Why a random configuration may need the full plan. Such a comparison does not count.
FALLBACKS = (r"^the scope keeps changing$",)
TEAM = """
R "network" {}
R "a" {
  triggers_replace = [T.network.id, var.a]
  provisioner "local-exec" {
    command = "[ ${var.a} = 1 ] || { touch begun; until [ -e go ]; do sleep 0.02; done; }"
  }
}
R "b" { input = [T.network.id, var.b] }
R "always" { input = fileset(title("."), "*.nothing") }
variable "a" { default = 1 }
variable "b" { default = 1 }
"""


def _compare(terraform):
    full = effects(full_plan(terraform))
    done = run(terraform, "plan -changed -allow-removed -out=kl.plan")
    assert effects(saved_plan(terraform, "kl.plan")) == full
    return done


@pytest.mark.slow
@pytest.mark.parametrize("text", EDITS.values(), ids=EDITS)
def test_edits(terraform, text):
    with_receipts(terraform, text)
    assert is_native(_compare(terraform).err)
    run(terraform, "plan -changed -verify")  # the first plan has left no wrong receipt


@pytest.mark.slow
@pytest.mark.parametrize("text", MISTAKES.values(), ids=MISTAKES)
def test_mistakes_fail_as_in_the_full_plan(terraform, text):
    with_receipts(terraform, text)
    assert terraform.attempt("plan").exit_code == 1
    assert "Error" in run(terraform, "plan -changed", 1).out


@pytest.mark.opentofu
def test_a_fresh_checkout_plans_only_what_changed_and_says_why(terraform):
    text = """
R "edited" { input = {{1=>2}} }
R "reader" { input = T.edited.output }
R "tainted" {}
R "clock" { input = timestamp() == "" }
R "formatted" {
  {{=># a comment}}
  input{{=>   }} = 1
}
"""
    with_receipts(terraform, text)
    terraform("taint", "terraform_data.tainted")
    elsewhere = terraform.folder.with_name("elsewhere")
    shutil.copytree(terraform.folder, elsewhere, ignore=shutil.ignore_patterns("kl"))
    done = run(replace(terraform, folder=elsewhere), "plan -changed -explain -detailed-exitcode", 2)
    for line in (
        "edited: its configuration or an input changed",
        "reader: it reads",
        "tainted: its state changed",
        "clock: always planned",
        "planned 4 of 6 blocks (native-slice)",
    ):
        assert line in done.err


@pytest.mark.costly
def test_readers_of_an_unchanged_id_are_not_planned(terraform):
    with_receipts(terraform, 'R "a" { input = {{1=>2}} }' + CROWD)
    assert "planned 1 of 3 blocks" in run(terraform, "apply -changed -auto-approve").err
    assert "planned 1 of 3 blocks" in run(terraform, "plan -changed -detailed-exitcode").err
    assert "planned 0 of 3 blocks" in run(terraform, "plan -changed").err


@pytest.mark.costly
@pytest.mark.opentofu
def test_versions_and_settings_invalidate_what_they_affect(terraform):
    with_receipts(terraform, 'resource "time_static" "a" {}')
    lock = terraform.folder / ".terraform.lock.hcl"
    lock.write_text(lock.read_text().replace("hashes = [", 'hashes = [\n"zh:00",'))
    assert "planned 1 of 2 blocks" in run(terraform, "plan -changed").err
    terraform.write('always_plan = ["terraform_*"]\n', ".kl.toml")
    assert "idle: always planned" in run(terraform, "plan -changed -explain").err
    terraform.variables["AWS_REGION"] = "eu-west-1"
    assert "planned 2 of 2 blocks" in run(terraform, "plan -changed").err


@pytest.mark.costly
def test_a_file_that_changes_during_the_plan_gives_no_receipts(terraform):
    editor = 'data "external" "editor" { program = ["sh", "-c", "echo >> main.tf; echo {}"] }'
    with_receipts(terraform, editor)
    done = run(terraform, "plan -changed")
    assert "no results of earlier plans" in done.err
    assert "a file changed during the plan" in done.err


@pytest.mark.costly
def test_verify_drops_a_receipt_that_the_full_plan_contradicts(terraform, backend):
    with_receipts(terraform, 'R "a" {}')
    terraform("taint", "terraform_data.a")
    backend.server.rows(  # as if the provider planned by something that no receipt covers
        "update kl_internal.receipts set reads = '{}', own_digest = 0"
        " where state_id = kl.state_id(%(name)s) returning 1",
        name=backend.name,
    )
    run(terraform, "plan -changed -refresh=false -out=saved")
    done = run(terraform, "plan -changed -refresh=false -out=saved -verify", 1)
    assert "MISMATCH: terraform_data.a" in done.err
    assert not (terraform.folder / "saved").exists()
    assert ("receipts_contradicted", {"addresses": ["terraform_data.a"]}) in backend.events()
    run(terraform, "plan -changed -verify")


@pytest.mark.costly
def test_unrelated_changes_apply_at_the_same_time(terraform, folder, backend):
    with_receipts(terraform, TEAM)
    colleague = folder(backend)
    shutil.copy(terraform.folder / "main.tf", colleague.folder)
    with kl(terraform).running("apply", "-changed", "-auto-approve", "-var=a=2") as running:
        wait_for((terraform.folder / "begun").exists)
        (lock,) = backend.server.call("state_status", state=backend.name)["locks"]
        assert lock["addresses"] == ["terraform_data.a"]
        run(colleague, "apply -changed -auto-approve -var=b=2")
        (terraform.folder / "go").touch()
        assert running.finish().exit_code == 0
    assert "No changes" in terraform("plan", "-var=a=2", "-var=b=2")


@pytest.mark.costly
def test_an_old_checkout_destroys_nothing_unasked(terraform, folder, backend):
    with_receipts(terraform, 'R "a" { input = {{1=>2}} }\n{{=>R "new" {}}}')
    commit(terraform)
    run(terraform, "apply -changed -auto-approve")
    old = folder(backend)
    write_version(old, 'R "idle" {}\nR "a" { input = 1 }', 1)
    commit(old)
    for line in ("plan -changed -out=saved", "apply -changed -auto-approve"):
        done = run(old, line, 1)
        assert "terraform_data.new; add -allow-removed" in done.err
    assert "new" in inputs(backend)
    write_version(terraform, 'R "idle" {}\nR "a" { input = 3 }\nremoved { from = T.new }', 1)
    assert "warning" not in run(terraform, "apply -changed -auto-approve").err
    assert inputs(backend) == {"idle": None, "a": 3}


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_refresh_shows_in_the_plan(terraform):
    text = 'resource "local_file" "f" {\ncount = 2\nfilename = "f${count.index}"\ncontent = "x"\n}'
    with_receipts(terraform, text)
    (terraform.folder / "f0").unlink()
    run(terraform, "refresh")
    assert "1 to add" in run(terraform, "plan -changed").out
    (terraform.folder / "f1").unlink()
    kl(terraform).attempt("refresh")
    assert "did not find local_file.f[1]" in run(terraform, "plan -changed").err


def _damage(backend, chance):
    """Change one object, as a taint, a refresh or a failed apply does."""
    state = backend.get().json()
    managed = [resource for resource in state["resources"] if resource["mode"] == "managed"]
    instances = chance.choice(managed)["instances"]
    one = chance.choice(instances)
    match chance.choice(["taint", "depose", "lose", "id", "input", "output"]):
        case "taint":
            one["status"] = "tainted"
        case "depose":
            instances.append(one | {"deposed": f"{chance.getrandbits(32):08x}"})
        case "lose":
            instances.remove(one)
        case name:
            one["attributes"][name] = "x" if name == "id" else {"value": "x", "type": "string"}
    state["serial"] += 1
    assert backend.post(json.dumps(state).encode()).status_code == 200


def _random_steps(terraform, backend, seed, monkeypatch, capfd):
    """Edit and compare, with applies and accidents in between. kl runs in this process.

    Yield after each comparison of a native plan. End when Terraform refuses the configuration.
    """
    chance = random.Random(seed)
    made = Configuration(seed, opentofu="tofu" in terraform.program[0], sparse=seed % 3 > 0)
    made.write(terraform.folder)
    terraform.apply()
    monkeypatch.chdir(terraform.folder)
    for name, value in kl(terraform).environment().items():
        monkeypatch.setenv(name, value)
    # Small configurations would always have all readers in their first round.
    monkeypatch.setattr(downstream, "_CHEAP", 300 if seed % 4 == 3 else 0)
    assert group.main(["plan", "-changed"], standalone_mode=False) == 0
    edits = [f"seed {seed}"]
    for _ in range(10):
        edits += made.edit()
        made.write(terraform.folder)
        if chance.random() < 0.4:
            _damage(backend, chance)
        full = terraform.attempt("plan", "-refresh=false", "-out=full.plan")
        words = ["plan", "-changed", "-allow-removed", "-out=kl.plan"]
        capfd.readouterr()
        code = group.main(words, standalone_mode=False)
        output, notices = capfd.readouterr()
        print(*edits, output, notices, sep="\n")
        assert code == full.exit_code, full.err
        if full.exit_code:
            return
        assert effects(saved_plan(terraform, "kl.plan")) == effects(
            saved_plan(terraform, "full.plan")
        )
        match chance.choice(["kl", "kl", "terraform", "fail", "refresh", "nothing"]):
            case "kl":
                assert group.main(["apply", "kl.plan"], standalone_mode=False) == 0
            case "terraform":
                terraform("apply", "full.plan")
            case "fail":
                failing = 'R "failing" {\nprovisioner "local-exec" { command = "false" }\n}'
                write_version(terraform, failing, 1)
                assert terraform.attempt("apply", "-auto-approve").exit_code == 1
            case "refresh":
                terraform.attempt("apply", "-refresh-only", "-auto-approve")
        if is_native(notices, FALLBACKS):
            yield


@pytest.fixture
def compare_randomly(folder, service, monkeypatch, capfd):
    def compare(seed, wanted):
        done = 0
        for number in range(3):  # an edit can make a configuration invalid
            backend = service.backend()
            steps = _random_steps(
                folder(backend), backend, seed + 1200 * number, monkeypatch, capfd
            )
            for _ in steps:
                if (done := done + 1) == wanted:
                    return
        pytest.fail(f"only {done} of {wanted} comparisons were completed in the native lane")

    return compare


@pytest.mark.costly
@pytest.mark.opentofu
@pytest.mark.real_executables  # receipts must not depend on the hash seed
def test_random_edits(compare_randomly):
    compare_randomly(17, 3)


@pytest.mark.costly
@pytest.mark.opentofu
@pytest.mark.parametrize("seed", range(10, 10 + int(os.environ.get("KL_TEST_CHANGED_SEEDS", "50"))))
def test_many_random_edits(compare_randomly, seed):
    compare_randomly(seed, 5)
