"""Tokens and TLS as terraform uses them, above all to read the outputs of another state."""

import json
import ssl
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest

from tests.support.modules.scoped_plans import kl
from tests.support.modules.terraform import Folders, Terraform
from tests.support.network.certificates import self_signed
from tests.support.servers.clusters import Cluster, Database
from tests.support.servers.service import serving

pytestmark = [pytest.mark.variant, pytest.mark.opentofu]

PRODUCER = """
resource "terraform_data" "db" { input = { host = "db.example", password = "planted" } }
output "host" { value = terraform_data.db.output.host }
output "password" {
  value     = "s3cret:/@#%é"
  sensitive = true
}
"""
CONSUMER = """
variable "address" {}
variable "token" {}
variable "ca" {}
data "terraform_remote_state" "net" {
  backend = "http"
  config = {
    address                   = var.address
    username                  = "anybody"
    password                  = var.token
    client_ca_certificate_pem = file(var.ca)
  }
}
output "seen" {
  value     = data.terraform_remote_state.net.outputs
  sensitive = true
}
"""


@dataclass(frozen=True)
class Guarded:
    """A server with TLS that asks for tokens."""

    url: str
    certificate: str
    database: Database

    def token(self, *permissions: str, prefix: str | None = None) -> str:
        """Create a token."""
        with self.database.connect("postgres") as conn:
            query = "select token from kl.create_token('a token', %s, p_state_prefix => %s)"
            row = conn.execute(query, (list(permissions), prefix)).fetchone()
        assert row is not None
        return str(row[0])

    def login(self, terraform: Terraform, state: str, password: str) -> None:
        """Let terraform use a state with a password."""
        terraform.point_at(f"{self.url}/v1/states/{state}")
        terraform.variables.update(
            TF_HTTP_USERNAME="any body@/é",
            TF_HTTP_PASSWORD=password,
            TF_HTTP_CLIENT_CA_CERTIFICATE_PEM=Path(self.certificate).read_text(encoding="utf-8"),
        )


@pytest.fixture(scope="module")
def guarded(newest_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Guarded]:
    """A server with TLS that asks for tokens."""
    files = self_signed(tmp_path_factory.mktemp("tls"))
    with newest_cluster.clone() as database:
        settings = files | {"KL_DATABASE_URL": database.conninfo(), "KL_AUTH": "database"}
        with serving(**settings) as (_, url):
            yield Guarded(url, files["KL_TLS_CERT"], database)


def test_another_configuration_reads_the_outputs_only(guarded: Guarded, folder: Folders) -> None:
    producer, consumer = folder(), folder()
    guarded.login(producer, "net", guarded.token("state:read", "state:write"))
    producer("init")
    producer.apply(PRODUCER)

    variables = {"address": f"{guarded.url}/v1/states/net", "ca": guarded.certificate}
    variables["token"] = guarded.token("outputs:read", prefix="net")
    words = [f"-var={name}={value}" for name, value in variables.items()]
    consumer.apply(CONSUMER, *words)
    seen = json.loads(consumer("output", "-json", "seen"))
    assert seen == {"host": "db.example", "password": "s3cret:/@#%é"}
    direct = httpx.get(
        f"{guarded.url}/v1/outputs/net",
        params={"output": "host"},
        headers={"Authorization": f"Bearer {variables['token']}"},
        verify=ssl.create_default_context(cafile=guarded.certificate),
    )
    assert direct.json() == "db.example"
    assert "planted" not in (consumer.folder / "terraform.tfstate").read_text(encoding="utf-8")


def test_a_reader_can_plan_without_a_lock_and_not_write(guarded: Guarded, folder: Folders) -> None:
    terraform = folder()
    guarded.login(terraform, "looked-at", guarded.token("state:read"))
    terraform.write(PRODUCER)
    terraform("init")
    terraform("plan", "-lock=false")
    assert "1 to add" in kl(terraform)("plan", "-target=terraform_data.db", "-lock=false")
    assert "invalid auth" in " ".join(terraform.attempt("apply", "-auto-approve").err.split())
    guarded.login(terraform, "looked-at", "kl_wrong")
    assert "requires auth" in " ".join(terraform.attempt("plan", "-lock=false").err.split())
