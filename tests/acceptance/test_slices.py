"""Two folders for one state, and a state that moves into a slice."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.modules.scoped_plans import run
from tests.support.modules.terraform import Folders, Terraform
from tests.support.servers.service import Backend
from tests.support.states.equality import objects

pytestmark = [pytest.mark.variant, pytest.mark.opentofu]

NETWORK = 'module "network" {\n  source = "./network"\n}\n'
REST = """
resource "terraform_data" "app" { input = "app" }
output "app" { value = terraform_data.app.output }
"""
MEETING = """
resource "terraform_data" "{}" {{
  provisioner "local-exec" {{ command = "touch {}; until [ -e {} ]; do sleep 0.02; done" }}
}}
"""
VPC = 'variable "size" { default = 1 }\nresource "terraform_data" "vpc" { count = var.size }\n'


def test_two_teams_split_a_state(backend: Backend, terraform: Terraform, folder: Folders) -> None:
    """tests/acceptance/test_docs.py runs the commands of docs/plan-and-apply/slices.md."""
    terraform.write(VPC, "network/main.tf")
    terraform.write(NETWORK + REST)
    terraform("init")
    terraform.apply()

    team = folder(backend.slice("network", "module.network"))
    team.write(VPC, "network/main.tf")
    team.write(NETWORK)
    team("init")
    terraform.write(REST)
    terraform.point_at(backend.slice("rest").address)
    terraform("init", "-reconfigure")
    for each in (team, terraform):
        assert "No changes" in each("plan")

    # Each apply waits until the other one has begun.
    begun = team.folder / "begun", terraform.folder / "begun"
    team.write(VPC.replace("1", "3") + MEETING.format("a", *begun), "network/main.tf")
    terraform.write(REST.replace('"app" }', '"new" }') + MEETING.format("b", *reversed(begun)))
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(Terraform.apply, (team, terraform)))
    assert "No changes" in team("plan")
    assert "No changes" in terraform("plan")
    state = backend.get().json()
    assert state["outputs"]["app"]["value"] == "new"
    count = {r["name"]: len(r["instances"]) for r in state["resources"]}
    assert count == {"a": 1, "app": 1, "b": 1, "vpc": 3}


def test_a_state_of_its_own_moves_into_a_slice(
    backend: Backend, terraform: Terraform, folder: Folders
) -> None:
    terraform.apply(REST)
    team = folder()
    team.write(VPC, "network/main.tf")
    team.write(NETWORK)
    team("init")
    team.apply()
    moved = (team.folder / "terraform.tfstate").read_bytes()
    team.point_at(backend.slice("network", "module.network").address)
    team("init", "-migrate-state", "-force-copy")
    assert "No changes" in team("plan")
    whole = objects(backend.get().content)
    assert objects(moved).items() < whole.items()
    assert len(whole) == 2


@pytest.mark.costly
def test_two_slices_write_the_same_outputs(
    backend: Backend, terraform: Terraform, folder: Folders
) -> None:
    terraform.apply(REST)
    team = folder(backend.slice("network", "module.network"))
    team.apply('output "app" { value = "of network" }\noutput "vpc" { value = "of network" }')
    rest = folder(backend.slice("rest"))
    rest.write(REST + 'output "vpc" { value = terraform_data.app.output }')
    done = run(rest, "apply -f main.tf -auto-approve")
    assert "because output.vpc belongs to another slice" in done.err
    rest.apply()
    for each, value in ((team, "of network"), (rest, "app")):
        assert each("output") == f'app = "{value}"\nvpc = "{value}"\n'
        assert "No changes" in each("plan")
    assert terraform.attempt("output").exit_code == 1  # both are disputed
    exported = backend.get("current").json()["outputs"]
    assert (exported["app"]["value"], exported["vpc"]["value"]) == ("app", "of network")
    assert "app: slice network has its own value" in run(terraform, "status").out
