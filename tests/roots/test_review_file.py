"""kl plan -recursive -out FILE, and the apply that stays within that file."""

import json
import shutil
import stat

import msgspec
import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.planning.reporting.change_records import ChangeRecord
from pyengine.client.roots.skipping.files import files_digest
from tests.support.clouds.disk import REQUIRED, install_disk, item, use_account
from tests.support.modules.scoped_plans import install_providers

REPLACE, CREATE_FIRST = ("delete", "create"), ("create", "delete")
FAILS = 'provisioner "local-exec" { command = "test -e ../cured" }'


def change(*actions, address="t.a", **more):
    return msgspec.to_builtins(ChangeRecord(address, actions, **more))


def unreviewed(service, reviewed, planned):
    return service.call("unreviewed_changes", reviewed=reviewed, planned=planned)


@pytest.mark.parametrize(
    ("reviewed", "planned", "is_covered"),
    [
        (change("update", attributes=("a", "b")), change("update", attributes=("a",)), True),
        (change("update", attributes=("a",)), change("update", attributes=("a", "b")), False),
        (change("update"), change(*REPLACE), False),
        (change("create"), change("create", address="t.a[0]"), False),
        (change(*REPLACE), change("update", attributes=("z",)), True),
        (change(*REPLACE), change("create"), True),
        (change(*REPLACE), change("delete"), False),
        (change(*REPLACE, forced_by=("a",)), change(*REPLACE, forced_by=("b",)), True),
        (change(*CREATE_FIRST), change("delete", deposed="1"), True),
        (change(*CREATE_FIRST), change(*REPLACE), False),
        (change("forget", "create"), change("update"), True),
        (change("forget", "create"), change(*CREATE_FIRST), False),
        (change("create"), change(*REPLACE, is_tainted=True), True),
        (change("create"), change(*REPLACE), False),
        (change("create"), change("update"), False),
        (change("delete", deposed="1"), change("delete"), False),
        (change("delete", deposed="1"), change("delete", deposed="2"), False),
        (change("delete"), change("forget"), False),
        (change("forget"), change("delete"), False),
        (change("update"), change("no-op", moved_from="t.b"), False),
        (change("no-op", moved_from="t.b"), change("no-op", moved_from="t.c"), False),
        (change("no-op", moved_from="t.b"), change("update", moved_from="t.b"), False),
        (change("update", moved_from="t.b"), change("update"), True),
        (change("create"), change("no-op", is_import=True), False),
        (change("no-op", is_import=True), change("create"), False),
        (change("create"), change("invoke", address="action.t.a"), False),
        (change("create"), change("read", address="data.t.a"), True),
        (change("create", address="output.a"), change("update", address="output.a"), True),
        (change("create", address="output.a"), change("create", address="output.b"), False),
    ],
)
def test_what_a_reviewed_change_covers(service, reviewed, planned, is_covered):
    assert unreviewed(service, [reviewed], [planned]) == ([] if is_covered else [0])


def test_each_invocation_of_an_action_counts(service):
    invoke = change("invoke", address="action.t.a")
    assert unreviewed(service, [invoke], [invoke] * 3) == [1, 2]


@pytest.mark.parametrize("source", ['"..\\\\two"', '"./link"', '"../${strrev("owt")}"'])
def test_the_digest_covers_a_module_however_it_is_reached(tmp_path, source):
    files = {
        "app/main.tf": f'module "m" {{ source = {source} }}',
        "one/main.tf": 'module "m" { source = "../two" }',
        "two/main.tf": "",
        ".git/HEAD": "",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).write_text(text)
    (tmp_path / "app/link").symlink_to("../one")
    before = files_digest(Checkout(tmp_path / "app"))
    (tmp_path / "two/main.tf").write_text("# edited")
    assert files_digest(Checkout(tmp_path / "app")) != before


@pytest.fixture
def file(repository):
    return repository.terraform.folder / "review.json"


def addresses(repository, service, name):
    found = service.backend(f"{repository.prefix}/{name}").get().json()
    return sorted(each["name"] for each in found["resources"] if each["mode"] == "managed")


@pytest.mark.slow
@pytest.mark.opentofu
def test_a_review_is_applied_in_another_checkout(repository, service, file):
    repository.root("net", 'R "a" { triggers_replace = "one" }\noutput "id" { value = T.a.id }')
    repository.root("app", 'READ(net)\nR "a" { input = O.net.id }\nR "old" {}')
    repository.root("dns", 'variable "size" {}\nR "a" { input = var.size }')
    repository.root("other", 'R "a" {}')
    repository.write(".kl.toml", '[[root]]\ndirectory = "dns"\nvariables = { size = 1 }')
    repository.apply("-exclude other")
    repository.plan("-exclude other")
    repository.edit("net/main.tf", "one", "a-value")
    repository.edit("app/main.tf", '"old"', '"new"')
    done = repository.plan(f"-exclude other -out {file}")
    assert "\nPlan: 2 to destroy, 2 to add, 1 to change\n\nROOT" in done.out
    assert "allow-removed" not in done.out
    assert "a-value" not in file.read_text()
    results = {root["name"]: root["result"] for root in json.loads(file.read_text())["roots"]}
    assert results == {"net": "changes", "app": "changes", "dns": "skipped"}
    file.write_text(json.dumps(json.loads(file.read_text()), sort_keys=True))
    shown = repository.kl(f"show {file}")
    assert "replace  terraform_data.a  forced by triggers_replace" in shown.out
    assert shown.table == done.table
    assert "add -recursive" in repository.kl(f"apply {file}", 2).err

    repository.clean()
    repository.top = repository.top.rename(repository.top.with_name("elsewhere"))
    done = repository.kl(f"apply -recursive {file}")
    assert (done.results, done.planned) == ({"net": "applied", "app": "applied"}, {"net", "app"})
    assert addresses(repository, service, "app") == ["a", "new"]

    repository.edit(".kl.toml", "size = 1", "size = 2")
    repository.write("app/terraform.tfvars", "")
    repository.root("added", 'R "a" {}')
    done = repository.kl(f"apply -recursive {file}", 1)
    assert done.results == dict.fromkeys(["added", "app", "dns"], "stopped")
    assert done.table["added"][1].endswith("it is not in the review; review again")
    assert "differ from the reviewed ones: terraform.tfvars (new);" in done.table["app"][1]
    assert "its [[root]] table" in done.table["dns"][1]


@pytest.mark.variant
def test_an_unreviewed_change_stops_its_root_and_the_readers(repository, file):
    repository.root("net", 'R "a" { input = 1 }\nR "b" {}\noutput "v" { value = T.a.output }')
    repository.root("app", 'READ(net)\nR "a" { input = O.net.v }')
    repository.root("dns", 'R "a" { input = 1 }')
    repository.apply()
    for name in ("net", "dns"):
        repository.edit(f"{name}/main.tf", "input = 1", "input = 2")
    repository.plan(f"-out {file}")
    repository.plain("net", "taint", "terraform_data.b")

    text = file.read_text()
    for damaged in (text[:-20], text.replace('"update"', '"delete"'), "[]", ""):
        file.write_text(damaged)
        assert repository.kl(f"apply -recursive {file}", 1).runs == {}
    file.write_text(text)
    assert (
        "another repository"
        in repository.kl(f"-chdir={repository.top}/dns apply -recursive {file}", 1).err
    )

    done = repository.kl(f"apply -recursive {file}", 1)
    tainted = "replace terraform_data.b (it is tainted)"
    assert done.table == {
        "dns": ("applied", "1 to update"),
        "net": (
            "stopped",
            f"these changes were not reviewed: {tainted}; review again",
        ),
        "app": ("not run", "net was stopped"),
    }
    assert "apply" not in done.runs["net"]

    shutil.rmtree(repository.top / "net")
    done = repository.kl(f"apply -recursive -only dns {file}")
    assert "the reviewed changes of dns were already applied" in done.err
    done = repository.kl(f"apply -recursive -exclude app {file}", 1)
    assert "not in this checkout and not applied: net" in done.err


@pytest.mark.costly
def test_the_apply_has_the_variables_of_the_plan(repository, file):
    repository.root("a", 'variable "v" { default = "default" }\noutput "v" { value = var.v }')
    repository.write("a/given.tfvars", 'v = "given"')
    repository.terraform.variables["TF_CLI_ARGS_plan"] = "-var-file=given.tfvars"
    repository.plan(f"-out {file}")
    assert 'v = "given"' in repository.kl(f"apply -recursive {file}").out


@pytest.mark.costly
def test_a_second_run_finishes_a_failed_one(repository, file):
    repository.root("a", 'R "old" { triggers_replace = 1 }')
    repository.apply()
    blocks = f'R "old" {{\ntriggers_replace = 2\n{FAILS}\n}}\nR "new" {{\n{FAILS}\n}}'
    repository.root("a", blocks)
    repository.kl(f"plan -recursive -out {file}")
    assert repository.kl(f"apply -recursive {file}", 1).results == {"a": "failed"}
    (repository.top / "cured").touch()
    assert repository.kl(f"apply -recursive {file}").table == {"a": ("applied", "2 to replace")}


@pytest.mark.costly
def test_a_root_that_destroys_a_used_object_names_its_reader(repository, file):
    in_use = 'provisioner "local-exec" {\nwhen = destroy\ncommand = "test %s ../released"\n}'
    repository.root("net", f'R "a" {{\ncount = 1\n{in_use % "-e"}\n}}\noutput "v" {{ value = 1 }}')
    release = in_use.replace("test %s", "touch")
    repository.root("app", f'READ(net)\nR "a" {{\ncount = 1\n{release}\n}}')
    repository.apply()
    for name in ("net", "app"):
        repository.edit(f"{name}/main.tf", "count = 1", "count = 0")
    repository.plan(f"-out {file}")
    hint = repository.kl(f"apply -recursive {file}", 1).err.partition("run: kl ")[2]
    assert repository.kl(hint.partition("; then")[0]).results == {"app": "applied"}
    assert repository.kl(f"apply -recursive {file}").results == {"net": "applied"}


@pytest.mark.costly
@pytest.mark.opentofu
def test_plans_as_json(repository):
    repository.root("net", 'R "a" { input = 1 }\nR "b" {}\noutput "v" { value = T.a.input }')
    repository.root("app", 'READ(net)\nR "a" { input = O.net.v }')
    repository.root("dns", 'R "a" {}')
    repository.settle()
    repository.root("new", 'R "a" {}')
    repository.edit("net/main.tf", "input = 1", "input = 2")
    directory = repository.terraform.folder / "plans"
    repository.plan(f"-plan-json {directory}")
    roots = json.loads((directory / "index.json").read_text())["roots"]
    kinds = {root["name"]: root["plan"] for root in roots}
    assert kinds == {"net": "partial", "app": "preview", "dns": None, "new": "full"}
    actions = {
        root["name"]: plan["resource_changes"][0]["change"]["actions"]
        for root in roots
        if root["file"]
        for plan in [json.loads((directory / root["file"]).read_text())]
    }
    assert actions == {"net": ["update"], "app": ["update"], "new": ["create"]}
    modes = {stat.S_IMODE(path.stat().st_mode) for path in (directory, *directory.iterdir())}
    assert modes == {0o700, 0o600}
    assert "new or empty" in repository.plan(f"-plan-json {directory}", 1).err


@pytest.mark.costly
def test_an_unattended_apply_stops_in_the_wrong_account(repository, service):
    install_providers(repository.terraform, "local")
    install_disk(repository.terraform)
    repository.root("app", REQUIRED + item("a") + item("b"))
    repository.root("files", 'resource "local_file" "f" {\nfilename = "f"\ncontent = ""\n}')
    repository.apply()
    (repository.top / "files/f").unlink()
    forget = "removed {\nfrom = disk_item.b\nlifecycle { destroy = false }\n}"
    repository.root("app", REQUIRED + item("a") + forget)
    before = service.backend(f"{repository.prefix}/app").get().json()
    use_account(repository.terraform, "other")
    done = repository.kl("apply -recursive -auto-approve", 1)
    assert done.results == {"files": "applied", "app": "stopped"}
    assert "another account" in done.table["app"][1]
    assert service.backend(f"{repository.prefix}/app").get().json() == before
    done = repository.kl("apply -recursive -only app", 1, answers="no\n")
    assert "or answer yes" in done.out
    done = repository.kl("apply -recursive -auto-approve -only app -accept-deletions")
    # OpenTofu refreshes an object before it forgets it, and this one is gone.
    is_tofu = "tofu" in repository.terraform.program[0]
    detail = "1 to create" if is_tofu else "1 to create, 1 to forget"
    assert done.table == {"app": ("applied", detail)}
    (kept,) = service.backend(f"{repository.prefix}/app").get().json()["resources"]
    assert kept["name"] == "a"
