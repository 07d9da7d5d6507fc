"""A redirect that turns Terraform's requests into reads never passes for a lock or a save."""

from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest

from tests.support.states.documents import state

OBJECT = 'resource "terraform_data" "a" {}'


@contextmanager
def redirecting(backend, status):
    """Yield an address that redirects every request to the backend."""

    class Redirect(BaseHTTPRequestHandler):
        def redirect(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self.send_response(status)
            self.send_header("Location", backend.server.url + self.path)
            self.send_header("Content-Length", "0")
            self.end_headers()

        do_GET = do_POST = do_LOCK = do_UNLOCK = redirect  # noqa: N815

    with ThreadingHTTPServer(("127.0.0.1", 0), Redirect) as front:
        Thread(target=front.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{front.server_port}{backend.path}"
        finally:
            front.shutdown()


@pytest.mark.parametrize(
    "path", ["/v1/states/{}", "/v1/states/{}/lock", "/v1/state-unlock/{}", "/healthz"]
)
def test_a_get_with_a_checksum_is_refused(backend, path):
    backend.post(state(1)).raise_for_status()
    headers = {"Content-MD5": "1B2M2Y8AsgTpgAmY7PhCfg=="}
    refused = backend.request("GET", path.format(backend.name), headers=headers)
    assert refused.status_code == 409
    assert "redirect" in refused.json()["message"]


@pytest.mark.slow
@pytest.mark.opentofu
def test_terraform_fails_unless_the_redirect_keeps_the_method(terraform, backend):
    terraform.apply(OBJECT)
    replace = ("apply", "-auto-approve", "-replace=terraform_data.a")
    with redirecting(backend, 308) as address:
        terraform.point_at(address)
        terraform(*replace)
    assert backend.versions() == 2

    with redirecting(backend, 301) as address:
        terraform.point_at(address)
        stopped = terraform.attempt(*replace)
        assert stopped.exit_code == 1
        assert "a redirect has turned" in " ".join(stopped.err.split())
        assert not (terraform.folder / "errored.tfstate").exists()

        assert terraform.attempt(*replace, "-lock=false").exit_code == 1
        assert (terraform.folder / "errored.tfstate").exists()
