"""Service account tokens of a real kube-apiserver, across a rotation of its signing key."""

import ssl
import subprocess
from contextlib import contextmanager, suppress

import httpx
import pytest

from tests.support.certificates import self_signed
from tests.support.daemons import free_ports, require
from tests.support.nginx import listening
from tests.support.service import running_server
from tests.support.waiting import wait_for

ACCOUNTS = "/api/v1/namespaces/default/serviceaccounts"
PUBLIC_KEYS = {
    "metadata": {"name": "public-keys"},
    "roleRef": {"kind": "ClusterRole", "name": "system:service-account-issuer-discovery"},
    "subjects": [{"kind": "Group", "name": "system:unauthenticated"}],
}


@contextmanager
def api_server(directory, store, port, key):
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


def request_token(api, account, audience="kilolock"):
    api.post(ACCOUNTS, json={"metadata": {"name": account}})
    issued = api.post(f"{ACCOUNTS}/{account}/token", json={"spec": {"audiences": [audience]}})
    return issued.json()["status"]["token"]


@pytest.mark.costly
def test_a_service_account_signs_in(guarded, kld, tmp_path):
    store_port, peer_port, port = free_ports(3)
    store, ca = f"http://127.0.0.1:{store_port}", self_signed(tmp_path)["KL_TLS_CERT"]
    etcd = [
        require("etcd"), "--data-dir=etcd", f"--listen-client-urls={store}",
        f"--advertise-client-urls={store}", f"--listen-peer-urls=http://127.0.0.1:{peer_port}",
    ]  # fmt: skip
    rule = (
        f"--issuer https://127.0.0.1:{port} --audience kilolock --permission state:read"
        " --claim sub=system:serviceaccount:default:deploy"
    ).split()

    def status(name, id_token):
        body = {"rule": name, "id_token": id_token}
        return server.client.post("/v1/token", json=body).status_code

    with (
        listening(etcd, store_port, cwd=tmp_path, stderr=subprocess.DEVNULL),
        running_server(guarded.server.database, KL_AUTH="database", SSL_CERT_FILE=ca) as server,
    ):
        with api_server(tmp_path, store, port, "old") as api:
            old = request_token(api, "deploy")
            (tmp_path / "keys.json").write_text(api.get("/openid/v1/jwks").text)
            kld("rule", "create", "fetched", *rule)
            kld("rule", "create", "pasted", *rule, f"--keys={tmp_path}/keys.json")
            assert (status("pasted", old), status("fetched", old)) == (200, 503)
            api.post("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", json=PUBLIC_KEYS)
            wait_for(lambda: status("fetched", old) == 200)
            assert status("fetched", request_token(api, "other")) == 403
            assert status("fetched", request_token(api, "deploy", "vault")) == 401
        with api_server(tmp_path, store, port, "new") as api:
            assert status("fetched", request_token(api, "deploy")) == 200
            assert status("fetched", old) == 401
