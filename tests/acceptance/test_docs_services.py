"""The guide to HCP Terraform and GitLab, on stand-ins to which the real Terraform writes."""

import pytest

from tests.support.clouds.services import running_services
from tests.support.project.reader import reading
from tests.support.servers.service import running_server
from tests.support.states.documents import state

pytestmark = pytest.mark.slow

APP = """
variable "size" { default = "small" }
resource "terraform_data" "database" {
  triggers_replace = "db-${terraform.workspace}"
  input            = var.size
}
"""


def test_mirror_and_leave_a_cloud_block(tmp_path, newest_cluster):
    with (
        running_services(tmp_path / "services") as (hcp, gitlab, variables),
        newest_cluster.clone() as database,
        running_server(database) as server,
        reading(tmp_path, database, KL_STATE_URL=server.url, **variables) as reader,
    ):
        reader.here["https://kilolock.example.com"] = server.url
        reader.here |= {"tfe.example.com": hcp.host, "gitlab.example.com": gitlab.host}
        reader.run("mkdir ~/work; cd ~/work; git init -q; mkdir network app")
        reader.write("network/backend.tf", hcp.block('name = "network"'))
        reader.write("network/main.tf", 'output "vpc" { value = "vpc-1" }')
        reader.write("app/backend.tf", hcp.block('tags = ["app"]'))
        reader.write("app/network.tf", hcp.reader("network"))
        reader.write("app/main.tf", APP)
        for name in ("app-dev", "app-prod"):
            hcp.add(name, tags={"app": ""})
        gitlab.save("runners", state())
        reader.run(
            """
            terraform -chdir=network init
            terraform -chdir=network apply -auto-approve
            TF_WORKSPACE=app-dev terraform -chdir=app init
            TF_WORKSPACE=app-dev terraform -chdir=app apply -auto-approve
            terraform -chdir=app workspace select app-prod
            terraform -chdir=app apply -auto-approve -var size=large
            """,
            must_succeed=True,
        )

        def lock_workspaces():
            for workspace in hcp.workspaces.values():
                workspace.lock = ("users", "Moving to Kilolock")
            hcp.requests.clear()

        reader.read(
            "docs/move-in/hcp-terraform-and-gitlab.md",
            {"1-lock-the-workspaces-and-import": lock_workspaces},
        )
        assert {request.method for request in hcp.requests} == {"GET"}
        hcp.requests.clear()
        plain = 'cd app; eval "$(kl env prod)"; terraform init; terraform plan'
        assert "No changes" in reader.run(plain, must_succeed=True)
        assert hcp.requests == []
