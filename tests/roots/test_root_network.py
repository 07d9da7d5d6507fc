"""No process of -recursive is the fork of one that has used the network, as macOS requires."""

import signal
import socket

import psutil
import pytest

from tests.support.network.certificates import self_signed
from tests.support.processes.leftovers import is_alive
from tests.support.processes.startup import NetworkTrace
from tests.support.processes.waiting import wait_for
from tests.support.servers.service import running_server

pytestmark = pytest.mark.slow


@pytest.mark.costly
def test_calls_before_and_between_roots_leave_the_main_process_untouched(repository, tmp_path):
    repository.root("a", 'output "v" { value = 1 }')
    repository.root("b", 'READ(a)\noutput "v" { value = O.a.v }')
    trace = NetworkTrace(tmp_path / "trace")
    assert repository.apply(**trace.variables).results == {"a": "applied", "b": "applied"}
    assert set(trace.processes()) == {"fresh"}
    assert len(trace.processes()) >= 4  # each root, and a delegate before it


@pytest.mark.costly
def test_certificates_are_checked(repository, service, tmp_path):
    with running_server(service.database, **self_signed(tmp_path)) as server:
        repository.url = server.url
        repository.root("a", 'R "a" {}')
        refused = repository.plan(code=1)
        assert "cannot reach https://" in refused.out + refused.err

        invalid = repository.plan(code=1, SSL_CERT_FILE=str(tmp_path / "missing"))
        assert "cannot use SSL_CERT_FILE" in invalid.out + invalid.err

        authority = (tmp_path / "cert.pem").read_text()
        trusted = repository.plan(TF_HTTP_CLIENT_CA_CERTIFICATE_PEM=authority)
        assert trusted.results == {"a": "changes"}


@pytest.mark.parametrize(
    ("target", "number", "status"),
    [
        ("kl", signal.SIGTERM, 143),
        ("delegate", signal.SIGTERM, 143),
        ("delegate", signal.SIGKILL, 1),
    ],
)
def test_a_signal_ends_the_wait_for_a_silent_server(repository, target, number, status):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(60)
        repository.url = f"http://127.0.0.1:{silent.getsockname()[1]}"
        repository.root("a")
        with repository.client().running("plan", "-recursive") as running, silent.accept()[0]:
            kl = psutil.Process(running.process.pid)
            (delegate,) = kl.children()
            {"kl": kl, "delegate": delegate}[target].send_signal(number)
            done = running.finish()
            wait_for(lambda: not is_alive(delegate))
    assert done.exit_code == status, done.out
    assert "Traceback" not in done.out
