"""With -changed, an unchanged root module costs no init and no Terraform run."""

import subprocess

import pytest

from tests.support.clouds.rest_cloud import PROVIDER, running_rest_cloud
from tests.support.modules.rest_estate import REPOS
from tests.support.modules.scoped_plans import install_providers
from tests.support.states.documents import state
from tests.support.teams.monorepo import git_module

pytestmark = pytest.mark.variant


def test_a_root_is_skipped_until_an_input_or_its_state_changes(repository, service):
    repository.write("app/data.txt", "one")
    repository.root(
        "app", 'variable "v" { default = 1 }\nR "a" { input = [file("data.txt"), var.v] }'
    )
    repository.settle()
    assert repository.plan("-detailed-exitcode").planned == set()

    def reason(flags=""):
        return repository.listed(f"-changed {flags}")["app"]["reason"]

    assert "input changed" in reason("-var=v=2")
    repository.edit("app/data.txt", "one", "two")
    assert "input changed" in reason()
    repository.edit("app/data.txt", "two", "one")
    backend = service.backend(f"{repository.prefix}/app")
    document = backend.get().json()
    assert backend.post(document | {"serial": document["serial"] + 1, "resources": []}).is_success
    assert reason() == "its state changed"


@pytest.mark.costly
@pytest.mark.opentofu
def test_every_input_ends_the_skip(repository, service):
    repository.write("modules/m/main.tf", 'R "a" { input = file("${path.module}/data.txt") }')
    repository.write("modules/m/data.txt", "one")
    repository.root("net", 'output "used" { value = "one" }\noutput "other" { value = "a" }')
    repository.root(
        "app",
        'READ(net)\nvariable "v" { default = 1 }\nR "a" { input = [O.net.used, var.v] }\n'
        'module "m" { source = "../modules/m" }\n'
        'check "c" {\nassert {\ncondition = var.v < 5\nerror_message = "Large."\n}\n}',
    )
    repository.write("app/terraform.tfvars", "# values")
    repository.settle()
    repository.clean()
    done = repository.plan("-detailed-exitcode")
    assert (done.planned, done.out.strip()) == (set(), "2 roots: 2 unchanged (2 skipped)")
    assert not list(repository.top.rglob(".terraform"))

    def reason(flags="", **variables):
        return repository.listed(f"-changed -only app {flags}", **variables)["app"]["reason"]

    for name, old, new in [
        ("modules/m/data.txt", "one", "two"),
        ("modules/m/main.tf", '"a"', '"b"'),
        ("app/main.tf", "default = 1", "default = 2"),
        ("app/main.tf", "< 5", "< 6"),
        ("app/main.tf", "variable", "# a comment\nvariable"),
        ("app/backend.tf", "    lock_address", "    retry_maximum = 3\n    lock_address"),
        ("app/terraform.tfvars", "# values", "tags {}"),
    ]:
        repository.edit(name, old, new)
        assert "input changed" in reason()
        repository.edit(name, new, old)
    for name in ("app/a.tftest.hcl", "app/tests/a.tftest.hcl", "modules/m/a.tofu", "app/a.tf"):
        repository.write(name, "")
        assert "input changed" in reason(), name
        (repository.top / name).unlink()
    repository.write("app/.terraform.lock.hcl", "# edited")
    assert "input changed" in reason()
    (repository.top / "app/.terraform.lock.hcl").unlink()
    assert "input changed" in reason("-var=v=2")
    assert "input changed" in reason("-var=undeclared=2")
    assert "input changed" in reason(TF_VAR_v="2")
    assert "input changed" in reason(AWS_REGION="eu-west-3")
    assert "input changed" in reason(VAULT_ADDR="http://127.0.0.1:1")
    assert "-upgrade" in reason(TF_CLI_ARGS_init="-upgrade")
    assert reason(TF_VAR_other="2") == "unchanged"
    repository.write("app/other.hcl", 'address = "STATES/other"')
    for given in ("other.hcl", "missing.hcl", f"address={repository.address('other')}"):
        assert "input changed" in reason(TF_CLI_ARGS_init=f"-backend-config={given}"), given
    assert reason(TF_CLI_ARGS_init="-backend-config=password=address") == "unchanged"

    (repository.top / "app/errored.tfstate").touch()
    assert "errored.tfstate" in reason()
    (repository.top / "app/errored.tfstate").unlink()

    repository.edit("net/main.tf", '"a"', '"b"')
    assert repository.listed("-changed")["app"]["action"] == "maybe"
    assert repository.plan().planned == repository.apply().planned == {"net"}
    repository.edit("net/main.tf", "one", "two")
    repository.apply("-only net")
    assert reason() == "an output that it reads changed"
    backend = service.backend(f"{repository.prefix}/app")
    document = backend.get().json()
    assert backend.post(document | {"serial": document["serial"] + 1, "resources": []}).is_success
    assert reason() == "its state changed"


@pytest.mark.costly
def test_roots_that_are_never_skipped(repository):
    install_providers(repository.terraform, "local", "random")
    repository.root("clock", 'locals { now = timestamp() }\nR "a" {}')
    repository.root("file", 'data "local_file" "a" { filename = "main.tf" }')
    repository.root("unlocked", 'resource "random_pet" "a" {}')
    repository.root(
        "foreign",
        'R "a" {}\ndata "terraform_remote_state" "a" {\nbackend = "local"\n'
        'config = { path = "s" }\n}',
    )
    repository.write("foreign/s", '{"version": 4, "serial": 1, "lineage": "a", "outputs": {}}')
    repository.write(".kl.toml", 'assume_unchanged = ["*"]')
    repository.settle()
    assert repository.listed("-changed")["unlocked"]["action"] == "skip"
    (repository.top / "unlocked/.terraform.lock.hcl").unlink()
    reasons = {name: row["reason"] for name, row in repository.listed("-changed").items()}
    assert "timestamp()" in reasons["clock"]
    assert "data.local_file.a is always planned" in reasons["file"]
    assert "another backend" in reasons["foreign"]
    assert "hashicorp/random is not in .terraform.lock.hcl" in reasons["unlocked"]
    other = 'provider "example.com/hashicorp/random" { version = "1.0.0" }'
    repository.write("unlocked/.terraform.lock.hcl", other)
    assert repository.listed("-changed")["unlocked"]["reason"] == reasons["unlocked"]


@pytest.mark.costly
def test_a_project_file_keeps_the_always_plan_above_it(repository):
    repository.root("a", 'R "a" {}')
    repository.write("a/.kl.toml", "skip_unedited = true")
    repository.write(".kl.toml", 'always_plan = ["terraform_data"]')
    repository.settle()
    assert "always_plan" in repository.listed("-changed")["a"]["reason"]


@pytest.mark.costly
def test_only_pinned_and_self_contained_modules_allow_a_skip(repository):
    source = repository.terraform.folder / "source"
    for name, text in {
        "plain": 'resource "terraform_data" "a" {}',
        "clock": "locals { now = timestamp() }",
        "reads": 'resource "terraform_data" "a" { input = file("data.txt") }',
    }.items():
        (source / name).mkdir(parents=True)
        (source / name / "main.tf").write_text(text)
    git = "git -c user.name=t -c user.email=t@example.com"
    script = (
        f"git init -qb main && git add . && {git} commit -qm One"
        " && git tag v1.0.0 && git tag v1 && git branch v2.0.0"
    )
    subprocess.run(["/bin/sh", "-c", script], cwd=source, check=True)
    calls = {name: f"{name}?ref=v1.0.0" for name in ("clock", "reads")}
    refs = {"tag": "?ref=v1.0.0", "major": "?ref=v1", "branch": "?ref=v2.0.0", "head": ""}
    for name, call in (calls | {name: f"plain{ref}" for name, ref in refs.items()}).items():
        repository.root(
            name, f'R "b" {{}}\nmodule "m" {{ source = "git::file://{source}//{call}" }}'
        )
    repository.write("reads/data.txt", "one")
    repository.apply()
    done = repository.plan("-explain")
    assert "a downloaded module reads data.txt" in done.out
    repository.clean()
    rows = repository.listed("-changed")
    assert [name for name, row in rows.items() if row["action"] == "skip"] == ["tag"]
    assert "not pinned" in rows["head"]["reason"]


@pytest.mark.costly
def test_assumed_data_sources_and_verify(repository):
    install_providers(repository.terraform, "null")
    repository.root("app", 'data "null_data_source" "a" {}\nR "a" {}')
    repository.apply()
    done = repository.plan()
    assert done.planned == {"app"}
    assert "skip_unedited" not in done.err
    repository.write(".kl.toml", 'assume_unchanged = ["null_*"]')
    repository.plan()
    done = repository.plan()
    assert done.planned == set()
    assert "1 root module skipped by relying on" in done.err
    assert repository.plan("-verify").runs == {"app": ["plan", "plan"]}


@pytest.mark.costly
@pytest.mark.parametrize("command", ["plan -verify", "apply -auto-approve"])
def test_a_root_that_failed_despite_its_receipt_is_not_skipped(repository, command):
    install_providers(repository.terraform, "null")
    repository.root("net", 'R "a" { input = 1 }')
    repository.root("app", 'data "null_data_source" "a" {}\nR "a" {}')
    repository.write(
        ".kl.toml", 'assume_unchanged = ["null_*"]\n[[root]]\ndirectory = "app"\nafter = ["net"]'
    )
    repository.settle()
    assert repository.listed("-changed -only app")["app"]["action"] == "skip"
    repository.edit("net/main.tf", "1", "2")
    wrapper = repository.terraform.folder / "failing" / "terraform"  # as if a data source failed
    wrapper.parent.mkdir()
    wrapper.write_text(
        '#!/bin/sh\ncase "$(pwd) $*" in */app*" plan "*) exit 1;; esac\n'
        f'exec {" ".join(repository.terraform.program)} "$@"\n'
    )
    wrapper.chmod(0o755)
    client = repository.client(KL_IAC_BIN=str(wrapper))
    done = client.attempt(*command.split(), "-recursive", "-changed")
    assert done.exit_code == 1, done
    assert "1 failed" in done.out, done
    assert repository.listed("-changed -only app")["app"]["action"] == "plan"


@pytest.mark.costly
def test_verify_drops_a_contradicted_receipt(repository):
    """A wrapper stands for a provider that plans a change for the same inputs."""
    repository.root("app", 'R "a" {}')
    repository.settle()
    assert repository.plan().planned == set()
    wrapper = repository.terraform.folder / "flaky" / "terraform"
    wrapper.parent.mkdir()
    program = " ".join(repository.terraform.program)
    wrapper.write_text(
        f'#!/bin/sh\ncase "$*" in plan*) set -- "$@" -replace=terraform_data.a;; esac\n'
        f'exec {program} "$@"\n'
    )
    wrapper.chmod(0o755)
    client = repository.client(KL_IAC_BIN=str(wrapper))
    done = client.attempt("plan", "-recursive", "-changed", "-verify")
    assert done.exit_code == 1, done
    assert "differs from the unscoped plan" in done.out, done
    assert repository.listed("-changed")["app"]["action"] == "plan"


@pytest.mark.costly
def test_slices_of_one_state_are_skipped_separately(repository, service):
    whole = service.backend(f"{repository.prefix}/big")
    assert whole.post(state(1)).is_success
    for name in "ab":
        address = whole.slice(name, f"terraform_data.{name}").address
        repository.root(name, f'R "{name}" {{ input = 1 }}', address)
    repository.settle()
    repository.edit("a/main.tf", "1", "2")
    assert repository.apply().planned == repository.plan().planned == {"a"}


@pytest.mark.costly
def test_skip_unedited_and_what_verify_finds(repository):
    install_providers(repository.terraform, "null", "local")
    repository.root("floating", git_module(repository, 'R "a" { input = 1 }'))
    repository.root("data", 'data "null_data_source" "a" {}\nR "a" {}')
    repository.root("clock", 'locals { now = timestamp() }\nR "a" {}')
    repository.root("file", 'data "local_file" "a" { filename = "main.tf" }\nR "a" {}')
    repository.root("exact", 'R "a" {}')
    repository.write(".kl.toml", "skip_unedited = true")

    def clean():
        repository.clean()
        for path in repository.top.glob("*/.terraform.lock.hcl"):
            path.unlink()

    repository.apply()
    clean()
    repository.plan()
    clean()
    git_module(repository, 'R "a" { input = 2 }')
    done = repository.plan()
    assert done.planned == {"file"}
    assert "3 root modules skipped by relying on skip_unedited" in done.err

    repository.write(".kl.toml", "skip_unedited = false")
    rows = repository.listed("-changed")
    assert [name for name, row in rows.items() if row["action"] == "skip"] == ["exact"]

    repository.write(".kl.toml", "skip_unedited = true")
    done = repository.plan("-verify -only floating -detailed-exitcode", 2)
    assert "-changed would have skipped it" in done.out
    assert repository.plan("-only floating").table == {"floating": ("changes", "1 to update")}

    repository.apply("-only floating")
    repository.plan("-only floating")
    clean()
    git_module(repository, "not a configuration")
    repository.plan("-only floating")
    assert "init failed" in repository.plan("-verify -only floating", 1).table["floating"][1]
    assert repository.listed("-changed")["floating"]["action"] == "plan"


@pytest.mark.costly
@pytest.mark.parametrize("is_previewed", [False, True])
def test_verify_ends_the_skips_of_other_checkouts(repository, is_previewed):
    repository.root("net", 'output "v" { value = "one" }')
    module = git_module(repository, 'R "a" { input = 1 }')
    repository.root("app", f'READ(net)\n{module}\nR "a" {{ input = O.net.v }}')
    repository.write(".kl.toml", "skip_unedited = true")
    repository.settle()
    git_module(repository, 'R "a" { input = 2 }')
    repository.clean()
    assert repository.plan().planned == set()
    if is_previewed:
        repository.edit("net/main.tf", "one", "two")
    assert repository.plan("-verify", AWS_REGION="eu-west-3").results["app"] == "changes"
    assert repository.plan("-only app").table == {"app": ("changes", "1 to update")}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("call", "reason"),
    [
        ('provider::fs::direxists("a")', "calls provider::fs::direxists()"),
        ('provider::terraform::encode_expr("a")', "its state does not exist yet"),
    ],
)
def test_functions_that_may_read_files_are_never_skipped(repository, call, reason):
    required = 'terraform {\nrequired_providers {\nfs = { source = "hashicorp/local" }\n}\n}'
    repository.root("a", f'{required}\nR "a" {{ input = [timestamp(), {call}] }}')
    repository.write(".kl.toml", "skip_unedited = true")
    assert reason in repository.listed("-changed")["a"]["reason"]


@pytest.mark.costly
@pytest.mark.real_executables  # receipts must not depend on the hash seed
def test_every_input_ends_a_skip_by_skip_unedited(repository, service):
    install_providers(repository.terraform, "null", "archive")
    repository.root("net", 'output "v" { value = "one" }')
    repository.root(
        "app",
        'READ(net)\nvariable "v" { default = 1 }\ndata "null_data_source" "a" {}\n'
        'R "a" { input = [O.net.v, var.v] }',
    )
    archive = 'type = "zip"\nsource_file = "main.tf"\noutput_path = "a.zip"'
    repository.root("zip", f'data "archive_file" "a" {{\n{archive}\n}}\nR "a" {{}}')
    repository.write(".kl.toml", "skip_unedited = true")
    repository.settle()

    def reason(flags="", root="app"):
        return repository.listed(f"-changed -only {root} {flags}")[root]["reason"]

    assert reason() == "unchanged, by skip_unedited"
    assert "archive_file.a is always planned: its type reads local files" in reason(root="zip")
    assert "input changed" in reason("-var=v=2")
    repository.edit("app/main.tf", "= 1", "= 2")
    assert "input changed" in reason()
    repository.edit("app/main.tf", "= 2", "= 1")
    repository.edit("net/main.tf", "one", "two")
    repository.apply("-only net")
    assert reason() == "an output that it reads changed"
    backend = service.backend(f"{repository.prefix}/app")
    document = backend.get().json()
    assert backend.post(document | {"serial": document["serial"] + 1, "resources": []}).is_success
    assert reason() == "its state changed"


@pytest.mark.costly
def test_a_reader_with_data_sources_is_planned_if_its_upstream_root_changes(repository):
    install_providers(repository.terraform, "null")
    lookup = 'data "null_data_source" "a" { inputs = { name = O.%s.name } }\nR "a" {}'
    repository.root("net", 'R "a" { input = 1 }\noutput "name" { value = "main" }')
    repository.root("direct", "READ(net)\n" + lookup % "net")
    repository.root(
        "middle", 'READ(net)\noutput "name" { value = O.net.name }\noutput "own" { value = 1 }'
    )
    repository.root("far", "READ(middle)\n" + lookup % "middle")
    repository.root("other", "READ(middle)\n" + lookup.replace("%s.name", "middle.own"))
    repository.root("later", lookup.replace("O.%s.name", "1"))
    table = '[[root]]\ndirectory = "later"\nafter = ["net"]'
    repository.write(".kl.toml", f"skip_unedited = true\n{table}")
    repository.settle()
    repository.write("net/unused.tf", 'output "unused" { value = 1 }')
    assert repository.plan().planned == {"net", "direct", "far", "later"}
    (repository.top / "net/unused.tf").unlink()
    repository.edit("net/main.tf", "input = 1", "input = 2")
    assert repository.plan().planned == {"net", "direct", "far", "later"}
    repository.apply("-only net")
    rows = repository.listed("-changed -exclude net -exclude middle")
    assert [name for name, row in rows.items() if row["action"] == "skip"] == ["other"]
    assert "data sources may depend on" in rows["far"]["reason"]


@pytest.mark.costly
def test_a_reader_with_data_sources_is_planned_with_an_edited_root_of_its_cycle(repository):
    install_providers(repository.terraform, "null")
    repository.root("a", 'data "null_data_source" "a" {}\noutput "v" { value = 1 }')
    repository.root("z", 'output "v" { value = 1 }')
    repository.write(".kl.toml", "skip_unedited = true")
    repository.apply()
    repository.write("a/read.tf", "READ(z)\nlocals { v = O.z.v }")
    repository.write("z/read.tf", "READ(a)\nlocals { v = O.a.v }")
    repository.settle()
    assert repository.plan().planned == set()
    repository.write("z/unused.tf", 'output "unused" { value = 1 }')
    assert repository.plan().planned == {"a", "z"}


@pytest.mark.costly
@pytest.mark.opentofu
def test_templatestring_may_read_files_only_in_opentofu(repository):
    repository.root("a", 'locals { text = "a" }\nR "a" { input = templatestring(local.text, {}) }')
    repository.write(".kl.toml", "skip_unedited = true")
    repository.settle()
    assert bool(repository.plan().planned) == ("tofu" in repository.terraform.program[0])


@pytest.mark.costly
def test_a_plan_without_a_refresh_confirms_no_address_of_a_provider(repository):
    install_providers(repository.terraform, "restapi")
    with running_rest_cloud() as cloud:
        repository.root("a", REPOS + PROVIDER % cloud.url)
        repository.write("a/repos.json", '{"r1": "old"}')
        repository.settle()
        repository.apply()
        repository.kl("refresh -recursive")
        cloud.objects["/other/repos/r1"] = {"id": "r1", "topic": "other"}
        repository.edit("a/main.tf", cloud.url, f"{cloud.url}/other")
        assert repository.plan().planned == {"a"}
        assert repository.plan().planned == set()
        assert repository.plan("-refresh").table == {"a": ("changes", "1 to update")}
