"""The catalog uncovers no secret of aws 4 or azurerm 3, in a new or an upgraded database."""

import asyncio
import json
import os
from itertools import count
from pathlib import Path

import httpx
import pytest

from pyengine import install
from tests.support.modules.terraform import Terraform, programs
from tests.support.project.releases import Checkout
from tests.support.servers.service import running_server
from tests.support.states.documents import output, remote_state
from tests.support.states.old_states import block, old_state

pytestmark = [pytest.mark.slow, pytest.mark.costly]

BEFORE_THE_CATALOG = "68f1387"
CLUSTER = "azurerm_kubernetes_cluster.a"
PAGES = (
    "/ui/changes?name=old",
    "/ui/find?state=old",
    f"/ui/resource?state=old&address={CLUSTER}",
    "/ui/resource?state=older&address=random_pet.a",
)


def value_of(kind, text):
    match kind:
        case "string" | "dynamic":
            return text
        case ["list" | "set", element]:
            return [value_of(element, text)]
        case ["map", element]:
            return {"key": value_of(element, text)}
        case ["object", fields]:
            return {name: value_of(field, text) for name, field in fields.items()}
    return None


def planted(schema, numbers):
    """Return a value with another secret in each sensitive attribute, so that none is a copy."""
    values = {}
    for name, attribute in schema.get("attributes", {}).items():
        word = "planted" if attribute.get("sensitive") else "public"
        values[name] = value_of(attribute["type"], f"{word}-{next(numbers)}.")
    for name, nested in schema.get("block_types", {}).items():
        inner = planted(nested["block"], numbers)
        values[name] = inner if nested["nesting_mode"] == "single" else [inner]
    return values


@pytest.fixture(scope="module")
def documents(tmp_path_factory):
    """Two versions with every type that has a secret, and states with unmarked copies."""
    mirror = Path(os.environ.get("KL_TEST_PROVIDER_MIRROR", ""), "../../old-clouds/plugins")
    if not mirror.is_dir():
        pytest.skip(".ci/get-tools has not installed aws 4 and azurerm 3")
    terraform = Terraform(tmp_path_factory.mktemp("schemas"), programs()["terraform"])
    terraform.find_providers_in(mirror.resolve())
    terraform.write('provider "aws" {}\nprovider "azurerm" {}\n')
    terraform("init")
    providers = json.loads(terraform("providers", "schema", "-json"))["provider_schemas"]
    types = [
        (kind, mode, schema["block"])
        for provider in providers.values()
        for mode, key in (("managed", "resource_schemas"), ("data", "data_source_schemas"))
        for kind, schema in provider[key].items()
        if '"sensitive": true' in json.dumps(schema)
    ]
    numbers = count()
    made = [("older", old_state(1, block("random_pet", {"id": "planted-0."}), version="0.14.11"))]
    login = {"url": "pg://planted-upstream@db"}
    unknown = block("acme_db", {"pin": "planted-upstream"})
    reader = remote_state("acme"), block("random_pet", {"keepers": login})
    made.append(("acme", old_state(1, unknown, outputs={"login": output(login, sensitive=True)})))
    made.append(("acme-reader", old_state(1, *reader)))
    for serial in (1, 2):
        blocks = [block(kind, planted(schema, numbers), mode=mode) for kind, mode, schema in types]
        assert json.dumps(blocks).count("planted-") > 1000
        made.append(("old", old_state(serial, *blocks)))
    return made


def store(url, documents):
    for name, document in documents:
        httpx.post(f"{url}/v1/states/{name}", json=document, timeout=60).raise_for_status()


def assert_only_secrets_are_hidden(server):
    while server.rows("select kl.fill_cache()") != [(0,)]:
        pass
    views = server.rows("select viewname from pg_views where schemaname = 'kl'")
    readers = ["diff_versions('old')", f"resource_timeline('old', '{CLUSTER}')"]
    with server.database.connect("kl_query") as analyst:
        analyst.execute("set statement_timeout = 0")
        for name in [view for (view,) in views] + readers:
            leaks = f"select count(*) from kl.{name} as shown where shown::text ~ 'planted-'"
            assert analyst.execute(leaks).fetchone() == (0,), name
    pages = "".join(server.client.get(page).raise_for_status().text for page in PAGES)
    assert "public-" in pages
    assert "planted-" not in pages
    hidden = "select state_name from kl.incomplete_states where state_name in ('old', 'older')"
    assert server.rows(hidden) == [("older",)]


def test_a_new_database(newest_cluster, documents):
    with newest_cluster.clone() as database, running_server(database) as server:
        store(server.url, documents)
        assert_only_secrets_are_hidden(server)


@pytest.mark.real_executables  # for the whole catalog
def test_an_upgraded_database(newest_cluster, old_database, documents, tmp_path):
    with newest_cluster.clone(old_database(newest_cluster, BEFORE_THE_CATALOG)) as database:
        with Checkout(BEFORE_THE_CATALOG, tmp_path).serving(database) as url:
            store(url, documents)
        asyncio.run(install.migrate(database.conninfo("postgres")))
        with running_server(database) as server:
            assert_only_secrets_are_hidden(server)
