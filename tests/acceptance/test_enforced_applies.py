"""With an enforced policy, Terraform applies only what kl has checked."""

from dataclasses import replace

import pytest

from tests.support.modules.scoped_plans import inputs, run, write_version
from tests.support.modules.terraform import Folders, programs
from tests.support.servers.guarded import Guarded
from tests.support.servers.placing import move_environment
from tests.support.servers.service import running_server
from tests.support.states.policies import queues, stored
from tests.support.teams.atlantis import Pull, apply_merged
from tests.support.teams.branches import Team

pytestmark = pytest.mark.slow

PRIVATE = """
    select state_name, address, 'must not be public' as message
    from planned_resources
    where type = 'terraform_data' and attributes #>> '{input,value}' = 'public'
"""
ENCRYPTION = """
terraform {
  encryption {
    key_provider "pbkdf2" "main" { passphrase = "a passphrase for this test" }
    method "aes_gcm" "main" { keys = key_provider.pbkdf2.main }
    state { method = method.aes_gcm.main }
  }
}
"""
REFUSAL = "the enforced policy private must check every apply, and this one is unchecked"
LANES = pytest.mark.parametrize("scope", ["-f main.tf", ""], ids=["native", "fallback"])


@pytest.fixture
def enforced(backend):
    with stored(backend.server, "private", PRIVATE, enforced=True):
        yield


def write(terraform, access):
    write_version(terraform, f'R "logs" {{ input = "{access}" }}', 1)


def kinds(backend):
    return [kind for kind, _ in backend.events() if kind.endswith("_policy")]


def stopped_runs(backend):
    """Return the policies of each kl apply that Activity lists as refused."""
    events = backend.server.call("list_policy_events", prefix=backend.name)
    return [
        event["policies"]
        for event in events
        if event["kind"] == "refuse_apply" and event["apply_id"]
    ]


def assert_refused(terraform, line):
    done = terraform.attempt(*line.split())
    assert done.exit_code == 1
    assert f"{REFUSAL}; run: kl apply" in " ".join(done.err.split())


def assert_clean(backend):
    assert kinds(backend) == []
    assert backend.server.call("state_status", state=backend.name)["locks"] == []


@pytest.mark.variant
@pytest.mark.opentofu
@pytest.mark.usefixtures("enforced")
def test_terraform_is_refused_before_it_changes_anything(backend, terraform):
    provisioner = 'provisioner "local-exec" { command = "touch created" }'
    write_version(terraform, f'R "logs" {{\ninput = "private"\n{provisioner}\n}}', 1)
    assert_refused(terraform, "apply -auto-approve")
    assert not (terraform.folder / "created").exists()

    run(terraform, "apply -auto-approve")
    assert (terraform.folder / "created").exists()
    assert_refused(terraform, "destroy -auto-approve")
    assert_clean(backend)


@pytest.mark.costly
@pytest.mark.parametrize("line", ["-auto-approve", "saved", "-recursive -auto-approve"])
@pytest.mark.usefixtures("enforced")
def test_an_apply_that_a_violation_stops_is_a_refusal(backend, terraform, line):
    addresses = [f'{kind}address = "{backend.address}"' for kind in ("", "lock_", "unlock_")]
    terraform.write("\n".join(['terraform {\nbackend "http" {', *addresses, "}\n}"]), "backend.tf")
    terraform("init", "-reconfigure")
    write(terraform, "public")
    terraform("plan", "-out=saved")
    run(terraform, "plan", 1)
    assert stopped_runs(backend) == []
    run(terraform, f"apply {line}", 1)
    assert stopped_runs(backend) == [["private"]]


@pytest.mark.costly
@LANES
@pytest.mark.usefixtures("enforced")
def test_a_saved_plan_needs_kl(backend, terraform, scope):
    write(terraform, "old")
    run(terraform, "apply -auto-approve")
    write(terraform, "new")
    run(terraform, f"plan {scope} -out=saved")
    assert_refused(terraform, "apply saved")
    run(terraform, "apply saved")
    assert inputs(backend) == {"logs": "new"}
    assert_clean(backend)


@pytest.mark.usefixtures("enforced")
def test_kl_applies_a_plan_that_terraform_has_saved(backend, terraform):
    write(terraform, "private")
    terraform("plan", "-out=saved")
    run(terraform, "apply saved")
    assert inputs(backend) == {"logs": "private"}
    assert_clean(backend)


@pytest.mark.costly
@LANES
@pytest.mark.usefixtures("enforced")
def test_the_lock_of_a_killed_kl_goes_to_no_terraform(backend, terraform, scope):
    write(terraform, "old")
    run(terraform, "apply -auto-approve")
    write(terraform, "new")
    run(terraform, f"plan {scope} -out=saved")
    killed = """
import os
from pyengine.client.applying import run_identity
run_identity.identify = lambda *_: os._exit(9)
"""
    run(terraform, "apply saved", 9, killed)
    assert_refused(terraform, "apply saved")
    assert_refused(terraform, "apply -auto-approve")

    run(terraform, "recover")
    for lock in backend.server.call("state_status", state=backend.name)["locks"]:
        run(terraform, f"unlock {lock['lock_id']}")
    run(terraform, "apply -auto-approve")
    assert inputs(backend) == {"logs": "new"}
    assert_clean(backend)


@pytest.mark.usefixtures("enforced")
def test_an_apply_that_ends_before_terraform_starts_leaves_no_lock(backend, terraform):
    # kl cannot tell which server would get the token, and notices that only under its lock.
    reader = """
data "terraform_remote_state" "other" {
  backend = "http"
  config  = { address = trim(file("address"), " ") }
}
"""
    other = backend.server.backend()
    other.post(queues(a="jobs")).raise_for_status()
    write(terraform, "private")
    terraform.write(other.address, "address")
    terraform.write(reader, "reader.tf")
    terraform("plan", "-out=saved")
    terraform.variables["KL_TOKEN"] = Guarded(backend.server).token("state:read", "state:write")
    terraform.variables["KL_STATE_URL"] = backend.address
    assert "would send your token" in run(terraform, "apply saved", 1).err

    write(terraform, "public")
    assert_refused(terraform, "apply -auto-approve")


@LANES
@pytest.mark.usefixtures("enforced")
def test_without_a_lock_only_terraform_is_marked(backend, terraform, scope):
    write(terraform, "private")
    run(terraform, f"apply {scope} -auto-approve -lock=false")
    assert_clean(backend)
    write(terraform, "public")
    terraform("apply", "-auto-approve", "-lock=false")
    assert inputs(backend) == {"logs": "public"}
    assert kinds(backend) == ["bypass_policy"]


@pytest.mark.costly
@pytest.mark.usefixtures("enforced")
def test_work_that_changes_no_object_goes_on(backend, terraform):
    write(terraform, "private")
    run(terraform, "apply -auto-approve")
    terraform.write('output "added" { value = 1 }', "outputs.tf")
    run(terraform, "apply -auto-approve")
    run(terraform, "apply -refresh-only -auto-approve")
    terraform("refresh")
    terraform("state", "mv", "terraform_data.logs", "terraform_data.archive")
    assert terraform("output", "added").strip() == "1"
    assert_clean(backend)
    terraform("import", "terraform_data.logs", "found")
    assert kinds(backend) == ["bypass_policy"]


@pytest.mark.costly
@pytest.mark.usefixtures("enforced")
def test_the_native_lane_writes_an_output_with_a_second_terraform(backend, folder):
    text = """
R "a" {{ input = {} }}
R "b" {{ input = {} }}
output "both" {{ value = T.a.input && T.b.input }}
"""
    ann, bob = folder(backend), folder(backend)
    write_version(ann, text.format("false", "false"), 1)
    run(ann, "apply -auto-approve")
    write_version(ann, text.format("true", "false"), 1)
    write_version(bob, text.format("false", "true"), 1)
    run(ann, "plan -target=T.a -out=saved")
    run(bob, "plan -target=T.b -out=saved")
    run(ann, "apply saved")
    run(bob, "apply saved")
    assert backend.get().json()["outputs"]["both"]["value"] is True
    assert_clean(backend)


@pytest.mark.costly
@pytest.mark.usefixtures("enforced")
def test_the_fallback_writes_an_output_with_a_second_terraform(backend, terraform):
    text = """
R "a" { input = {{1=>2}} }
R "b" { input = 10 }
output "sum" { value = T.a.output + T.b.output }
"""
    terraform.variables["KL_PROTOCOL"] = "http"
    write_version(terraform, text, 1)
    run(terraform, "apply -auto-approve")
    write_version(terraform, text, 2)
    run(terraform, "apply -target=T.a -auto-approve")
    assert terraform("output", "sum").strip() == "12"
    assert backend.versions() == 3
    assert_clean(backend)


@pytest.mark.costly
@pytest.mark.skipif("tofu" not in programs(), reason="tofu is not installed")
@pytest.mark.parametrize(
    "part", ["", "plan { method = method.aes_gcm.main }"], ids=["state", "plan"]
)
@pytest.mark.usefixtures("enforced")
def test_an_encrypted_plan_has_passed_no_policy(backend, tmp_path, part):
    terraform = Folders(tmp_path, programs()["tofu"])(backend)
    terraform.write(ENCRYPTION.replace("state {", f"{part}\nstate {{"), "encryption.tf")
    write(terraform, "public")
    assert "cannot read the plan of" in run(terraform, "apply -auto-approve", 1).err
    run(terraform, "apply -auto-approve -ignore-policy private")
    assert kinds(backend) == ["override_policy"]
    (version,) = backend.server.call("version_author", state=backend.name)
    events = backend.server.call("list_policy_events", prefix=backend.name)
    assert [event["author"] for event in events] == [version["author"]] * 2


def test_a_slice_is_enforced(backend, folder):
    folder(backend).apply('resource "terraform_data" "theirs" {}')
    terraform = folder(backend.slice("storage", "terraform_data.logs"))
    write(terraform, "private")
    with stored(backend.server, "private", PRIVATE, enforced=True):
        assert_refused(terraform, "apply -auto-approve")
        run(terraform, "apply -auto-approve")
    assert inputs(backend)["logs"] == "private"
    assert_clean(backend)


@pytest.mark.costly
@pytest.mark.usefixtures("enforced")
def test_many_root_modules_apply_and_destroy(backend, terraform):
    addresses = "\n".join(
        f'{kind}address = "{backend.address}"' for kind in ("", "lock_", "unlock_")
    )
    write(terraform, "private")
    terraform.write(f'terraform {{\nbackend "http" {{\n{addresses}\n}}\n}}', "backend.tf")
    terraform("init", "-reconfigure")
    run(terraform, "apply -recursive -auto-approve")
    assert inputs(backend) == {"logs": "private"}
    run(terraform, "plan -recursive -destroy -out review.json")
    run(terraform, "apply -recursive review.json")
    assert inputs(backend) == {}
    assert_clean(backend)


@pytest.mark.costly
def test_the_workflow_of_atlantis_works_as_shipped(backend, folder):
    team = Team(folder, backend, 'R "logs" { input = "old" }')
    with stored(backend.server, "private", PRIVATE, enforced=True):
        assert "must not be public" in Pull(team, 1, "main.tf", "old", "public").plan(1)
        pull = Pull(team, 2, "main.tf", "old", "new")
        pull.plan()
        assert_refused(pull.clone.terraform, f"apply {pull.plan_file}")  # the built-in step
        pull.apply()
        pull.merge()
        team.main.commit("main.tf", "", '\noutput "added" { value = 1 }')
        apply_merged(team)
    assert inputs(backend) == {"logs": "new"}
    assert team.main.terraform("output", "added").strip() == "1"
    assert_clean(backend)


@pytest.mark.costly
def test_an_override_in_another_database_needs_an_administrator(newest_cluster, folder):
    with (
        newest_cluster.clone() as database,
        newest_cluster.empty_database() as away,
        running_server(database, KL_AUTH="database") as server,
    ):
        guarded, backend = Guarded(server), server.backend("app")
        tokens = guarded.token("state:read", "state:write"), guarded.token("admin")
        server.client.headers["Authorization"] = f"Bearer {tokens[1]}"
        assert "no corruption" in move_environment(database, "default/default", away)
        terraform = folder()
        terraform.variables.update({"TF_HTTP_USERNAME": "ci", "TF_HTTP_PASSWORD": tokens[0]})
        terraform.use(backend.address)
        administrator = replace(
            terraform, variables=terraform.variables | {"TF_HTTP_PASSWORD": tokens[1]}
        )
        override = "apply -f main.tf -auto-approve -ignore-policy private"

        with stored(server, "private", PRIVATE, enforced=True):
            write(terraform, "private")
            assert_refused(terraform, "apply -auto-approve")
            run(terraform, "apply -auto-approve")

            write(terraform, "public")
            assert "the permission policy:override" in run(terraform, "apply -auto-approve", 1).err
            assert "needs the permission policy:override" in run(terraform, override, 1).err
            assert inputs(backend) == {"logs": "private"}
            assert stopped_runs(backend) == [["private"]] * 2
            run(administrator, override)
            assert inputs(backend) == {"logs": "public"}

            write(terraform, "unchecked")
            terraform("apply", "-auto-approve", "-lock=false")
        assert kinds(backend) == ["override_policy", "bypass_policy"]
        assert server.call("list_activity")[0]["bypassed_policies"] == ["private"]
        terraform("apply", "-auto-approve")
