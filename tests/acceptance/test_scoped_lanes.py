"""The two lanes of a scoped apply, its row in kl.apply_runs, and Terraform's habits."""

import json
import shlex
import subprocess
import zipfile
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.modules.scoped_plans import applied, commit, inputs, kl, run, write_version
from tests.support.network.proxy import losing_answers
from tests.support.processes.waiting import wait_for
from tests.support.servers.service import running_server
from tests.support.states.documents import lock_info

pytestmark = pytest.mark.variant

TWO = 'R "a" { input = {{1=>2}} }\n-- b.tf --\nR "b" { input = [{{1=>2}}, T.a.id] }'
WORKING = """
R "first" {}
R "slow" {
  depends_on = [T.first]
  provisioner "local-exec" { command = "touch begun; until [ -e go ]; do sleep 0.02; done" }
}
R "last" { input = T.slow.id }
"""
LANES = {"native-slice": "state-engine", "full-trunk-fallback": "http"}


@pytest.fixture(params=LANES)
def lane(terraform, request):
    terraform.variables["KL_PROTOCOL"] = LANES[request.param]
    return request.param


def _runs(backend, columns):
    query = f"select {columns} from kl.apply_runs where state_name = %(name)s order by started_at"
    return backend.rows(query)


@pytest.mark.opentofu
def test_an_apply_is_a_row(terraform, backend, lane):
    applied(terraform, TWO)
    head, serial = commit(terraform), backend.get().json()["serial"]
    notices = run(terraform, "plan -f main.tf -out=saved").err
    assert ("(scoped plan)" if lane == "native-slice" else "(with -target)") in notices
    notices += run(terraform, "apply --plan-spec saved -actor ci@example").err
    assert lane not in notices
    assert "planning all blocks" not in notices
    assert (inputs(backend)["a"], inputs(backend)["b"][0]) == (2, 1)
    assert _runs(backend, "lane, status, actor, git_commit") == [
        (lane, "committed", "ci@example", head)
    ]
    counts = "source_serial, committed_serial, resources_planned, resources_applied"
    assert _runs(backend, counts) == [(serial, backend.get().json()["serial"], 1, 1)]
    assert backend.server.call("state_history", state=backend.name)[0]["actor"] == "ci@example"


@pytest.mark.slow
@pytest.mark.opentofu
def test_an_abort_interrupts_terraform_gracefully(terraform, backend, lane):
    write_version(terraform, WORKING, 1)
    with kl(terraform).running("apply", "-f", "main.tf", "-auto-approve") as running:
        wait_for((terraform.folder / "begun").exists)
        ((apply_id,),) = _runs(backend, "apply_id")
        holder = backend.lock(lock_info("other")).json()
        assert holder["Info"].startswith("scoped kl apply")
        assert f"{lane}, run {apply_id}" in holder["ID" if lane == "native-slice" else "Info"]
        assert str(apply_id) in run(terraform, "status").out
        run(terraform, f"abort {apply_id} -reason 'wrong branch'")
        done = running.finish()
    assert done.exit_code == 1
    assert "wrong branch" in done.out
    assert inputs(backend).keys() == {"first", "slow"}
    assert _runs(backend, "status, resources_planned, resources_applied") == [("aborted", 3, 1)]
    assert backend.server.call("state_status", state=backend.name)["locks"] == []


@pytest.mark.costly
def test_recover_ends_the_row(terraform, backend, lane):
    applied(terraform, '-- a.tf --\nR "a" {}')
    write_version(terraform, WORKING, 1)
    with kl(terraform).running("apply", "-f", "main.tf", "-auto-approve"):
        wait_for((terraform.folder / "begun").exists)
    done = run(terraform, "recover", 1)  # an object was being created
    if lane == "full-trunk-fallback":  # it could be the lock of another job of this user
        run(terraform, done.err.partition("run: kl ")[2].splitlines()[0])
    assert _runs(backend, "lane, status") == [(lane, "failed")]
    assert backend.server.call("state_status", state=backend.name)["locks"] == []


@pytest.mark.slow
def test_the_fallback_changes_nothing_outside_the_scope(terraform, backend):
    applied(terraform, TWO)
    terraform.write('protocol = "http"\n', ".kl.toml")
    done = run(terraform, "apply -f b.tf -auto-approve", 1)
    assert "because protocol in .kl.toml is http" in done.err
    assert "add -target=terraform_data.a" in done.err
    assert (backend.versions(), _runs(backend, "status")) == (1, [("aborted",)])
    terraform.variables["KL_PROTOCOL"] = "grpc"
    assert "invalid KL_PROTOCOL" in run(terraform, "plan -f b.tf", 2).err


@pytest.mark.slow
def test_the_fallback_uses_a_permanent_slice(terraform, folder, backend):
    text = 'module "m" {\nsource = "./m"\ncount = 2\n}\n-- m/main.tf --\nR "x" { input = {{1=>2}} }'
    applied(terraform, 'R "rest" { input = 1 }\n' + text)
    team = folder(backend.slice("team", "module.m"))
    write_version(team, text, 2)
    done = run(team, "apply -f m/main.tf -auto-approve")
    assert "planning with -target, because" in done.err
    assert "2 changed" in done.out
    assert inputs(backend) == {"rest": 1, "x": 2}


@pytest.mark.costly
@pytest.mark.opentofu
def test_kl_token_is_enough_for_a_trusted_server(newest_cluster, folder):
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        query = "select token from kl.create_token('ci', %(permissions)s)"
        ((writer,),) = server.rows(query, permissions=["state:read", "state:write"])
        ((reader,),) = server.rows(query, permissions=["state:read"])
        terraform = folder(server.backend("s"))
        for side, protocol in enumerate(("http", "state-engine"), start=1):
            write_version(terraform, TWO, side)
            terraform.variables.update(KL_TOKEN=writer, KL_PROTOCOL=protocol)
            run(terraform, "plan -f main.tf -out=saved")
            with zipfile.ZipFile(terraform.folder / "saved") as parts:
                assert not any(writer.encode() in parts.read(name) for name in parts.namelist())
            run(terraform, "apply saved")
        run(terraform, "plan -changed")
        terraform.variables["KL_TOKEN"] = reader
        terraform.write("", "b.tf")
        assert "planned 0 of 1 blocks" in run(terraform, "plan -changed").err
        terraform.variables.update(TF_HTTP_USERNAME="ci", TF_HTTP_PASSWORD=writer)
        run(terraform, "plan -f main.tf")  # Terraform locks with its own password


@pytest.mark.opentofu
def test_a_plan_is_one_run_of_terraform(terraform):
    applied(terraform, TWO)
    script = terraform.folder / f"counted-{Path(terraform.program[0]).name}"
    script.write_text(
        f'#!/bin/sh\necho "${{2:-$1}}" >> calls\nexec {shlex.join(terraform.program)} "$@"\n'
    )
    script.chmod(0o755)
    run(replace(terraform, program=(str(script),)), "plan -f main.tf")
    assert (terraform.folder / "calls").read_text() == "version\nplan\n"


@pytest.mark.costly
def test_progress_appears_while_terraform_plans(terraform):
    wait = "until [ -e go ]; do sleep 0.02; done; echo {}"
    write_version(terraform, f'data "external" "slow" {{ program = ["sh", "-c", "{wait}"] }}', 1)
    with kl(terraform).running("plan", "-f", "main.tf") as running:
        wait_for(lambda: "data.external.slow: Reading..." in running.log.read_text())
        (terraform.folder / "go").touch()
        assert running.finish().exit_code == 0


@pytest.mark.costly
@pytest.mark.opentofu
def test_json_is_one_stream_with_the_final_plan(terraform):
    applied(terraform, TWO)
    terraform.variables["TF_CLI_ARGS_apply"] = "-auto-approve -lock-timeout 5s"
    for command, summaries in (("plan", ["plan"]), ("apply", ["plan", "apply"])):
        lines = list(map(json.loads, run(terraform, f"{command} -f b.tf -json").out.splitlines()))
        assert lines[0]["type"] == "version"
        planned = [line["change"]["resource"]["addr"] for line in lines if "change" in line]
        assert planned == ["terraform_data.b"]
        assert [line["changes"]["operation"] for line in lines if "changes" in line] == summaries


@pytest.mark.slow
@pytest.mark.opentofu
def test_a_missing_variable_is_asked_for(terraform, backend):
    write_version(terraform, 'variable "v" { description = "Which?" }\nR "a" { input = var.v }', 1)
    program = kl(terraform)
    done = subprocess.run(
        [*program.program, "apply", "-f", "main.tf"],
        input=b"this\nyes\n",
        cwd=program.folder,
        env=program.environment() | {"TF_INPUT": "1"},
        capture_output=True,
        check=True,
    )
    assert b"var.v\n  Which?" in done.stdout
    assert inputs(backend) == {"a": "this"}


@pytest.mark.slow
def test_an_outage_after_the_apply_is_no_failure(folder, backend):
    with losing_answers(backend.server.url) as proxy:
        terraform = folder()
        terraform.use(f"{proxy.url}{backend.path}")
        write_version(terraform, TWO, 1)
        proxy.unavailable = "/v1/call/finish_scoped_apply"
        assert "kl recover" in run(terraform, "apply -f main.tf -auto-approve").err
        proxy.unavailable = None
        run(terraform, "recover")
    assert _runs(backend, "status") == [("committed",)]


@pytest.mark.slow
def test_a_full_plan_is_announced_unless_it_was_requested(terraform, backend):
    applied(terraform, 'R "a" {}')
    notices = run(terraform, "plan -changed").err
    assert "kl: planning all blocks, because no results of earlier plans" in notices
    assert "planned 1 of 1 blocks (unscoped plan)" in notices
    terraform.write(f'[[root]]\naddress = "{backend.address}"\n', ".kl.toml")
    done = run(terraform, "plan -recursive")
    assert "1 unchanged" in done.out
    assert "because" not in done.out + done.err
