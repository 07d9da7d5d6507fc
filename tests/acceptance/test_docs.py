"""Run every command of the manual, and compare its output with the page.

Each test sets up what its page assumes, before the page or between its sections.
"""

import json
import re
import socket
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.provider_stub.install import install_program, install_stub
from tests.support.modules.terraform import programs
from tests.support.network.certificates import self_signed
from tests.support.network.identity import running_issuer
from tests.support.project.pages import PAGES, ROOT, blocks
from tests.support.project.reader import Reader, reading
from tests.support.servers.clusters import Cluster
from tests.support.servers.service import Server, running_server
from tests.support.servers.typed_views import renew
from tests.support.states import sample
from tests.support.states.documents import ENCRYPTED, lock_info, resource, state

LOCK = lock_info("0a9d7c9e-1111-2222-3333-444444444444", Who="alice@ci")
BIG_STATE = f"{ROOT}/examples/big-state/generate.py"


@pytest.fixture
def server(newest_cluster: Cluster) -> Iterator[Server]:
    """A server that has no states yet."""
    with newest_cluster.clone() as database, running_server(database) as running:
        yield running


@pytest.fixture
def reader(tmp_path: Path, server: Server) -> Iterator[Reader]:
    """A user of that server, whose `kl` defaults to the state `prod`."""
    variables = {"KL_STATE_URL": f"{server.url}/v1/states/prod", "KL_ACTOR": "ann@ci"}
    with reading(tmp_path, server.database, **variables) as started:
        for address in ("https://kilolock.example.com", "http://127.0.0.1:8080"):
            started.here[address] = server.url
        started.run("cd")
        yield started


def test_every_page_with_commands_has_a_test() -> None:
    files = [*Path(__file__).parent.glob("test_docs*.py"), ROOT / "tests/support/teams/guides.py"]
    tests = "".join(path.read_text("utf-8") for path in files)
    for name, page in PAGES.items():
        if {block.kind for block in blocks(page)} - {"text", "left out"}:
            assert re.search(rf'reader\.read\(\s*"{name}"', tests), name


@pytest.mark.slow
@pytest.mark.parametrize(
    "start", ["make serve", pytest.param("kld serve", marks=pytest.mark.costly)]
)
def test_tutorial(tmp_path: Path, start: str) -> None:
    command = [sys.executable, "-m", "tests.provider_stub.local"]
    source = "registry.terraform.io/hashicorp/local"
    install_program(tmp_path / "mirror", command, source=source, version="2.5.3")
    with reading(tmp_path) as reader:
        # The server of this test does not use the default data directory.
        reader.run('kld() { KL_DATA_DIR=$HOME/data command kld "$@"; }')
        if start == "make serve":
            reader.run("KL_DATA_DIR=~/data python -m examples.sample.load", must_succeed=True)
        reader.read("docs/start/tutorial.md")


@pytest.mark.slow
def test_query(reader: Reader, server: Server) -> None:
    sample.add_prod(server)
    renew(server.database)
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        reader.here["--sql-port 5433"] = f"--sql-port {free.getsockname()[1]}"
    reader.read("docs/query/query-warnings.md")
    reader.read("docs/query/sql-queries.md")


@pytest.mark.slow
def test_sql(reader: Reader, server: Server) -> None:
    sample.add_prod(server)
    sample.add_buckets(server, "staging")
    reader.read("docs/reference/views-and-functions.md")


@pytest.mark.slow
def test_analysts(reader: Reader, server: Server) -> None:
    sample.add_prod(server)
    server.call("create_workspace", name="acme")
    server.call("create_environment", workspace="acme", name="production")
    reader.here["database kilolock"] = f"database {server.database.name}"
    # Each block is rolled back, so the later ones need a role that exists.
    reader.here |= {" ann;": " kl_query;", "'ann'": "'kl_query'"}
    reader.here["ann to kilolock"] = "kl_query to postgres"
    reader.read("docs/query/analyst-roles.md")


@pytest.mark.slow
def test_protocol(reader: Reader, server: Server) -> None:
    sample.add_database(server, "prod")
    reader.read("docs/reference/http-api.md")


@pytest.mark.slow
def test_command_line(reader: Reader, server: Server) -> None:
    sample.add_prod(server)
    reader.read(
        "docs/operate/history-and-repairs.md",
        {"release-a-lock": lambda: server.backend("prod").lock(LOCK)},
    )
    reader.read("docs/reference/commands.md")


@pytest.mark.slow
def test_backend(reader: Reader) -> None:
    before = {"authentication": lambda: _enter_folder(reader, "prod", "apply -auto-approve")}
    reader.read("docs/start/http-backend.md", before)
    reader.run("terraform state pull >errored.tfstate")
    reader.read("docs/operate/recovery.md")


@pytest.mark.slow
def test_opentofu(reader: Reader, server: Server) -> None:
    if "tofu" not in programs():
        pytest.skip("tofu is not on PATH")
    _enter_folder(reader, "prod", program="tofu")
    server.backend("prod").post(ENCRYPTED.replace(b'"serial":3', b'"serial":2'))
    reader.write("errored.tfstate", ENCRYPTED.decode())
    reader.read("docs/start/opentofu.md")


@pytest.mark.slow
def test_slices(reader: Reader) -> None:
    def add_output() -> None:
        reader.write("outputs.tf", 'output "vpc_id" { value = module.network.vpc_id }')
        reader.run("terraform apply -auto-approve; cd ~/prod")

    def use_output() -> None:
        reader.write("dns.tf", sample.DNS.format("data.terraform_remote_state.network.outputs"))
        reader.run("sed -i 's|states/prod|&?slice=rest|' backend.tf")

    _enter_folder(reader, "prod", "apply -auto-approve")
    before = {
        "2-create-the-new-root-module": lambda: reader.run("mkdir ~/t; cp -r network ~/t; cd ~/t"),
        "3-share-values-through-outputs": add_output,
        "4-update-the-original-root-module": use_output,
    }
    reader.read("docs/plan-and-apply/slices.md", before)


@pytest.mark.costly
def test_refresh(reader: Reader, server: Server, tmp_path: Path) -> None:
    sample.add_buckets(server, "prod")
    source = "registry.terraform.io/hashicorp/aws"
    install_stub(tmp_path / "mirror", sample.CHANGED_CLOUD, source=source, version="5.100.0")
    _enter_folder(reader, "prod")
    reader.write("providers.tf", 'provider "aws" {}\nprovider "aws" {\n  alias = "west"\n}')
    reader.run("terraform init", must_succeed=True)

    def add_others() -> None:
        sample.add_buckets(server, "network")
        server.call(
            "configure_provider", state="network", provider=f'provider["{source}"]', config={}
        )
        server.backend("staging").post(state(1, resource("terraform_data")))

    before = {
        "store-a-configuration": lambda: sample.move_to_west(server, "prod"),
        "on-a-schedule": add_others,
    }
    reader.read("docs/drift/drift.md", before)


@pytest.mark.slow
def test_outputs(reader: Reader, server: Server) -> None:
    sample.add_buckets(server, "network/prod")
    reader.administrate()
    reader.read("docs/plan-and-apply/outputs.md")


@pytest.mark.slow
def test_retention(reader: Reader, server: Server) -> None:
    sample.add_leak(server, "prod")
    reader.write("~/answers", "correct horse")
    reader.read("docs/operate/retention.md")


@pytest.mark.costly
def test_monitoring(tmp_path: Path) -> None:
    """Use an embedded database: `kld doctor` would report the test clusters' unsafe settings."""
    with reading(tmp_path, KL_DATA_DIR=f"{tmp_path}/data") as reader:
        reader.run("kld serve")
        reader.run("kl state push examples/demo/sample.tfstate -state prod")
        reader.run(f"curl -X LOCK -d '{json.dumps(LOCK)}' http://127.0.0.1:8080/v1/states/prod")
        long_ago = "set created_at = now() - interval '8 days'"
        reader.run(f'kld psql -c "update kl_internal.reservations {long_ago}"')
        reader.read("docs/operate/monitoring.md")


@pytest.mark.costly
def test_backup(reader: Reader, server: Server, newest_cluster: Cluster) -> None:
    sample.add_prod(server)
    reader.administrate()
    with newest_cluster.empty_database() as database:
        url = "postgresql://admin@db.example.com/restored"
        reader.here |= {url: f"'{database.conninfo('postgres')}'", "/srv/kilolock": "~/kilolock"}
        reader.read("docs/operate/backup.md")


@pytest.mark.costly
def test_scaling(reader: Reader, server: Server, newest_cluster: Cluster) -> None:
    server.call("create_workspace", name="acme")
    prefix = server.call("create_environment", workspace="acme", name="production")
    for name in ("app", "db", "net"):
        server.backend(f"{prefix}/{name}").post(state(1, resource("a")))
    with newest_cluster.empty_database() as other:
        for role_at_host, database, login in (
            ("kld@primary", server.database, "kl_server"),
            ("kld@replica", server.database, "kl_server"),
            ("kilolock@db2", other, "postgres"),
        ):
            url = f"postgresql://{role_at_host}.example.com/kilolock"
            reader.here[url] = f"'{database.conninfo(login)}'"
        reader.read("docs/operate/scaling.md", {"several-databases": reader.administrate})


@pytest.mark.costly
def test_security(reader: Reader, server: Server) -> None:
    sample.add_prod(server)
    _expect_a_public_server(reader)
    reader.here["database kilolock"] = f"database {server.database.name}"
    reader.administrate()
    reader.read("docs/operate/security.md")
    reader.read("docs/operate/tokens.md")
    reader.read("docs/operate/masking.md")


@pytest.mark.slow
def test_oidc(reader: Reader, server: Server) -> None:
    with running_issuer() as issuer, running_server(server.database, KL_AUTH="database") as guarded:
        reader.here["https://token.actions.githubusercontent.com"] = issuer.url
        reader.here["https://kilolock.example.com"] = guarded.url
        claims = {"repository_id": "74", "ref": "refs/heads/main", "event_name": "push"}
        reader.run(f"export KL_ID_TOKEN={issuer.sign(guarded.url, **claims)}")
        reader.write("secret.txt", "made-up")
        reader.administrate()
        reader.read("docs/operate/oidc.md")


@pytest.mark.slow
def test_deployment(reader: Reader, newest_cluster: Cluster) -> None:
    _expect_a_public_server(reader)
    with newest_cluster.empty_database() as database:
        url = "postgresql://kilolock@db.example.com/kilolock"
        reader.here[url] = f"'{database.conninfo('postgres')}'"
        reader.read("docs/operate/deployment.md")


def _enter_folder(
    reader: Reader, state: str, command: str = "version", program: str = "terraform"
) -> None:
    """Go to a Terraform folder whose backend is Kilolock, and run a command there."""
    reader.run(f"mkdir -p ~/{state}/network; cd ~/{state}; unset KL_STATE_URL")
    for name, text in sample.FOLDER.items():
        reader.write(name, text.replace("NAME", state))
    reader.run(f"{program} init && {program} {command}", must_succeed=True)


def _expect_a_public_server(reader: Reader) -> None:
    """Have a certificate, and another address than that of all machines."""
    self_signed(reader.home)
    (reader.home / "cert.pem").rename(reader.home / "chain.pem")
    reader.here["0.0.0.0:8443"] = "127.0.0.1:0"
