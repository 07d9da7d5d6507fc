"""Real Vault, Consul, PostgreSQL and Kubernetes on free loopback ports, for their real providers.

Each `running_*` function skips the test if a binary is missing. `Service.configure` prepares a
directory of Terraform for the service.
"""

import json
import ssl
import subprocess
import tempfile
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import httpx
import psycopg

from tests.support.modules.scoped_plans import install_providers
from tests.support.modules.terraform import environment
from tests.support.network.certificates import self_signed
from tests.support.network.links import Link, running_link
from tests.support.network.nginx import listening
from tests.support.processes.waiting import wait_for
from tests.support.servers.daemons import Postgres, daemon_directory, free_ports, require

TOKEN = "test-root"
_QUIET = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}


@dataclass(frozen=True)
class Service:
    name: str
    # The providers' addresses, without the registry's host.
    providers: tuple[str, ...]
    # The provider blocks, with the service's address.
    blocks: str
    # The same address for a provider without arguments, which would otherwise try its default.
    variables: dict[str, str]
    # A client of httpx or psycopg that bypasses the link: for the oracle, and for changes by hand.
    api: httpx.Client | psycopg.Connection
    # The providers of an HTTP service connect through this proxy.
    link: Link | None = None

    def configure(self, terraform, *, with_blocks=True):
        """Offer the providers to `init`, and point them at this service."""
        install_providers(terraform, *self.providers)
        terraform.variables.update(self.variables)
        if with_blocks:
            terraform.write(self.blocks, f"{self.name}-provider.tf")


@contextmanager
def running_vault():
    (port,) = free_ports(1)
    command = [
        require("vault"), "server", "-dev", "-dev-no-store-token", f"-dev-root-token-id={TOKEN}",
        f"-dev-listen-address=127.0.0.1:{port}",
    ]  # fmt: skip
    with (
        listening(command, port, **_QUIET),
        _client(f"http://127.0.0.1:{port}", {"X-Vault-Token": TOKEN}) as api,
        running_link(api) as link,
    ):
        # This mount is the last step of the start.
        wait_for(lambda: api.get("/v1/secret/config").is_success)
        yield Service(
            "vault",
            ("hashicorp/vault",),
            f'provider "vault" {{\n  address = "{link.url}"\n}}\n',
            {"VAULT_ADDR": link.url, "VAULT_TOKEN": TOKEN},
            api,
            link,
        )


@contextmanager
def running_consul():
    port, server, gossip = free_ports(3)
    settings = f"""
disable_update_check = true
ports {{ http = {port}, server = {server}, serf_lan = {gossip}, serf_wan = -1, dns = -1, grpc = -1 }}
acl {{ enabled = true, default_policy = "deny", tokens {{ master = "{TOKEN}" }} }}
"""  # noqa: E501
    command = [require("consul"), "agent", "-dev", "-bind=127.0.0.1", "-client=127.0.0.1"]
    with (
        listening([*command, "-hcl", settings], port, **_QUIET),
        _client(f"http://127.0.0.1:{port}", {"X-Consul-Token": TOKEN}) as api,
        running_link(api) as link,
    ):
        wait_for(lambda: api.get("/v1/acl/policies").is_success)
        address = link.url.removeprefix("http://")
        yield Service(
            "consul",
            ("hashicorp/consul",),
            f'provider "consul" {{\n  address = "{address}"\n}}\n',
            {"CONSUL_HTTP_ADDR": address, "CONSUL_HTTP_TOKEN": TOKEN},
            api,
            link,
        )


@contextmanager
def running_postgresql():
    """Run a PostgreSQL that Terraform manages. Kilolock stores nothing there."""
    with daemon_directory() as (directory, run_as), ExitStack() as stack:
        server = Postgres(directory, run_as)
        server.control("init", "-o", "-U postgres -A trust -E UTF8 --no-locale --no-sync")
        server.start()
        stack.callback(server.stop)
        blocks = f"""terraform {{
  required_providers {{
    postgresql = {{ source = "cyrilgdn/postgresql" }}
  }}
}}
provider "postgresql" {{
  host     = "127.0.0.1"
  port     = {server.port}
  username = "postgres"
  sslmode  = "disable"
}}
"""
        yield Service(
            "postgresql",
            ("cyrilgdn/postgresql",),
            blocks,
            {"PGHOST": "127.0.0.1", "PGPORT": str(server.port), "PGSSLMODE": "disable"},
            stack.enter_context(server.connect()),
        )


@contextmanager
def running_kubernetes():
    """Run a cluster without nodes. It takes seconds to start, so let a file's tests share it."""
    store_port, peer_port, port = free_ports(3)
    with tempfile.TemporaryDirectory(prefix="kl-") as name, ExitStack() as stack:
        directory = Path(name)
        self_signed(directory)
        store = stack.enter_context(running_etcd(directory, store_port, peer_port))
        api = stack.enter_context(running_api_server(directory, store, port, "signing"))
        link = stack.enter_context(running_link(api))
        kubeconfig = _write_kubeconfig(directory, link.url)
        blocks = f"""provider "kubernetes" {{
  host = "{link.url}"
}}
provider "helm" {{
  kubernetes = {{ host = "{link.url}" }}
}}
"""
        yield Service(
            "kubernetes",
            ("hashicorp/kubernetes", "hashicorp/helm"),
            blocks,
            {"KUBE_CONFIG_PATH": kubeconfig, "KUBECONFIG": kubeconfig},
            api,
            link,
        )


def helm(kubernetes, *arguments):
    """Run Helm's own client on a cluster, and return its output."""
    return subprocess.run(
        [require("helm"), *arguments],
        env=environment(**kubernetes.variables),
        check=True,
        stdout=subprocess.PIPE,
        text=True,
    ).stdout


@contextmanager
def running_etcd(directory, port, peer_port):
    url = f"http://127.0.0.1:{port}"
    command = [
        require("etcd"), "--data-dir=etcd", f"--listen-client-urls={url}",
        f"--advertise-client-urls={url}", f"--listen-peer-urls=http://127.0.0.1:{peer_port}",
    ]  # fmt: skip
    with listening(command, port, cwd=directory, stderr=subprocess.DEVNULL):
        yield url


@contextmanager
def running_api_server(directory, store, port, key):
    """Run kube-apiserver with the directory's certificate, and a new signing key in `key`."""
    url = f"https://127.0.0.1:{port}"
    (directory / key).mkdir()
    self_signed(directory / key)
    (directory / "tokens").write_text("token,admin,admin,system:masters\n")
    command = [
        require("kube-apiserver"), f"--etcd-servers={store}", f"--secure-port={port}",
        "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1",
        "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24",
        "--tls-cert-file=cert.pem", "--tls-private-key-file=key.pem", "--token-auth-file=tokens",
        "--authorization-mode=RBAC", f"--service-account-issuer={url}",
        f"--service-account-jwks-uri={url}/openid/v1/jwks",
        f"--service-account-key-file={key}/cert.pem",
        f"--service-account-signing-key-file={key}/key.pem",
    ]  # fmt: skip

    def is_ready():
        with suppress(httpx.TransportError):
            return all(
                api.get(path).is_success for path in ("/readyz", "/api/v1/namespaces/default")
            )

    trusted = ssl.create_default_context(cafile=directory / "cert.pem")
    headers = {"Authorization": "Bearer token"}
    with (
        listening(command, port, cwd=directory, stderr=subprocess.DEVNULL),
        httpx.Client(base_url=url, verify=trusted, headers=headers, timeout=60) as api,
    ):
        wait_for(is_ready, 180)
        yield api


def _client(url, headers):
    return httpx.Client(base_url=url, headers=headers, timeout=60, trust_env=False)


def _write_kubeconfig(directory, url):
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "test",
        "clusters": [{"name": "test", "cluster": {"server": url}}],
        "contexts": [{"name": "test", "context": {"cluster": "test"}}],
    }
    path = directory / "kubeconfig"
    path.touch(0o600)
    path.write_text(json.dumps(config))
    return str(path)
