"""kl output does not pass one slice's output off as that of the whole state."""

import pytest

from tests.support.servers.service import running_server
from tests.support.states.documents import output, resource, state

pytestmark = pytest.mark.variant


@pytest.fixture(scope="module")
def server(cluster):
    with cluster.clone() as database, running_server(database) as server:
        yield server


def save(part, **outputs):
    document = part.get().json()
    part.post(document | {"serial": document["serial"] + 1, "outputs": outputs}).raise_for_status()


def test_a_clashing_output_needs_a_slice(server, kl, monkeypatch):
    monkeypatch.setenv("KL_STATE_URL", server.url)
    whole = server.backend("shop")
    outputs = {"vpc": output("of rest"), "zone": output("a")}
    whole.post(state(1, resource("vpc", module="module.net"), outputs=outputs)).raise_for_status()
    net = whole.slice("net", "module.net")
    save(net, vpc=output("of net"))

    def run(*arguments):
        return kl("output", "-state=shop", *arguments)

    refused = run("-raw", "vpc")
    assert (refused.exit_code, refused.out) == (1, b"")
    assert "vpc of slice net" in refused.err
    assert server.client.get("/v1/outputs/shop?output=vpc").status_code == 400
    assert run("-raw", "vpc", "-slice=net").out == b"of net"
    assert run("-raw", "vpc", "-slice=rest").out == b"of rest"
    assert run("-raw", "zone").exit_code == 0
    listing = run()
    assert (listing.exit_code, listing.lines) == (1, ['vpc = "of rest"', 'zone = "a"'])

    save(whole.slice("rest"), zone=output("a"))
    listing = run()
    assert (listing.exit_code, listing.lines) == (0, ['vpc = "of net"', 'zone = "a"'])
