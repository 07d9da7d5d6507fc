"""The masks that release 0.4.1 derived from other states stay, whatever is found beside them."""

import asyncio
import json

import httpx
import pytest

from pyengine import install
from tests.support.project.releases import Checkout
from tests.support.states.documents import instance, output, remote_state, resource, state
from tests.support.states.readers import marks

pytestmark = pytest.mark.slow

RELEASE = "64da49f"
BLOCK = "data.terraform_remote_state.upstream"
SHOWN = (
    "select name from kl.resource_history"
    " where state_name = 'reader' and attributes::text ~ 'treetop' order by 1"
)
ORIGINS = (
    "select config_address, upstream, output from kl.sensitive_marks"
    " where state_name = 'reader' order by 1, 2"
)


def fill(client):
    def post(name, document):
        client.post(f"/v1/states/{name}", json=document).raise_for_status()

    def upstream(serial, password):
        encoded = json.dumps({"password": "treetop-encoded"})
        values = {"password": password, "login": encoded, "user": "postgres"}
        return state(serial, outputs={n: output(v, sensitive=True) for n, v in values.items()})

    copies = [resource(name, instance({"x": f"treetop-{name}"})) for name in ("current", "encoded")]
    copies.append(resource("pruned", instance({"x": "postgres://db/treetop-pruned"})))
    own = resource("own", instance({"x": "treetop-own"}, sensitive_attributes=marks("x")))
    post("reader", state(1, remote_state("upstream"), own, *copies))
    post("upstream", upstream(1, "treetop-pruned"))
    post("upstream", upstream(2, "treetop-current"))
    prune = {"state": "upstream", "keep": "0 seconds", "apply": True}
    client.post("/v1/call/prune_state", json=prune).raise_for_status()


def test_derived_masks_stay(newest_cluster, old_database, tmp_path):
    release = Checkout(RELEASE, tmp_path)
    with newest_cluster.clone(old_database(newest_cluster, RELEASE)) as database:
        with release.serving(database) as url, httpx.Client(base_url=url, timeout=60) as client:
            fill(client)
        with database.connect("postgres") as conn:
            assert conn.execute(SHOWN).fetchall() == [("encoded",)]
        asyncio.run(install.migrate(database.conninfo("postgres")))
        with database.connect("postgres") as conn:
            reads = [{"block": BLOCK, "outputs": ["host"], "instances": {BLOCK: "upstream"}}]
            conn.execute("select kl.record_state_reads('reader', %s, true)", [json.dumps(reads)])
            assert conn.execute(SHOWN).fetchall() == []
            assert conn.execute(ORIGINS).fetchall() == [
                ("terraform_data.current", "", ""),
                ("terraform_data.current", "upstream", "password"),
                ("terraform_data.encoded", "upstream", "login"),
                ("terraform_data.own", None, None),
                ("terraform_data.pruned", "", ""),
                ("terraform_data.pruned", "upstream", "user"),
            ]
            conn.execute("select kl.remove_marks('reader', 'upstream', 'user')")
            assert conn.execute(SHOWN).fetchall() == []
            conn.execute("select kl.remove_marks('reader', '', '')")
            assert conn.execute(SHOWN).fetchall() == [("pruned",)]
