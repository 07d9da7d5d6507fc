"""kl plan -recursive and kl apply -recursive: order, failures, data directories and reports."""

import json
import shutil
import signal

import pytest

from pyengine.client.planning.reporting.change_records import ChangeRecord
from pyengine.client.roots.outcome import RootOutcome, Status
from pyengine.client.roots.reviewing import report
from tests.support.network.network_mirror import network_mirror
from tests.support.processes.waiting import wait_for

FAILS = 'provisioner "local-exec" { command = "test -e ../cured" }'


def stored(service, repository, name):
    found = service.backend(f"{repository.prefix}/{name}").get()
    return {k: v["value"] for k, v in found.json()["outputs"].items()} if found.is_success else None


@pytest.mark.costly
def test_dependents_of_a_failure_are_skipped_and_a_second_run_finishes(repository, service):
    repository.root("a", f'R "a" {{\n{FAILS}\n}}\noutput "id" {{ value = T.a.id }}')
    repository.root("b", 'READ(a)\noutput "id" { value = O.a.id }')
    repository.root("c", 'output "id" { value = 1 }')
    done = repository.apply("-fail-fast -jobs=1", 1)
    assert (done.table["c"], done.planned) == (("not run", "stopped by -fail-fast"), {"a"})

    done = repository.kl("apply -recursive -auto-approve -jobs=3", 1)
    assert list(done.table.items()) == [
        ("c", ("applied", "1 output")),
        ("a", ("failed", "the apply failed at terraform_data.a")),
        ("b", ("not run", "a failed")),
    ]
    sections = {part.split()[0]: part for part in done.out.split("\n=== ")[1:]}
    assert "local-exec" in sections["a"]
    assert "local-exec" not in sections["c"]

    (repository.top / "cured").touch()
    done = repository.kl("apply -recursive -changed -jobs=1", 1, answers="yes\nno\n")
    assert done.results == {"a": "applied", "b": "not run"}
    assert done.out.count("Only 'yes'") == 2
    assert stored(service, repository, "b") is None
    assert "init" not in done.runs["c"]
    assert repository.apply().results == {"b": "applied"}
    assert stored(service, repository, "b") == stored(service, repository, "a")

    shutil.rmtree(repository.top / "c")
    done = repository.apply("-allow-removed")
    assert "has no root module" not in done.err  # it has only an output
    assert stored(service, repository, "c") == {"id": 1}


@pytest.mark.slow
@pytest.mark.opentofu
def test_each_state_of_a_directory_is_its_own_root(repository, service):
    repository.root("net", 'variable "env" {}\nR "a" {}\noutput "env" { value = var.env }')
    repository.write("net/backend.tf", 'terraform {\nbackend "http" {}\n}')
    repository.write("net/dev.tfvars", 'env = "dev"')
    repository.root(
        "app",
        'variable "env" { default = "prod" }\noutput "env" { value = O.net.env }\n'
        'data "terraform_remote_state" "net" {\nbackend = "http"\n'
        'config = { address = "STATES/net-${var.env}" }\n}',
    )
    table = '[[root]]\ndirectory = "net"\nname = "{0}"\naddress = "STATES/net-{0}"\n{1}\n'
    repository.write(
        ".kl.toml",
        table.format("dev", 'var_files = ["dev.tfvars"]')
        + table.format("prod", 'variables = { env = "prod" }'),
    )
    names = ("TF_HTTP_ADDRESS", "TF_HTTP_LOCK_ADDRESS", "TF_HTTP_UNLOCK_ADDRESS")
    inherited = dict.fromkeys(names, repository.address("wrong"))
    repository.apply(**inherited, TF_DATA_DIR=str(repository.top / "shared"))
    assert {n: stored(service, repository, n) for n in ("net-dev", "net-prod", "app", "wrong")} == {
        "net-dev": {"env": "dev"},
        "net-prod": {"env": "prod"},
        "app": {"env": "prod"},
        "wrong": None,
    }
    assert repository.listed()["app"]["after"] == ["net:prod"]

    # The data directory is initialized for the old address.
    repository.root("app", 'output "env" { value = 1 }', repository.address("renamed"))
    assert "kl migrate from" in repository.apply("-only app", 1).table["app"][1]
    repository.clean()
    other = f"-backend-config=address={repository.address('net-dev')}"
    done = repository.apply("-only app", 1, TF_CLI_ARGS_init=other)
    assert "another address" in done.table["app"][1]
    assert done.runs == {"app": ["init"]}


@pytest.mark.costly
def test_a_provider_is_downloaded_once(repository):
    with network_mirror(repository.terraform, "null") as (lock_file, downloads):
        for name in "abcd":
            repository.root(name, 'resource "null_resource" "a" {}')
        for name in "ab":  # as a user on another platform commits it
            repository.write(f"{name}/.terraform.lock.hcl", lock_file)
        done = repository.plan("-jobs=3 -only a -only b")
        # Only a download lets `init` add this platform's checksum to such a lock file.
        assert len(downloads) == 2
        assert "providers lock" not in done.out
        done = repository.apply("-jobs=3")
        assert len(downloads) == 2
        assert done.out.count("providers lock") == 2
        repository.write("a/.terraform.lock.hcl", lock_file)
        repository.plan("-only a")
        repository.clean()
        repository.write("a/.terraform.lock.hcl", lock_file)
        assert repository.listed("-changed")["a"]["reason"] == "unchanged"


@pytest.mark.costly
def test_a_root_of_unknown_order_goes_last(repository, service):
    reader = (
        'data "terraform_remote_state" "up" {\nbackend = "http"\n'
        'config = { address = trim("STATES/%s", " ") }\n}\noutput "v" { value = O.up.v }'
    )
    repository.root("a", reader % "z")
    repository.root("z", 'output "v" { value = "one" }')
    done = repository.apply()
    assert "the order is unknown for a" in done.err
    repository.edit("z/main.tf", "one", "two")
    assert repository.plan().table["a"] == ("changes", "1 output (preview after z)")
    repository.root("a", reader % "%7A")
    assert repository.plan().table["a"] == ("changes", "1 output (preview after z)")
    repository.edit("z/main.tf", '"two"', "var.missing")
    repository.edit("a/main.tf", 'output "v"', 'output "w"')
    assert repository.apply(code=1).results == {"z": "failed", "a": "not run"}
    assert stored(service, repository, "a") == {"v": "one"}


@pytest.mark.costly
def test_sigterm_lets_terraform_end_in_order(repository, service):
    waits = 'provisioner "local-exec" { command = "touch ../started; exec tail -f /dev/null" }'
    repository.root("a", f'R "a" {{\n{waits}\n}}')
    repository.root("b", 'R "a" {}')
    with repository.client().running("apply", "-recursive", "-auto-approve", "-jobs=1") as running:
        wait_for((repository.top / "started").exists)
        running.process.send_signal(signal.SIGTERM)
        done = running.finish()
    assert done.exit_code == 1, done.out
    assert "2 roots: 1 failed, 1 not run" in done.out
    assert service.call("state_status", state=f"{repository.prefix}/a")["locks"] == []
    assert "tainted" in json.dumps(service.backend(f"{repository.prefix}/a").get().json())


@pytest.mark.slow
@pytest.mark.parametrize("signalled", ["$$", "$PPID"], ids=["provisioner", "terraform"])
def test_no_root_starts_after_a_signal_for_a_child(repository, signalled):
    command = f"kill -TERM {signalled}; exec tail -f /dev/null"
    repository.root("a", f'R "a" {{\nprovisioner "local-exec" {{ command = "{command}" }}\n}}')
    repository.root("b", 'R "a" {}')
    assert repository.apply("-jobs=1", 1).results == {"a": "failed", "b": "not run"}


@pytest.mark.costly
@pytest.mark.parametrize("command", ["init", "plan"])
@pytest.mark.real_executables
def test_nothing_is_applied_after_an_interrupt_that_terraform_misses(repository, service, command):
    repository.root("a", 'output "v" { value = 1 }')
    wrapper, log = (repository.terraform.folder / name for name in ("late", "late.log"))
    wrapper.write_text(
        f'#!/bin/sh\necho $1 >>{log}\n{" ".join(repository.terraform.program)} "$@"\ncode=$?\n'
        f"test $1 = {command} && kill -INT $PPID\nexit $code\n"
    )
    wrapper.chmod(0o755)
    client = repository.client(KL_IAC_BIN=str(wrapper))
    done = client.attempt("apply", "-recursive", "-auto-approve")
    assert done.exit_code == 1, done.out
    assert "it was interrupted" in done.out
    assert (log.read_text().split()[-1], stored(service, repository, "a")) == (command, None)


@pytest.mark.costly
def test_the_summary_fits_into_a_comment():
    changes = [ChangeRecord(f"terraform_data.größe[{n}]", ("create",)) for n in range(500)]
    outcomes = {
        f"apps/service-{number}": RootOutcome(Status.CHANGED, "500 to create", changes=changes)
        for number in range(200)
    }
    destroyed = [ChangeRecord('aws_db_instance.a["x|y"]', ("delete", "create"), (), ("engine",))]
    outcomes["db"] = RootOutcome(Status.CHANGED, "1 to replace", changes=destroyed)
    outcomes["last"] = RootOutcome(Status.FAILED, "the plan | of @team failed")
    text = report.as_markdown("plan", outcomes, ["x" * 999] * 99)
    assert 25_000 < len(text.encode()) < 32_000
    assert text.startswith("### Plan: 1 to destroy, 100,001 to add; more may change in 1 root\n")
    assert "**202 roots: 201 with changes, 1 failed**" in text
    assert "| `last` | failed | the plan \\| of `@team` failed |" in text
    assert '| replace | `aws_db_instance.a["x\\|y"]` | forced by `engine` |' in text
    assert "**This summary is cut.**" in text
    outcomes = {name: outcomes[name] for name in ("apps/service-0", "db")}
    assert "more |" not in report.as_markdown("plan", outcomes, [])


@pytest.mark.costly
@pytest.mark.opentofu
def test_declared_variables_keep_their_types(repository, service):
    values = {
        "zones": ("", '["a", "${b}"]', ["a", "${b}"]),
        "public": ("", "false", False),
        "size": ("", "3", 3),
        "name": ("type = any", '"größe"', "größe"),
        "text": ("", '"größe"', "größe"),
        "parsed": ("type = list(number)", '"[1, 2]"', [1, 2]),
        "time": ("type = string", "2026-12-26T10:00:00Z", "2026-12-26T10:00:00Z"),
        "overridden": ("type = number", "1", 2),
    }
    blocks = 'variable "{0}" {{ {1} }}\noutput "{0}" {{ value = var.{0} }}\n'
    repository.root("a", "".join(blocks.format(name, each[0]) for name, each in values.items()))
    lines = "".join(f"variables.{name} = {each[1]}\n" for name, each in values.items())
    repository.write(".kl.toml", f'[[root]]\ndirectory = "a"\n{lines}')
    repository.apply("-var=overridden=2", LC_ALL="C", PYTHONUTF8="0", PYTHONCOERCECLOCALE="0")
    assert stored(service, repository, "a") == {name: each[2] for name, each in values.items()}
    repository.plan("-var=overridden=2")
    assert repository.plan("-var=overridden=2").planned == set()
    repository.edit(".kl.toml", "size = 3", 'size = "3"')
    assert repository.plan("-var=overridden=2").results == {"a": "changes"}


@pytest.mark.slow
def test_a_state_that_is_split_into_slices_has_not_lost_its_root(repository, service):
    repository.root("app", 'R "a" {}\nR "b" {}')
    repository.apply()
    state = service.backend(f"{repository.prefix}/app")
    repository.root("part", 'R "b" {}', state.slice("part", "terraform_data.b").address)
    repository.root("app", 'R "a" {}', state.slice("rest").address)
    assert "has no root module" not in repository.plan("-list").err
