"""Service account tokens of a real kube-apiserver, across a rotation of its signing key."""

import pytest

from tests.support.clouds.real_services import running_api_server, running_etcd
from tests.support.network.certificates import self_signed
from tests.support.processes.waiting import wait_for
from tests.support.servers.daemons import free_ports
from tests.support.servers.service import running_server

ACCOUNTS = "/api/v1/namespaces/default/serviceaccounts"
PUBLIC_KEYS = {
    "metadata": {"name": "public-keys"},
    "roleRef": {"kind": "ClusterRole", "name": "system:service-account-issuer-discovery"},
    "subjects": [{"kind": "Group", "name": "system:unauthenticated"}],
}


def request_token(api, account, audience="kilolock"):
    api.post(ACCOUNTS, json={"metadata": {"name": account}})
    issued = api.post(f"{ACCOUNTS}/{account}/token", json={"spec": {"audiences": [audience]}})
    return issued.json()["status"]["token"]


@pytest.mark.costly
def test_a_service_account_signs_in(guarded, kld, tmp_path):
    store_port, peer_port, port = free_ports(3)
    ca = self_signed(tmp_path)["KL_TLS_CERT"]
    rule = (
        f"--issuer https://127.0.0.1:{port} --audience kilolock --permission state:read"
        " --claim sub=system:serviceaccount:default:deploy"
    ).split()

    def status(name, id_token):
        body = {"rule": name, "id_token": id_token}
        return server.client.post("/v1/token", json=body).status_code

    with (
        running_etcd(tmp_path, store_port, peer_port) as store,
        running_server(guarded.server.database, KL_AUTH="database", SSL_CERT_FILE=ca) as server,
    ):
        with running_api_server(tmp_path, store, port, "old") as api:
            old = request_token(api, "deploy")
            (tmp_path / "keys.json").write_text(api.get("/openid/v1/jwks").text)
            kld("rule", "create", "fetched", *rule)
            kld("rule", "create", "pasted", *rule, f"--keys={tmp_path}/keys.json")
            assert (status("pasted", old), status("fetched", old)) == (200, 503)
            api.post("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", json=PUBLIC_KEYS)
            wait_for(lambda: status("fetched", old) == 200)
            assert status("fetched", request_token(api, "other")) == 403
            assert status("fetched", request_token(api, "deploy", "vault")) == 401
        with running_api_server(tmp_path, store, port, "new") as api:
            assert status("fetched", request_token(api, "deploy")) == 200
            assert status("fetched", old) == 401
