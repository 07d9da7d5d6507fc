"""Make the sample company again (`make sample`), with Terraform and the AWS provider on moto.

Each directory of history/ is one day. Its files are copied over those of the earlier days, and the
root modules that it names are applied. There are two phases, each with a new database:

1. Terraform applies the past days. Its documents are kept.
2. Those documents are imported. Then kl applies today's files, some objects are changed by hand,
   and kl refreshes all root modules. The requests that write are kept.
"""

import gzip
import logging
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import httpx
import msgspec

from examples.sample.by_hand import change_by_hand
from examples.sample.proxy import Proxy, running_proxy
from examples.sample.recording import ACTOR, FILE, Recording, Request, Version, import_versions
from tests.support.clouds.cloud import PROVIDER, find_mirror, running_cloud
from tests.support.modules.company import cloud_variables
from tests.support.modules.terraform import environment
from tests.support.servers.clusters import Cluster, running_cluster
from tests.support.servers.service import Server, running_server

_HISTORY: Final = Path(__file__).with_name("history")
_USUAL_URL: Final = "http://127.0.0.1:8080"
_KL: Final = str(Path(sys.executable).with_name("kl"))
# Nobody has this variable. So kl refresh -all cannot look for the sample in a real account.
_NO_ACCOUNT: Final = {"profile": {"env": "SAMPLE_HAS_NO_AWS_ACCOUNT"}}


@dataclass(frozen=True)
class Checkout:
    """The company's repository. Its backends name the proxy."""

    top: Path
    server_url: str
    variables: dict[str, str]

    def advance_to(self, days_ago: int) -> list[str]:
        """Copy the files of a day, and return the root modules that have changed."""
        day = _HISTORY / f"{days_ago}-days-ago"
        for source in day.rglob("*.tf*"):
            target = self.top / source.relative_to(day)
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_text(source.read_text().replace(_USUAL_URL, self.server_url))
        return sorted(path.name for path in day.iterdir() if path.name != "modules")

    def run(self, *command: str) -> None:
        """Run a command that must succeed."""
        subprocess.run(command, cwd=self.top, env=self.variables, check=True)


def record() -> None:
    """Write the recording."""
    logging.getLogger("werkzeug").setLevel(logging.WARNING)
    with (
        tempfile.TemporaryDirectory() as directory,
        running_cluster() as cluster,
        running_cloud() as cloud_url,
        running_proxy() as proxy,
    ):
        home = Path(directory).resolve()
        checkout = Checkout(home / "company", proxy.url, _prepare_home(home, cloud_url))
        with _new_database(cluster, proxy):
            versions = _record_past(checkout, proxy)
        with _new_database(cluster, proxy) as server:
            import_versions(server.client, versions)
            _record_today(checkout, proxy, cloud_url)
            requests = _only_writes(proxy.requests, server)
    _save(Recording(versions, requests), home, proxy.url)


def _prepare_home(home: Path, cloud_url: str) -> dict[str, str]:
    """Return the environment of Terraform and kl, which has no real credentials."""
    mirror = find_mirror()
    if mirror is None:
        sys.exit("KL_TEST_PROVIDER_MIRROR must name a mirror of hashicorp/aws; see CONTRIBUTING.md")
    (home / ".terraformrc").write_text(
        f'provider_installation {{\n  filesystem_mirror {{ path = "{mirror}" }}\n}}\n'
    )
    return environment(
        HOME=str(home),
        KL_ACTOR=ACTOR,
        CHECKPOINT_DISABLE="1",
        TF_STATE_PERSIST_INTERVAL="3600",  # one version for each apply
        **cloud_variables(cloud_url),
    )


@contextmanager
def _new_database(cluster: Cluster, proxy: Proxy) -> Iterator[Server]:
    """Point the proxy at a new server.

    With a limited token, kl caches the providers' schemas only for the sample's states. So they
    never decide what is masked in a user's states, and they leave with the sample.
    """
    with cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        [(token,)] = server.rows(
            "select token from kl.create_token('ci', '{state:read,state:write}', null, 'sample/')"
        )
        server.client.headers["Authorization"] = f"Bearer {token}"
        proxy.server = server.client
        yield server


def _record_past(checkout: Checkout, proxy: Proxy) -> list[Version]:
    days = {int(day.name.removesuffix("-days-ago")) for day in _HISTORY.iterdir()}
    versions = []
    for days_ago in sorted(days - {0}, reverse=True):
        for root in checkout.advance_to(days_ago):
            proxy.requests.clear()
            checkout.run("terraform", f"-chdir={root}", "init")
            checkout.run("terraform", f"-chdir={root}", "apply", "-auto-approve")
            versions += [
                Version(f"sample/{root}", days_ago, request.body)
                for request in proxy.requests
                if request.method == "POST"
            ]
    return versions


def _record_today(checkout: Checkout, proxy: Proxy, cloud_url: str) -> None:
    proxy.requests.clear()
    checkout.advance_to(0)
    checkout.run(_KL, "apply", "-recursive", "-auto-approve")
    change_by_hand(cloud_url)
    checkout.run(_KL, "refresh", "-recursive")
    for providers in sorted(checkout.top.glob("*/providers.tf")):
        arguments = {
            "state": f"sample/{providers.parent.name}",
            "provider": PROVIDER,
            "config": _NO_ACCOUNT,
        }
        url = f"{proxy.url}/v1/call/configure_provider"
        httpx.post(url, json=arguments, trust_env=False).raise_for_status()


def _only_writes(requests: list[Request], server: Server) -> list[Request]:
    """Leave out the reads and the heartbeats, which would only slow the replay down."""
    reads = server.rows(
        "select proname from pg_proc where pronamespace = 'kl'::regnamespace and provolatile <> 'v'"
    )
    needless = {f"/v1/call/{name}" for (name,) in reads} | {"/v1/call/renew_refresh"}
    return [each for each in requests if each.method != "GET" and each.target not in needless]


def _save(recording: Recording, home: Path, server_url: str) -> None:
    """Write the file, without the directory, the port and the name of this machine."""
    text = msgspec.json.encode(recording).decode()
    text = text.replace(str(home), "").replace(server_url, _USUAL_URL)
    text = text.replace(f"@{socket.gethostname()}", "@sample")
    FILE.write_bytes(gzip.compress(text.encode(), mtime=0))


if __name__ == "__main__":
    record()
