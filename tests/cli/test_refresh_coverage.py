"""Which states the drift results cover, and when a webhook hears of a failure."""

from dataclasses import dataclass

import pytest

from pyengine.client.connections import webhook
from tests.support.clouds.refreshing import Refreshing, error, thing, widget
from tests.support.network.chat import running_chat
from tests.support.processes.client import Kl
from tests.support.servers.service import Server, running_server

pytestmark = pytest.mark.variant


@dataclass
class Estate:
    """The states app and web, which no other test's states join."""

    kl: Kl
    server: Server
    app: Refreshing

    def end_run(self, status, **arguments):
        run_id = self.server.call("begin_refresh", state="app", **arguments)["run_id"]
        if status:
            self.server.call("finish_refresh", state="app", run_id=run_id, status=status, error="x")

    def coverage(self):
        (row,) = self.server.call("last_refreshes", state="app")
        return row["coverage"]

    def break_app(self):
        self.app.provider(reads_by_id={"a": error("token t0p refused")})

    def page(self, **parameters):
        return self.server.client.get("/ui/drift", params=parameters).raise_for_status().text


@pytest.fixture
def estate(kl, newest_cluster, tmp_path, monkeypatch):
    with newest_cluster.clone() as database, running_server(database) as server:
        monkeypatch.setenv("KL_STATE_URL", server.url)
        monkeypatch.setenv("KL_PROVIDER_PATH", str(tmp_path))
        app, web = (Refreshing(database, tmp_path, name) for name in ("app", "web"))
        app.provider()
        app.put(widget("a"))
        web.put(widget("w"))
        yield Estate(kl, server, app)


@pytest.fixture
def chat():
    with running_chat() as started:
        yield started


@pytest.mark.costly
def test_the_least_recently_refreshed_slice_decides(estate):
    server, app = estate.server, estate.app
    app.put(widget("a"), widget("b"), serial=2)
    server.backend("app").slice("part", "widget_thing.a")
    server.backend("app").slice("empty", "widget_thing.none")

    def refreshed_versions():
        """Return the version of the refresh that counts, according to each reader."""
        query = """
            select
                (select last_refresh_version_no from kl.freshness where state_name = 'app'),
                (kl.state_status('app') #>> '{last_refresh,to_version_no}')::bigint,
                max(to_version_no) filter (where finished_at = (
                    select succeeded_at from kl.refresh_coverage where state_name = 'app'
                )),
                max(to_version_no) filter (where extract(epoch from finished_at)::float8 = (
                    select value from kl.metrics() where name ~ 'refreshed_timestamp'
                ))
            from kl.refresh_runs
        """
        return set(server.rows(query)[0])

    app.refresh(slice="part")
    assert (estate.coverage(), refreshed_versions()) == ("never refreshed", {None})
    assert "only in some of its slices: part" in estate.kl("drift", "app").err
    app.refresh(slice="rest")
    assert (estate.coverage(), refreshed_versions()) == ("covered", {3})
    assert estate.kl("drift", "app", "-detailed-exitcode").exit_code == 0

    estate.end_run("failed", slice="rest")
    app.refresh(slice="part")
    assert (estate.coverage(), refreshed_versions()) == ("failed", {4})
    app.refresh()
    assert (estate.coverage(), refreshed_versions()) == ("covered", {6})

    estate.end_run("failed")
    app.refresh(slice="part")
    assert (estate.coverage(), refreshed_versions()) == ("failed", {6})
    app.refresh(slice="rest")
    assert (estate.coverage(), refreshed_versions()) == ("covered", {7})


def test_the_last_whole_refresh_decides(estate):
    assert estate.coverage() == "never refreshed"
    estate.end_run(None)
    estate.server.rows(  # as if its client was killed a minute ago
        "update kl_internal.refresh_runs set renewed_at = now() - interval '1 minute' returning 1"
    )
    assert estate.coverage() == "failed"

    estate.app.refresh()
    estate.end_run("failed", dry_run=True)
    estate.end_run(None)
    assert estate.coverage() == "covered"

    for status, coverage in (("superseded", "superseded"), ("cancelled", "failed")):
        estate.end_run(status)
        assert estate.coverage() == coverage
    estate.app.refresh(dry_run=True)
    assert estate.coverage() == "failed"
    estate.app.refresh()
    assert estate.coverage() == "covered"


@pytest.mark.costly
def test_the_list_and_the_page_name_a_failed_state(estate):
    kl = estate.kl
    kl("refresh", "-all")
    clean = kl("drift", "-detailed-exitcode")
    assert (clean.exit_code, clean.lines) == (0, ["no drift; 2 of 2 states covered"])
    assert "2 of 2 states covered" in estate.page()

    estate.break_app()
    assert kl("refresh", "app", "-dry-run").exit_code == 1
    assert kl("drift", "-detailed-exitcode").exit_code == 0
    kl("refresh", "app")
    failed = kl("drift")
    assert (failed.exit_code, failed.lines) == (0, ["no drift; 1 of 2 states covered"])
    assert "drift is unknown for 1 state (the last refresh failed): app" in failed.err
    assert kl("drift", "app").lines == ["drift is unknown"]
    assert "1 of 2 states covered" in estate.page()
    assert "name=app" in estate.page().partition("Last refresh failed")[2]
    assert "Drift is unknown" in estate.page(state="app")
    assert "No drift" not in estate.page(state="app")


@pytest.mark.slow
def test_the_detailed_exit_status(estate, monkeypatch):
    def status(*words):
        return estate.kl("drift", "-detailed-exitcode", *words).exit_code

    estate.app.provider(reads_by_id={"a": {"new_state_json": thing("a", size=2)}})
    estate.kl("refresh", "app")
    assert status("app") == 2
    assert status("-json") == 1  # web was never refreshed
    estate.kl("drift", "ignore", "-state=app", "widget_thing.a", "size", "-reason=scaling")
    assert status("app", "-all") == 0
    monkeypatch.delenv("KL_STATE_URL")
    assert status() == 1


@pytest.mark.costly
@pytest.mark.parametrize("mode", ["-all", "app"])
def test_a_failure_is_announced_when_it_begins(estate, chat, monkeypatch, mode):
    url, texts = chat
    monkeypatch.setattr(webhook, "PAUSES", ())

    def job():
        return estate.kl("refresh", mode, f"-webhook={url}")

    estate.break_app()
    estate.kl("refresh", "app")
    assert "webhook: HTTP status 503" in job().err  # the webhook fails once
    assert job().exit_code == 1
    (text,) = texts
    assert text.startswith("Could not refresh app;")
    assert "t0p" not in text
    estate.end_run("superseded")
    assert job().exit_code == 1
    estate.app.provider()
    assert job().exit_code == 0
    assert len(texts) == 1

    estate.break_app()
    job()
    assert texts == [text, text]
    assert estate.server.rows("select count(*) from kl.refresh_runs where status = 'failed'") == [
        (5,)
    ]


@pytest.mark.slow
def test_a_blank_webhook_is_not_set(estate, monkeypatch):
    monkeypatch.setenv("KL_WEBHOOK", "\n")
    estate.app.provider(reads_by_id={"a": {"new_state_json": thing("a", size=2)}})
    assert estate.kl("refresh", "app").exit_code == 0


@pytest.mark.slow
def test_a_single_refresh_posts_its_drift_and_any_error(estate, chat, monkeypatch):
    url, texts = chat
    monkeypatch.setenv("KL_WEBHOOK", url)
    estate.app.provider(reads_by_id={"a": {"new_state_json": thing("a", size=2)}})
    for _ in range(2):
        assert estate.kl("refresh", "app").exit_code == 0
    (text,) = texts
    assert "widget_thing.a" in text
    assert "1 of 2 states covered\nNot covered (never refreshed): web\nDetails: http" in text

    assert estate.kl("refresh", "typo").exit_code == 1
    assert texts[1].startswith("Could not refresh typo;")
    assert estate.kl("refresh", "-recursive").exit_code == 1  # there is no root module
    assert texts[2] == "kl refresh failed; the log of this job says why"
