"""kl refresh -all, as a scheduled job runs it."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from pyengine.client.connections import webhook
from tests.support.clouds.refreshing import SCHEMA, Refreshing, error, thing, widget
from tests.support.network.chat import running_chat
from tests.support.processes.client import Kl
from tests.support.servers.clusters import Cluster, Database
from tests.support.servers.writing import put
from tests.support.states.documents import ENCRYPTED, instance

pytestmark = pytest.mark.variant


@pytest.fixture
def database(newest_cluster: Cluster) -> Iterator[Database]:
    """A database without the states of other tests."""
    with newest_cluster.clone() as database:
        yield database


@pytest.fixture
def chat() -> Iterator[tuple[str, list[str]]]:
    """The URL of a webhook that fails once, and the texts that it got."""
    with running_chat() as started:
        yield started


@pytest.mark.slow
def test_all_states_that_were_not_refreshed_lately(
    kl: Kl,
    database: Database,
    tmp_path: Path,
    chat: tuple[str, list[str]],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    url, texts = chat
    monkeypatch.setenv("KL_DATABASE_URL", database.conninfo())
    monkeypatch.setenv("KL_PROVIDER_PATH", str(tmp_path))
    states = {name: Refreshing(database, tmp_path, name) for name in ("broken", "quiet", "web")}
    states["web"].provider(
        reads_by_id={"w": {"new_state_json": thing("w", size=2)}, "b": error("token t0p refused")}
    )
    for name, at in states.items():
        at.put(widget(name[0]))
    put(database, "encrypted", ENCRYPTED)

    kl("refresh", "-all", "-dry-run")  # counts for nothing
    monkeypatch.setenv("KL_WEBHOOK", url)
    done = kl("refresh", "-all", "-older-than", "24h", "-jobs", "2")
    assert done.exit_code == 1
    rows = {line.split()[0]: line.split()[1:3] for line in done.lines[1:]}
    assert rows == {"broken": ["1", "-"], "quiet": ["1", "-"], "web": ["1", "widget_thing.w"]}
    assert "widget_thing.b: token t0p refused" in done.lines[1]
    assert "could not refresh broken; if a state is no longer in use, remove it" in done.err
    assert [text.splitlines()[:-1] for text in texts] == [
        [
            "Could not refresh broken; the log of this job says why",
            "Changes outside Terraform in 1 state",
            "- web: widget_thing.w size 1 → 2",
            "2 of 4 states covered",
            "Not covered (the last refresh failed): broken",
            "Not covered (encrypted by the client): encrypted",
        ]
    ]

    states["web"].provider()
    again = kl("refresh", "-all", "-older-than", "24h", "-json").json
    quiet = {"drift": [], "error": None, "warnings": [], "open_drift": []}
    assert again == [{"state": "broken", "checked": 1, **quiet}]
    later = kl("refresh", "-all")
    assert later.exit_code == 0
    assert "kl delete" not in later.err
    assert b"widget_thing.w" in later.out
    assert len(texts) == 1

    monkeypatch.setattr(webhook, "PAUSES", (0, 0))
    monkeypatch.setenv("KL_WEBHOOK", "http://127.0.0.1:1/secret")
    states["web"].provider(reads_by_id={"w": {"new_state_json": thing("w", size=2, secret="new")}})
    failed = kl("refresh", "-all")
    assert failed.exit_code == 1
    assert "cannot post the summary" in failed.err
    assert "secret" not in failed.err


@pytest.mark.slow
def test_ignored_changes_and_relative_paths_send_no_webhook(
    kl: Kl,
    database: Database,
    tmp_path: Path,
    chat: tuple[str, list[str]],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    url, texts = chat
    monkeypatch.setenv("KL_DATABASE_URL", database.conninfo())
    monkeypatch.setenv("KL_PROVIDER_PATH", str(tmp_path))
    at = Refreshing(database, tmp_path, "web")
    attributes = [{"name": name, "type": "string", "optional": True} for name in ("id", "filename")]
    at.provider(
        schemas={"widget_thing": SCHEMA, "widget_file": {"block": {"attributes": attributes}}},
        reads_by_id={"w": {"new_state_json": thing("w", size=2)}, "f": {"new_state_json": None}},
    )
    at.put(widget("w"), widget("f", instance({"id": "f", "filename": "f.txt"}), type="widget_file"))
    ignore = ("drift", "ignore", "-state", "web")
    rule = (*ignore, "widget_thing.*", "size")
    assert kl(*rule).exit_code == kl(*ignore, "-remove").exit_code == 2
    assert kl(*rule, "-reason", "autoscaling", "-actor", "ann").exit_code == 0
    [listed] = kl(*ignore, "-list", "-json").json
    assert (listed["source"], listed["reason"], listed["actor"]) == ("user", "autoscaling", "ann")

    done = kl("refresh", "-all", "-webhook", url)
    assert (done.exit_code, texts) == (0, [])
    assert done.err.startswith("kl: web: widget_file.f: skipped: the file has a relative path")
    assert kl("drift", "web").lines == ["no drift"]
    assert [row["drift_kind"] for row in kl("drift", "web", "-all", "-json").json] == ["ignored"]

    assert kl(*rule, "-remove").lines == ["web: removed the rule, 1 change listed again"]
    assert kl(*rule, "-remove").err.startswith("kl: address_not_found: ")
    assert at.drift() == {"widget_thing.w": ["size"]}
    for words in (("-all",), ("web",)):
        assert kl("refresh", *words, "-var", "a=b").exit_code == 2


def test_drift_counts_the_states_that_it_knows_nothing_about(
    kl: Kl, database: Database, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KL_DATABASE_URL", database.conninfo())
    web, new = (Refreshing(database, tmp_path, name) for name in ("web", "new"))
    web.put(widget("w"))
    new.put(widget("w"))
    Refreshing(database, tmp_path, "empty").put()
    put(database, "secret", ENCRYPTED)
    assert kl("drift").lines == ["drift is unknown"]
    assert kl("drift", "secret").lines == ["drift is unknown"]

    web.put(widget("w"), serial=2, source="refresh")
    done = kl("drift")
    assert (done.exit_code, done.lines) == (0, ["no drift; 2 of 4 states covered"])
    oldest, *unknown = done.err.splitlines()
    assert oldest.startswith("kl: 2 of 4 states covered; the oldest results are from a refresh ")
    assert unknown == [
        "kl: drift is unknown for 1 state (never refreshed): new",
        "kl: drift is unknown for 1 state (encrypted by the client): secret",
    ]
