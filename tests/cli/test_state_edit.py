"""kl state edit, over SQL and over HTTP. The database's rules are in server/test_edits.py."""

import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.support.network.gateway import running_gateway
from tests.support.servers.engine import PREFIX, begin, delta
from tests.support.servers.guarded import Guarded
from tests.support.servers.placing import move_environment
from tests.support.servers.service import running_server
from tests.support.states.documents import ENCRYPTED, encoded, instance, lock_info, resource, state
from tests.support.states.mirroring import Mirror

pytestmark = pytest.mark.slow

WEB = "acme_thing.web"
GROW = """sed -i.bak 's/"size": 1/"size": 2/' "$1" """
MARKS = [[{"type": "get_attr", "value": "key"}]]


def network(size=1):
    return resource("net", instance({"id": "net", "size": size}), type="acme_thing")


def document(serial=1, network_size=1, **changed):
    attributes = {"id": "web", "key": "old-secret", "size": 1, "tags": {"a": "x", "c": "z"}}
    web = instance(
        attributes | changed, dependencies=["acme_thing.net"], sensitive_attributes=MARKS
    )
    return state(serial, network(network_size), resource("web", web, type="acme_thing"))


def stored(backend):
    return backend.get().json()["resources"][-1]["instances"][0]["attributes"]


def edit(kl, backend, *words, patch=None, address=WEB):
    if patch is not None:
        text = patch if isinstance(patch, bytes) else json.dumps(patch).encode()
        Path("patch.json").write_bytes(text)
        words = (*words, "-patch=patch.json")
    return kl("state", "edit", address, f"-state={backend.name}", *words)


def uploading(backend, new):
    """Return a shell command that stores a document, and fails if anything is locked."""
    Path("new.json").write_bytes(encoded(new))
    return f"curl -sf -o /dev/null --data-binary @new.json {backend.address}"


@pytest.fixture
def app(backend):
    backend.post(document()).raise_for_status()
    return backend


@pytest.fixture
def editor(tmp_path, monkeypatch):
    """Make shell commands the editor. Its files are in the directory `temporary`."""
    (tmp_path / "temporary").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "temporary"))
    monkeypatch.setenv("EDITOR", "sh -e editor.sh")
    return lambda *lines: Path("editor.sh").write_text("\n".join(lines))


@pytest.mark.variant
def test_a_patch_is_shown_stored_and_undone(at, app):
    before, patch = stored(app), {"key": "new-secret", "size": None, "tags": {"b": "y"}}
    diff = [
        "ATTRIBUTE  OLD                  NEW",
        'key        "(sensitive value)"  "(sensitive value)"',
        "size       1                    null",
        'tags.b     -                    "y"',
    ]
    *shown, summary = edit(at, app, "-dry-run", patch=patch).lines
    assert shown == diff
    assert "would be edited. Only the state would change" in summary
    assert app.versions() == 1

    *shown, summary = edit(at, app, patch=patch).lines
    assert shown == diff
    assert f"{WEB} edited, serial 2. Only the state changed" in summary
    assert b'"size":null,"tags":{"a":"x","b":"y","c":"z"}' in app.get().content
    latest = at("history", app.name, "-json").json[0]
    assert (latest["source"], latest["actor"][:3]) == ("edit", "ann")
    assert edit(at, app, patch=patch).lines == [f"{app.name}: nothing differs"]

    assert at("rollback", "-state", app.name, "-to=previous").exit_code == 0
    assert stored(app) == before


def test_the_printed_undo_leaves_a_later_write(at, app):
    done = edit(at, app, patch={"size": 2})
    app.post(document(3, network_size=5, size=2)).raise_for_status()
    assert at(*shlex.split(done.err.split("run: kl ")[1])).exit_code == 0
    assert app.get().json() == document(4, network_size=5)


@pytest.mark.parametrize(
    ("old", "patch", "new"),
    [
        ({"a": "x", "b": "y"}, {"b": None, "absent": None}, {"a": "x"}),
        (None, {"a": "x", "b": None}, {"a": "x"}),
        ({"a": "x", "b": None}, {"a": "y", "b": None}, {"a": "y", "b": None}),
        ({"a": "x", "b": 1}, {"b": None}, {"a": "x", "b": None}),
        ({"value": "x", "type": "string"}, {"value": None}, {"value": None, "type": "string"}),
    ],
)
def test_null_removes_only_the_key_of_a_map(here, backend, old, patch, new):
    backend.post(document(tags=old))
    assert edit(here, backend, patch={"tags": patch}).exit_code == 0
    assert stored(backend)["tags"] == new


@pytest.mark.parametrize(
    ("change", "patch"),
    [
        ('/"a":/d', {"tags": {"a": None}}),
        ('s/"x"/null/', None),  # a patch would remove the key
        ("s/80/81/", None),  # a patch would drop the colleague's port
    ],
)
def test_a_kept_patch_has_only_the_edit(here, backend, editor, change, patch):
    backend.post(document(ports=[80]))
    editor(uploading(backend, document(2, ports=[80, 443])), f"sed -i.bak '{change}' \"$1\"")
    done = edit(here, backend)
    if patch:
        assert json.loads(Path(re.search(r"kept in (\S+)", done.err)[1]).read_text()) == patch
    else:
        assert "copy your changes" in done.err


@pytest.mark.parametrize("patch", [None, {"size": 2}], ids=["editor", "patch"])
def test_every_other_byte_stays(at, backend, editor, patch):
    odd = (
        r'{"z":1.10,"big":123456789012345678901234567890,"e":1E+2,"size":1,"zero":-0,'
        r'"a\u003cb":["\u0026\/é\u00e9","\u0000","\ud800"],"empty":{}}'
    )
    rest = {
        "status": "tainted", "private": "e30=", "identity": {"id": "i"}, "future": [1],
        "identity_schema_version": 1, "sensitive_attributes": MARKS, "depends_on": ["x.y[0]"],
        "dependencies": ["x.z", "x.y"], "create_before_destroy": True,
    }  # fmt: skip
    instances = [
        instance({"odd": 0}, index_key="a.b", **rest),
        instance({"size": 7}, index_key="a.b", deposed="12345678"),
        instance({"size": 8}, index_key="other"),
    ]
    web = resource("web", *instances, type="acme_thing", module="module.m[0]", future=True)
    backend.post(json.dumps(state(1, web)).replace('{"odd": 0}', odd).encode()).raise_for_status()
    before = backend.get().text
    editor(GROW)
    done = edit(at, backend, patch=patch, address=f'module.m[0].{WEB}["a.b"]')
    assert done.exit_code == 0, done.err
    assert backend.get().text == re.sub('"(size|serial)":1', r'"\1":2', before)
    assert backend.server.call("verify_state", state=backend.name) == []


def test_the_editor_has_a_private_file_and_no_lock(at, app, editor):
    change_dependency = uploading(app, document(2, network_size=5))
    editor('ls -ld "${1%/*}" "$1" | cut -c1-10 >modes', change_dependency, GROW)
    assert edit(at, app, "-json").json["committed_serial"] == 3
    assert app.get().json() == document(3, network_size=5, size=2)
    assert Path("modes").read_text().split() == ["drwx------", "-rw-------"]
    assert list(Path("temporary").iterdir()) == []


@pytest.mark.variant
def test_an_edit_of_a_changed_object_is_kept_as_a_patch(at, app, editor):
    editor(uploading(app, document(2, id="theirs")), GROW)
    done = edit(at, app)
    assert done.exit_code == 1
    assert "has changed since it was read; nothing was written" in done.err
    assert app.get().json() == document(2, id="theirs")
    kept = re.search(r"kept in (\S+)", done.err)[1]
    assert edit(at, app, "-patch", kept).exit_code == 0
    assert app.get().json() == document(3, id="theirs", size=2)


@pytest.mark.parametrize(
    ("script", "problem", "kept"),
    [
        ('echo oops >>"$1"', "not valid JSON", "oops"),
        ('sed -i.bak /size/d "$1"', '"size" is missing', '"id": "web"'),
        (f"{GROW}; exit 3", "exited with status 3", '"size": 2'),
    ],
)
def test_a_failed_edit_is_kept(here, app, editor, script, problem, kept):
    editor(script)
    done = edit(here, app)
    assert problem in done.err
    assert kept in Path(re.search(r"kept in (\S+)", done.err)[1]).read_text()
    assert (done.exit_code, app.versions()) == (1, 1)


@pytest.mark.parametrize("name", ["HUP", "TERM"])
def test_a_signal_leaves_no_file(app, tmp_path, name):
    temporary = tmp_path / "temporary"
    temporary.mkdir()
    done = subprocess.run(
        [Path(sys.executable).with_name("kl"), "state", "edit", WEB, f"-state-url={app.address}"],
        env=os.environ | {"TMPDIR": str(temporary), "EDITOR": f"kill -{name} $PPID; :"},
        check=False,
    )
    assert done.returncode == 130
    assert list(temporary.iterdir()) == []


def test_an_editor_that_returns_at_once_gets_a_hint(here, app, editor):
    editor("true")
    done = edit(here, app)
    assert "add --wait to EDITOR" in done.err
    assert (done.exit_code, app.versions()) == (0, 1)


def test_only_a_lock_on_the_instance_blocks_an_edit(at, app):
    colleague = begin(app, "acme_thing.net", actor="bob")
    assert edit(at, app, patch={"size": 2}).exit_code == 0
    colleague.commit(delta(network(5)))
    assert app.get().json() == document(3, network_size=5, size=2)

    colleague.acquire(f"read {WEB}")
    assert edit(at, app, patch={"size": 3}).code == "reservation_conflict"
    assert "  bob" in edit(at, app, "-dry-run", patch={"size": 3}).lines
    colleague.end()
    app.lock(lock_info("terraform")).raise_for_status()
    assert "holds the whole state" in edit(at, app, patch={"size": 3}).err
    assert app.rows("select actor from kl.apply_runs where state_name = %(name)s") == [("bob",)]


@pytest.mark.variant
def test_it_follows_the_protocol(kl, app):
    with running_gateway(app.server.url) as gateway:
        assert edit(kl, app, "-state-url", gateway.url, patch={"size": 2}).exit_code == 0
    paths = [re.sub(f"{PREFIX}/|[0-9a-f-]{{36}}/", "", path) for path, _ in gateway.requests]
    assert paths == [
        "scope/expand", "state/slice", "/v1/call/preview_edit", "reservations/acquire",
        "apply-runs/begin", "terraform-lock/acquire", "state/commit", "apply-runs/finish",
    ]  # fmt: skip


def test_a_failed_commit_leaves_no_lock_and_no_apply(kl, app):
    with running_gateway(app.server.url) as gateway:
        gateway.refused = f"{PREFIX}/state/commit"
        assert edit(kl, app, "-state-url", gateway.url, patch={"size": 2}).exit_code == 1
    assert app.rows("select who from kl.holders where state_name = %(name)s") == []
    assert app.rows("select status from kl.apply_runs where state_name = %(name)s") == []


@pytest.mark.parametrize(
    ("patch", "problem"),
    [
        (b"", "not valid JSON"),
        (b'{"size": 2,}', "line 1"),
        (b'{"size": NaN}', "NaN is not a JSON value"),
        (b'{"size": 2, "size": 3}', '"size" appears twice'),
        (b'[{"op": "remove", "path": "/size"}]', "must hold a JSON object"),
        (b'{"sise": null}', '"sise" is an unknown attribute. To change it anyway, use kl'),
        (b'{"size": true}', '"size" must be a JSON number, not a JSON boolean'),
        pytest.param(b"[" * 100_000, "nested too deeply", id="deep"),
    ],
)
def test_a_bad_patch_is_refused(here, app, patch, problem):
    done = edit(here, app, patch=patch)
    assert done.code == "invalid_request"
    assert problem in done.err
    assert app.versions() == 1


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_patch_from_windows(here, app, encoding):
    assert edit(here, app, patch='{\r\n"id": "<é>"\r\n}\r\n'.encode(encoding)).exit_code == 0
    assert r'"id":"\u003cé\u003e"' in app.get().text


def test_the_address_must_be_one_instance(here, backend):
    keyed = resource("web", instance(index_key=0), type="acme_thing")
    backend.post(state(1, keyed, resource("old", instance(deposed="12345678"))))
    assert f"name one of {WEB}[0]" in edit(here, backend, patch={}).err
    assert edit(here, backend, patch={}, address="acme_thing.typo").code == "address_not_found"
    assert "only deposed" in edit(here, backend, patch={}, address="terraform_data.old").err


def test_an_encrypted_state_is_refused(here, backend):
    backend.post(ENCRYPTED)
    assert edit(here, backend, patch={}).code == "unsupported_capability"


def test_a_mirror_is_refused_before_the_editor_opens(kl, service, editor):
    mirror = Mirror(kl, service, "edited-mirror")
    mirror.save("app.tfstate", document())
    mirror.command("mirror", "source", f"-prefix={mirror.prefix}")
    editor("touch opened", GROW)
    done = edit(kl, mirror.backend("app"), "-state-url", service.url)
    assert "this state is a mirror" in done.err
    assert not Path("opened").exists()


@pytest.mark.costly
def test_tokens_and_an_environment_in_its_own_database(kl, newest_cluster, editor, monkeypatch):
    with (
        newest_cluster.clone() as main,
        newest_cluster.empty_database() as away,
        running_server(main, KL_AUTH="database") as server,
    ):
        guarded, app = Guarded(server), server.backend()
        writer = guarded.token("state:read", "state:write")
        server.client.headers["Authorization"] = f"Bearer {writer}"
        app.post(document()).raise_for_status()
        move_environment(main, "default/default", away)
        assert server.rows("select from kl_internal.objects") == []

        editor("touch opened", GROW)
        url = f"-state-url={server.url}"
        monkeypatch.setenv("KL_TOKEN", guarded.token("state:read"))
        assert "kl: forbidden" in edit(kl, app, url).err
        assert not Path("opened").exists()
        assert edit(kl, app, url, "-dry-run").exit_code == 0
        monkeypatch.setenv("KL_TOKEN", writer)
        assert "edited, serial 2" in edit(kl, app, url).lines[-1]
        monkeypatch.setenv("KL_DATABASE_URL", main.conninfo())
        assert "edited, serial 3" in edit(kl, app, patch={"size": 3}).lines[-1]
        assert stored(app)["size"] == 3
