"""[[root]] tables: a shared data directory, patterns, -root and kl env."""

import fcntl
import json
import os
import subprocess
from dataclasses import replace

import pytest

from pyengine.client.roots.discovering.discovery import Discovery
from pyengine.errors import KilolockError

EMPTY = 'terraform {\n  backend "http" {}\n}\n'
OWN = 'terraform {\n  backend "http" { address = "http://127.0.0.1:1/v1/states/a" }\n}\n'


def declare(repository, *names, keys='data_dir = ".terraform"', text=""):
    repository.write(
        "app/main.tf",
        f'{EMPTY}variable "env" {{ default = "none" }}\nR "a" {{ input = var.env }}\n'
        f'output "env" {{ value = var.env }}\n{text}',
    )
    tables = (
        f'[[root]]\ndirectory = "app"\nname = "{name}"\naddress = "STATES/{name}"\n'
        f'variables = {{ env = "{name}" }}\n{keys}\n'
        for name in names
    )
    repository.write(".kl.toml", "".join(tables))


def outputs(repository, name):
    return json.loads(repository.kl(f"output -json -state-url {repository.address(name)}").out)


def found_in(top, files):
    for name, text in ({".git/HEAD": ""} | files).items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_text(text)
    return {root.name: root for root in Discovery(top, (), top / ".git").roots}


@pytest.mark.costly
@pytest.mark.opentofu
def test_roots_share_a_data_directory_that_belongs_to_none(repository, tmp_path):
    module = tmp_path / "module"
    module.mkdir()
    (module / "main.tf").write_text('output "path" { value = path.module }')
    git = ["git", "-C", module, "-c", "user.name=a", "-c", "user.email=a@example.com"]
    for words in (["init"], ["add", "."], ["commit", "-m", "a"], ["tag", "v1.0.0"]):
        subprocess.run([*git, *words], check=True, capture_output=True)
    call = f'module "m" {{ source = "git::file://{module}?ref=v1.0.0" }}\n'
    declare(repository, "dev", "prod", text=call + 'output "path" { value = module.m.path }')
    repository.apply()
    for name in ("dev", "prod"):
        found = {key: each["value"] for key, each in outputs(repository, name).items()}
        assert found == {"env": name, "path": ".terraform/modules/m"}
    assert "init" not in repository.kl("plan -recursive -detailed-exitcode").runs["app"]
    plain = repository.terraform.attempt(f"-chdir={repository.top}/app", "plan")
    assert plain.exit_code == 1
    assert "address" in plain.err


@pytest.mark.costly
def test_a_second_table_takes_the_address_out_of_the_data_directory(repository):
    declare(repository, "prod")
    repository.apply()
    declare(repository, "dev", "prod")
    repository.settle()
    assert [outputs(repository, name)["env"]["value"] for name in ("dev", "prod")] == [
        "dev",
        "prod",
    ]
    assert repository.plan().planned == set()


@pytest.mark.costly
def test_a_selected_workspace(repository):
    declare(repository, "prod")
    selection = repository.top / "app/.terraform/environment"
    selection.parent.mkdir()
    selection.write_text("prod")
    assert "does not exist yet; migrate the state" in repository.plan(code=1).out
    selection.unlink()
    assert "unset TF_WORKSPACE" in repository.plan(code=1, TF_WORKSPACE="prod").out
    repository.apply()
    selection.write_text("prod")
    assert "deselecting the workspace prod" in repository.kl("plan -recursive").out


def test_a_shared_data_directory_needs_a_block_without_addresses(tmp_path):
    tables = (f'[[root]]\nname = "{name}"\ndata_dir = "./.terraform/"\n' for name in "ab")
    roots = found_in(tmp_path, {"main.tf": OWN, ".kl.toml": "".join(tables)})
    assert "share the data_dir .terraform" in roots[".:a"].error


@pytest.mark.parametrize(
    ("pattern", "names"),
    [
        ("a/**", {"a", "a/x", "a/y/z"}),
        ("a/*", {"a/x"}),
        ("**/x", {"a/x", "ab/x"}),
        ("./a*/x/", {"a/x", "ab/x"}),
    ],
)
def test_a_pattern_gives_its_files_to_the_roots_that_it_matches(tmp_path, pattern, names):
    files = {f"{name}/main.tf": OWN for name in ("a", "a/x", "a/y/z", "ab/x")}
    files[".kl.toml"] = f'[[root]]\ndirectory = "{pattern}"\nvar_files = ["own.tfvars"]'
    roots = found_in(tmp_path, files | {"a/modules/m/main.tf": ""})
    assert len(roots) == 4
    assert {name for name, root in roots.items() if root.flags == ["-var-file=own.tfvars"]} == names


def test_the_variables_of_a_table_win_over_those_of_patterns(tmp_path):
    files = {
        "a/x/main.tf": OWN,
        ".kl.toml": '[[root]]\ndirectory = "a/x"\nvar_files = ["own"]\n'
        '[[root]]\ndirectory = "**"\nvar_files = ["/outer"]',
        "a/.kl.toml": '[[root]]\ndirectory = "*"\nvar_files = ["/inner"]',
    }
    expected = ["-var-file=../../outer", "-var-file=../inner", "-var-file=own"]
    assert found_in(tmp_path, files)["a/x"].flags == expected
    assert Discovery(tmp_path / "a/x", (), tmp_path).roots[0].flags == expected


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ('data_dir = ""', "data_dir must be below"),
        ('data_dir = "a/../../b"', "data_dir must be below"),
        ('data_dir = "/tmp"', "data_dir must be below"),
        ("data_dir = 1", "data_dir must be a string"),
        ('directory = "*"\nname = "a"', "name is for one root module"),
        ('directory = "a**"', "write a pattern like"),
        ('directory = "typo/**"', "matches no directory"),
    ],
)
def test_invalid_tables(tmp_path, keys, message):
    with pytest.raises(KilolockError, match=message):
        found_in(tmp_path, {"a/main.tf": OWN, ".kl.toml": f"[[root]]\n{keys}"})


@pytest.mark.parametrize("pattern", ["prod/*", "*", "prod*", "prod/eu/web/*"])
def test_a_pattern_that_matches_directories_but_no_root(tmp_path, pattern):
    files = {"prod/eu/web/main.tf": OWN, "prod/eu/web/child/main.tf": ""}
    with pytest.raises(KilolockError, match="matches no root module"):
        found_in(tmp_path, files | {".kl.toml": f'[[root]]\ndirectory = "{pattern}"'})


@pytest.mark.parametrize("text", [OWN, 'terraform {\n  backend "s3" {}\n}\n'])
def test_a_pattern_may_match_a_root_outside_the_run(tmp_path, text):
    files = {"a/main.tf": OWN, "b/x/main.tf": text, ".kl.toml": '[[root]]\ndirectory = "b/*"'}
    found_in(tmp_path, files)
    assert len(Discovery(tmp_path / "a", (), tmp_path).roots) == 1


def shell(repository, script, **variables):
    """Run a script in the directory `app`, with the functions `kl` and `tf`."""
    client, binary = repository.client(**variables), repository.terraform.program[0]
    start = f'kl() {{ {client.program[0]} "$@"; }}; tf() {{ {binary} "$@"; }}; set -e'
    done = replace(client, program=("sh", "-c")).attempt(
        f"{start}; cd {repository.top}/app\n{script}"
    )
    assert done.exit_code == 0, done.out + done.err
    return done


@pytest.mark.costly
@pytest.mark.opentofu
@pytest.mark.parametrize("keys", ['data_dir = ".terraform"', ""])
def test_env_sets_the_address_and_the_variables_together(repository, keys):
    declare(repository, "dev", "prod", keys=keys, text='variable "n" { default = 0 }')
    repository.edit(".kl.toml", 'env = "dev"', 'env = "dev", n = 1')
    repository.edit("app/main.tf", "input = var.env", 'input = "${var.env}${var.n}"')
    repository.write("app/terraform.tfvars", 'env = "automatic"')
    repository.write("other/main.tf", EMPTY + 'variable "env" {}')
    done = shell(
        repository,
        """
        eval "$(kl env dev)"; tf init >&2; tf apply -auto-approve >&2
        kl apply -recursive -auto-approve >&2  # it ends in the root prod
        tf plan -detailed-exitcode >&2; echo terraform_data.a.input | tf console
        eval "$(kl env prod)"; tf plan -detailed-exitcode >&2
        echo terraform_data.a.input | tf console
        cd ../other; ! tf init -reconfigure >&2 || exit 1
        (unset TF_CLI_ARGS_init; tf init >&2 || true)
        tf apply -auto-approve >&2 || echo refused
        kl refresh >&2 || cd ../app
        (export TF_CLI_ARGS_plan=-no-color; kl plan >&2 || echo lost)
        (eval "$(kl env)"; export TF_CLI_ARGS_plan=-var=env=dev; kl plan -root prod || echo clash)
        eval "$(kl env typo)" || echo "failed $TF_CLI_ARGS_plan [$TF_DATA_DIR$TF_HTTP_ADDRESS]"
        """,
        TF_CLI_ARGS_plan="-no-color",
        TF_WORKSPACE="old",
    )
    assert done.out.splitlines() == [
        *('"dev1"', '"prod0"', "refused", "lost", "clash", "failed -no-color []")
    ]
    assert "was run for another directory" in done.err
    assert "has lost the variables" in done.err
    assert "would override the variable env" in done.err
    assert "the names are dev, prod" in done.err
    assert "repeat-kl-env-here" in done.err


@pytest.mark.costly
def test_the_state_of_kl_env_does_not_follow_into_another_directory(repository):
    declare(repository, "dev", "prod")
    repository.write("other/main.tf", EMPTY)
    script = """
        kl apply -root prod -auto-approve >&2
        kl provider configure -from . -root prod
        eval "$(kl env prod)"
        kl output -raw env; echo
        cd ../other
        for command in output plan apply recover refresh "show x" "provider configure -from ."; do
            kl $command 2>&1 | grep -c "kl env"
        done
        kl output -raw env -root ../app:prod; echo
        eval "$(kl env)"; echo "[$KL_ENV_ADDRESS]"
        """
    assert shell(repository, script).out.split() == ["prod", *["1"] * 7, "prod", "[]"]


@pytest.mark.costly
def test_a_notice_names_the_state_if_init_has_overridden_the_block(repository):
    repository.root("app")
    prefix = repository.prefix
    overrides = [
        f"-backend-config={kind}address={repository.address('staging')}"
        for kind in ("", "lock_", "unlock_")
    ]
    repository.plain("app", "init", *overrides)
    notice = f"the state {prefix}/staging from the last init; the backend block names {prefix}/app"
    for line in ("apply -auto-approve", "plan -changed", "recover", "refresh"):
        # Terraform itself may refuse the override.
        done = repository.client().attempt(*f"-chdir={repository.top}/app {line}".split())
        assert done.err.count(notice) == 1, line

    notice = f"app: using the state {prefix}/app from the backend block; the last init was for"
    assert notice in repository.kl("plan -recursive -list").err


@pytest.mark.variant
def test_a_plan_of_one_table_is_refused_for_another(repository):
    declare(repository, "dev", "prod")
    done = shell(repository, "kl plan -root dev -out=saved; ! kl apply -root prod saved")
    assert f"saved was planned for the state {repository.prefix}/dev" in done.err


@pytest.mark.costly
@pytest.mark.opentofu
def test_root_selects_one_table(repository):
    declare(repository, "dev", "prod", text='R "b" { input = var.env }')
    done = shell(
        repository,
        """
        kl plan -root dev -out=whole
        kl apply -root prod whole || echo refused
        kl apply -root dev whole
        eval "$(kl env dev)"
        kl -chdir=.. apply -root app:prod -auto-approve
        sed -i.old 's/input = var.env/input = [var.env]/' main.tf
        kl plan -root prod -target terraform_data.a -out=part
        kl apply -root prod part
        kl refresh -root prod
        kl plan -root prod -changed -verify
        kl recover -root prod
        eval "$(kl env)"
        kl plan || echo failed
        """,
    )
    assert {"refused", "failed"} <= set(done.out.splitlines())
    assert f"whole was planned for the state {repository.prefix}/dev" in done.err
    assert "to apply it, run: kl apply -root=prod part" in done.err
    assert "for -root or kl env, the names are dev, prod" in done.err
    for name, expected in (("dev", ["dev", "dev"]), ("prod", [["prod"], "prod"])):
        state = json.loads(repository.kl(f"state pull -state-url {repository.address(name)}").out)
        inputs = [each["instances"][0]["attributes"]["input"] for each in state["resources"]]
        assert [each["value"] for each in inputs] == expected


@pytest.mark.slow
def test_init_waits_for_the_users_of_a_shared_data_directory(repository):
    declare(repository, "dev", "prod")
    used = repository.top / "app/.terraform/kl"
    used.mkdir(parents=True)
    descriptor = os.open(used, os.O_RDONLY)
    fcntl.flock(descriptor, fcntl.LOCK_SH)
    client = repository.client()
    command = [*client.program, "env", "app:dev"]
    pipes = {"stdout": subprocess.DEVNULL, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, env=client.environment(), text=True, **pipes) as process:
        first = process.stderr.readline()
        os.close(descriptor)
        rest = process.stderr.read()
    assert "waiting for another kl process" in first
    assert process.returncode == 0, rest


@pytest.mark.costly
def test_a_shell_fails_once_its_data_directory_records_another_state(repository):
    declare(repository, "prod")
    (repository.top / ".kl.toml").rename(repository.top / "only-prod")
    declare(repository, "dev", "prod")
    script = """
        kl apply -root prod -auto-approve
        eval "$(kl env dev)"
        mv ../only-prod ../.kl.toml
        kl plan -root prod
        tf apply -auto-approve && exit 1 || true
        """
    assert "repeat-kl-env-here" in shell(repository, script).err


@pytest.mark.costly
@pytest.mark.real_executables
def test_recover_ends_only_the_runs_of_the_selected_root(repository):
    # The provisioner's parent is Terraform, whose parent is kl.
    kill = "kill -9 $(cut -d ' ' -f 4 /proc/$PPID/stat)"
    text = f'R "b" {{\nprovisioner "local-exec" {{ command = "{kill}" }}\n}}'
    declare(repository, "dev", "prod", text=text)
    for name in ("dev", "prod"):
        repository.kl(f"apply -root app:{name} -changed -auto-approve", -9)
    for name in ("dev", "prod"):
        assert "ended 1 unfinished run" in repository.kl(f"recover -root app:{name}").err


def test_a_table_does_not_make_a_terragrunt_unit_a_root(repository):
    repository.root("app")
    repository.root("unit")
    repository.write("unit/terragrunt.hcl", "inputs = { n = 2 }")
    repository.write(".kl.toml", '[[root]]\ndirectory = "unit"')
    assert list(repository.listed()) == ["app"]
