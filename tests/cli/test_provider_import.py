"""kl provider import."""

import io
import json
from pathlib import Path

import pytest

from tests.support.servers.guarded import Guarded
from tests.support.servers.placing import move_environment
from tests.support.servers.service import running_server
from tests.support.servers.writing import put
from tests.support.states.masked_readers import MASK, SECRET, rows
from tests.support.states.old_states import block, old_state, shown

pytestmark = pytest.mark.slow

ACME = "example.com/acme/acme"
FIELDS = {"name": {"type": "string"}, "pin": {"type": "string", "sensitive": True}}
BLOCK = {
    "attributes": {"users": {"nested_type": {"nesting_mode": "map", "attributes": FIELDS}}},
    "block_types": {"door": {"nesting_mode": "list", "block": {"attributes": FIELDS}}},
}


def schemas(kind="acme_lock"):
    provider = {"resource_schemas": {kind: {"version": 0, "block": BLOCK}}}
    return json.dumps({"format_version": "1.0", "provider_schemas": {ACME: provider}})


def values(pin):
    return {"users": {"ann": {"name": "a", "pin": pin}}, "door": [{"name": "d", "pin": pin}]}


@pytest.fixture
def database(newest_cluster, kl, monkeypatch):  # noqa: ARG001 - kl resets the environment
    with newest_cluster.clone() as clone:
        monkeypatch.setenv("KL_DATABASE_URL", clone.conninfo())
        Path("schemas.json").write_text(schemas())
        yield clone


@pytest.mark.quick
def test_an_import_unmasks_and_is_an_event(kl, database, monkeypatch):
    put(database, "s", old_state(1, block("acme_lock", values(SECRET), source=ACME)))
    from_powershell = io.BytesIO(schemas().encode("utf-16"))
    from_powershell.name = "<stdin>"
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(from_powershell))
    done = kl("provider", "import", "-")
    assert done.lines == [f"{ACME}: imported 1 resource type and 0 data sources"]
    assert shown(database) == values(MASK)
    assert rows(database, "select count(*) from kl.state_versions") == [(1,)]
    events = rows(database, "select detail from kl.events where kind = 'import_provider_schemas'")
    assert events == [({"providers": [ACME], "types": 1, "added": 1},)]


def test_it_needs_the_whole_installation(kl, database, monkeypatch):
    with running_server(database, KL_AUTH="database") as server:
        monkeypatch.delenv("KL_DATABASE_URL")
        monkeypatch.setenv("KL_STATE_URL", server.url)
        monkeypatch.setenv("KL_TOKEN", Guarded(server).token("state:write", state_prefix="team/"))
        assert "not for the whole installation" in kl("provider", "import", "schemas.json").err
        monkeypatch.setenv("KL_TOKEN", Guarded(server).token("state:write"))
        imported = json.loads(kl("provider", "import", "schemas.json", "-json").out)
    assert imported == [{"source": ACME, "resource_types": 1, "data_sources": 0}]


@pytest.mark.costly
def test_other_databases_get_earlier_and_later_imports(kl, database, newest_cluster):
    blocks = [block(kind, values(SECRET), kind, ACME) for kind in ("acme_lock", "acme_safe")]
    put(database, "s", old_state(1, *blocks))
    kl("provider", "import", "schemas.json")
    with newest_cluster.clone() as other:
        assert "states moved: 1" in move_environment(database, "default/default", other)
        Path("schemas.json").write_text(schemas("acme_safe"))
        kl("provider", "import", "schemas.json")
        assert rows(database, "select attributes from kl.resources") == [(values(MASK),)] * 2


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "is not the output of terraform providers schema -json"),
        (schemas()[:-9], "truncated"),
        (json.dumps(old_state(1)), "is not the output of"),
        ('{"format_version": "1.0"}', "has no schemas"),
        (schemas().replace("1.0", "2.0"), "unknown format_version"),
        (schemas().replace("true", '"true"'), "Expected `bool`"),
        (schemas().replace('"string"', '"text"'), "no valid type"),
        (schemas().replace(ACME, "acme"), "HOST/NAMESPACE/TYPE"),
    ],
    ids=["empty", "cut", "state", "no providers", "format", "flag", "type", "source"],
)
def test_other_files_are_refused(kl, text, message):
    Path("file.json").write_text(text)
    done = kl("provider", "import", "file.json")
    assert done.code == "invalid_request"
    assert message in done.err
