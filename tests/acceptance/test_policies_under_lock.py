"""Two applies that each pass a policy must not violate it together."""

import pytest

from tests.support.modules.scoped_plans import inputs, kl, run, write_version
from tests.support.processes.waiting import wait_for
from tests.support.states.documents import instance, lock_info, resource, state
from tests.support.states.policies import stored

pytestmark = pytest.mark.slow

# The input of a terraform_data stands for a name in the cloud.
UNIQUE = """
    select state_name, address, 'the name is taken' as message
    from (
        select state_name, address, count(*) over () as copies
        from planned_resources
        where type = 'terraform_data' and attributes #>> '{input,value}' = 'NAME'
    ) as named
    where copies > 1
"""
TAKEN = "terraform_data.queue in {}: the name is taken"


@pytest.fixture
def name(backend, terraform):
    """Store the policy, and write a configuration that adds a queue. Return the queue's name."""
    name = f"queue of {backend.name}"
    terraform.apply('resource "terraform_data" "idle" {}')
    write_version(terraform, f'R "idle" {{}}\nR "queue" {{ input = "{name}" }}', 1)
    with stored(backend.server, "unique", UNIQUE.replace("NAME", name)):
        yield name


def apply_after_colleague(backend, terraform, line, colleagues_name):
    """Keep an apply waiting for its lock, while another state gets a queue."""
    queue = resource("theirs", instance({"input": {"value": colleagues_name, "type": "string"}}))
    assert backend.lock(lock_info("colleague")).is_success
    with kl(terraform).running(*line.split(), "-lock-timeout=5m") as running:
        wait_for(lambda: backend.server.call("state_status", state=backend.name)["waiting"])
        backend.server.backend(f"{backend.name}-other").post(state(1, queue)).raise_for_status()
        assert backend.unlock(lock_info("colleague")).is_success
        return running.finish()


def locks(backend):
    return backend.server.call("state_status", state=backend.name)["locks"]


@pytest.mark.parametrize(
    "scope", [pytest.param("-f main.tf", marks=pytest.mark.variant), ""], ids=["native", "fallback"]
)
def test_a_name_that_is_taken_during_the_wait_stops_the_apply(backend, terraform, name, scope):
    run(terraform, f"plan {scope} -out=saved")
    done = apply_after_colleague(backend, terraform, "apply saved", name)
    assert done.exit_code == 1
    assert TAKEN.format(backend.name) in done.out
    assert "queue" not in inputs(backend)
    assert locks(backend) == []
    run(terraform, "apply -ignore-policy unique saved")
    assert inputs(backend)["queue"] == name


@pytest.mark.costly
@pytest.mark.opentofu
@pytest.mark.parametrize("scope", ["-f main.tf", ""], ids=["native", "fallback"])
def test_terraform_gets_the_lock_after_the_second_check(backend, terraform, name, scope):
    run(terraform, f"plan {scope} -out=saved")
    done = apply_after_colleague(backend, terraform, "apply saved", "another name")
    assert done.exit_code == 0, done
    assert inputs(backend)["queue"] == name
    assert locks(backend) == []


@pytest.mark.costly
def test_a_terraform_with_another_host_name_gets_the_lock(backend, terraform, name):
    outside_the_container = 'import socket; socket.gethostname = lambda: "elsewhere"'
    run(terraform, "apply -auto-approve", 0, outside_the_container)
    assert inputs(backend)["queue"] == name
    assert locks(backend) == []


@pytest.mark.costly
@pytest.mark.usefixtures("name")
def test_without_a_timeout_a_locked_state_fails_at_once(backend, terraform):
    run(terraform, "plan -f main.tf -out=saved")
    assert backend.lock(lock_info("colleague")).is_success
    assert "Error acquiring the state lock" in run(terraform, "apply saved", 1).err
    assert backend.unlock(lock_info("colleague")).is_success
    run(terraform, "apply saved")


@pytest.mark.costly
@pytest.mark.parametrize(
    "line", ["apply -f main.tf", "apply -lock=false", "apply -recursive"], ids=str
)
def test_a_name_that_is_taken_after_the_check_stops_an_immediate_apply(
    backend, terraform, name, line
):
    queue = resource("theirs", instance({"input": {"value": name, "type": "string"}}))
    addresses = "\n".join(
        f'{kind}address = "{backend.address}"' for kind in ("", "lock_", "unlock_")
    )
    terraform.write(f'terraform {{\nbackend "http" {{\n{addresses}\n}}\n}}', "backend.tf")
    terraform("init", "-reconfigure")
    other = backend.server.backend(f"{backend.name}-other")
    colleague = f"""
import httpx
from pyengine.client.applying import apply_run

def begin(*args, real=apply_run.begin, **options):
    httpx.post({other.address!r}, json={state(1, queue)!r}).raise_for_status()
    return real(*args, **options)

apply_run.begin = begin
"""
    done = run(terraform, f"{line} -auto-approve", 1, colleague)
    assert "kl has checked the policies again" in done.out + done.err
    assert "queue" not in inputs(backend)
