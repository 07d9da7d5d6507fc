"""A plain kl apply plans once and applies that plan, and every apply has the same checks."""

import json
import os
from dataclasses import replace

import pytest

from tests.support.modules.scoped_plans import (
    applied,
    inputs,
    install_providers,
    kl,
    run,
    write_version,
)
from tests.support.modules.terraform import programs, require_opentofu_1_12
from tests.support.network.proxy import losing_answers
from tests.support.processes.waiting import wait_for
from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server

TWO = 'R "a" { input = {{1=>2}} }\nR "b" { input = {{1=>2}} }'


def wrapped(terraform, script):
    """Return the directory with a binary that runs a script first. REAL is the binary itself."""
    real, path = " ".join(terraform.program), terraform.folder / "wrapper"
    path.write_text(f'#!/bin/sh\n{script.replace("REAL", real)}\nexec {real} "$@"\n')
    path.chmod(0o755)
    return replace(terraform, program=(str(path),))


def statuses(backend):
    query = "select status from kl.apply_runs where state_name = %(name)s order by started_at"
    return [status for (status,) in backend.rows(query)]


@pytest.mark.variant
def test_a_plain_apply_applies_the_plan_that_it_has_made(terraform, backend):
    write_version(terraform, TWO, 1)
    run(wrapped(terraform, 'echo "$@" >>calls'), "apply -auto-approve")
    calls = [line.split() for line in (terraform.folder / "calls").read_text().splitlines()]
    plan, apply = (words for words in calls if words[0] != "version")
    assert f"-out={apply[-1]}" in plan
    assert inputs(backend) == {"a": 1, "b": 1}


@pytest.mark.costly
@pytest.mark.opentofu
def test_modes_and_flags_of_terraform(terraform, backend):
    applied(terraform, TWO)
    run(terraform, "plan -refresh-only -detailed-exitcode")
    run(terraform, "apply -refresh-only -auto-approve")
    assert inputs(backend) == {"a": 1, "b": 1}
    terraform.variables["TF_CLI_ARGS_apply"] = "-target terraform_data.a -auto-approve"
    run(terraform, "apply")
    assert inputs(backend) == {"a": 2, "b": 1}
    del terraform.variables["TF_CLI_ARGS_apply"]
    run(terraform, "plan -out=saved -detailed-exitcode", 2)
    terraform("apply", "saved")
    assert "2 destroyed" in run(terraform, "apply -destroy -auto-approve").out
    assert inputs(backend) == {}


@pytest.mark.slow
def test_only_the_apply_gets_suppress_forget_errors(terraform, backend):
    applied(terraform, TWO)
    newer = wrapped(
        terraform,
        "command=$1; for each; do shift; if [ $each = -suppress-forget-errors ];"
        ' then echo $command >>calls; else set -- "$@" "$each"; fi; done',
    )
    run(newer, "apply -destroy -auto-approve -suppress-forget-errors")
    assert (terraform.folder / "calls").read_text().split() == ["apply"]
    assert inputs(backend) == {}


@pytest.mark.costly
@pytest.mark.parametrize("folder", ["tofu"] if "tofu" in programs() else [], indirect=True)
def test_a_destruction_that_forgets_an_object_can_succeed(terraform, backend):
    require_opentofu_1_12(terraform)
    terraform.apply('resource "terraform_data" "kept" {\nlifecycle { destroy = false }\n}')
    run(terraform, "apply -destroy -auto-approve -suppress-forget-errors")
    assert inputs(backend) == {}


@pytest.mark.slow
def test_unknown_flags_reach_only_a_full_plan(terraform):
    write_version(terraform, TWO, 1)
    newer = wrapped(
        terraform,
        'for each; do shift; if [ "$each" = -policies=p ]; then echo seen >>calls;'
        ' else set -- "$@" "$each"; fi; done',
    )
    run(newer, "apply -policies=p -auto-approve")
    assert (terraform.folder / "calls").read_text().split() == ["seen", "seen"]
    assert "unknown option -policies" in run(newer, "plan -changed -policies=p", 2).err
    assert "did you mean -changed" in run(newer, "plan -chnaged", 2).err
    assert "unknown option -state" in run(newer, "apply -state=prod", 2).err


@pytest.mark.slow
@pytest.mark.opentofu
@pytest.mark.parametrize("style", ["", "-json"])
def test_an_unattended_apply_plans_again_after_another_write(terraform, backend, style):
    applied(terraform, TWO)
    other = "touch once; REAL apply -auto-approve -target=terraform_data.b >/dev/null"
    racing = wrapped(terraform, f"if [ $1 = apply ] && [ ! -e once ]; then {other}; fi")
    done = run(racing, f"apply -auto-approve {style}")
    assert inputs(backend) == {"a": 2, "b": 2}
    assert statuses(backend) == ["aborted", "committed"]
    if style:
        types = [json.loads(line)["type"] for line in done.out.splitlines()]
        assert types.count("version") == 1
        assert "diagnostic" not in types


@pytest.mark.variant
@pytest.mark.parametrize("line", ["apply -auto-approve", "apply saved"])
def test_an_unsaved_state_stops_an_apply(terraform, backend, line):
    write_version(terraform, TWO, 1)
    terraform("plan", "-out=saved")
    terraform.write("{}", "errored.tfstate")
    assert "first run: kl recover" in run(terraform, line, 1).err
    assert backend.get().status_code == 404


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "line"),
    [
        pytest.param(TWO, "apply -auto-approve", marks=pytest.mark.variant),
        (TWO, "apply saved"),
        ('R "a" {}\n{{=>R "b" {} }}', "apply -auto-approve -f main.tf"),
        ('R "a" {}\noutput "o" { value = {{1=>2}} }', "apply -auto-approve -changed"),
    ],
    ids=["update", "plan file", "creation", "output"],
)
def test_an_apply_fails_if_its_state_never_arrives(folder, backend, text, line):
    with losing_answers(backend.server.url) as proxy:
        terraform = folder()
        terraform.use(f"{proxy.url}{backend.path}")
        applied(terraform, text)
        terraform("plan", "-out=saved")
        proxy.swallows_uploads = True
        assert "received no new version" in run(terraform, line, 1).err
    assert statuses(backend) == ["failed"]


@pytest.mark.slow
def test_reverting_drift_needs_no_version(terraform, backend):
    install_providers(terraform, "local")
    terraform.write('resource "local_file" "a" {\nfilename = "made"\ncontent = "x"\n}')
    terraform("init")
    terraform.apply()
    (terraform.folder / "made").unlink()
    assert "1 added" in run(terraform, "apply -auto-approve").out
    assert statuses(backend) == ["committed"]


@pytest.mark.costly
@pytest.mark.parametrize("scope", [[], ["-f", "main.tf"]], ids=["plain", "scoped"])
def test_a_token_that_expires_ends_its_run(newest_cluster, folder, scope):
    waits = 'provisioner "local-exec" { command = "touch started; cat go" }'
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        backend = server.backend()
        terraform = folder(backend)
        token = Guarded(server).token("state:read", "state:write", name="job")
        terraform.variables.update(TF_HTTP_USERNAME="ci", TF_HTTP_PASSWORD=token)
        applied(terraform, f'R "a" {{}}\n{{{{=>R "b" {{\n{waits}\n}}\n}}}}')
        os.mkfifo(terraform.folder / "go")
        with kl(terraform).running("apply", "-auto-approve", *scope) as running:
            wait_for((terraform.folder / "started").exists)
            server.rows("update kl_internal.tokens set expires_at = now() returning 1")
            terraform.write("", "go")
            done = running.finish()
        assert done.exit_code == 0, done.out
        assert "cannot" not in done.out
        assert statuses(backend) == ["committed"]
        assert backend.rows("select count(*) from kl.root_modules") == [(1,)]


@pytest.mark.slow
def test_a_failed_plan_leaves_no_earlier_plan_in_its_file(terraform):
    terraform.write('output "o" { value = 1 }')
    run(terraform, "plan -out=saved")
    terraform.write('output "o" { value = 1 + [] }')
    run(terraform, "plan -out=saved", 1)
    assert not (terraform.folder / "saved").exists()


@pytest.mark.costly
def test_variables_come_from_standard_input_or_a_prompt(terraform):
    terraform.write(
        'variable "v" { type = string }\nresource "terraform_data" "a" {\n'
        "triggers_replace = var.v\n"
        'provisioner "local-exec" { command = "echo ${var.v} $TF_VAR_v >seen" }\n}'
    )
    client = kl(terraform)
    script = 'TF_INPUT=1 exec "$0" apply -auto-approve $FLAGS <input'
    shell = replace(client, program=("sh", "-c", script, *client.program))
    terraform.write('v = "file"\n', "input")
    replace(shell, variables=client.variables | {"FLAGS": "-json -var-file=/dev/stdin"})()
    assert (terraform.folder / "seen").read_text() == "file\n"
    terraform.write("typed\n", "input")
    shell()
    seen = (terraform.folder / "seen").read_text().split()
    is_tofu = "tofu" in terraform.program[0]  # it needs the variables again for the apply
    assert seen == (["typed", "typed"] if is_tofu else ["typed"])


@pytest.mark.slow
@pytest.mark.parametrize(
    "state", ["new", "stored", pytest.param("written since", marks=pytest.mark.variant)]
)
def test_a_refused_save_is_recovered_after_its_lock_was_released(folder, backend, state):
    with losing_answers(backend.server.url) as proxy:
        terraform = folder()
        terraform.use(f"{proxy.url}{backend.path}")
        if state != "new":
            applied(terraform, TWO)
        write_version(terraform, TWO, 2)
        proxy.swallows_uploads, proxy.upload_status = True, 413
        run(terraform, "apply -auto-approve", 1)
        proxy.swallows_uploads = False
        if state == "written since":
            terraform("state", "rm", "terraform_data.b")
            assert "another run has changed" in run(terraform, "recover", 1).err
            assert inputs(backend) == {"a": 1}
        else:
            run(terraform, "recover")
            (applied_run,) = backend.server.call("list_apply_runs", state=backend.name)[
                "apply_runs"
            ]
            assert applied_run["to_version_id"] is not None
            assert inputs(backend) == {"a": 2, "b": 2}
    assert backend.server.call("state_status", state=backend.name)["locks"] == []
