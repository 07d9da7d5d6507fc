"""How a refresh ends if something goes wrong. Its row in the database always says so."""

import asyncio
import json
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from pyengine.errors import KilolockError
from pyengine.refresh.result import Result
from tests.support.clouds.refreshing import SCHEMA, Refreshing, changes, error, thing, widget
from tests.support.processes.waiting import wait_for
from tests.support.servers.writing import put
from tests.support.states.documents import ENCRYPTED, lock_info

pytestmark = pytest.mark.slow

OTHER = 'provider["registry.terraform.io/acme/other"]'


def _lock(at: Refreshing) -> None:
    with at.database.connect() as conn:
        conn.execute("select kl.lock_state(%s, %s)", (at.name, json.dumps(lock_info("one"))))


def _unlock(at: Refreshing) -> None:
    with at.database.connect() as conn:
        conn.execute("select kl.force_unlock(%s)", (at.name,))


def _refresh_and_act(at: Refreshing, act: Callable[[], object], **options: Any) -> Result:  # noqa: ANN401
    """Refresh, and do something in another thread after the last object is read."""

    def progress(done: int, total: int) -> None:
        if done == total > 0:
            with ThreadPoolExecutor() as threads:
                threads.submit(act).result()

    return asyncio.run(at.refreshing(progress=progress, **options))


def test_a_crash_fails_the_rest_of_that_provider(at: Refreshing) -> None:
    """One of two providers panics while it reads the third of its five objects."""
    at.provider(crash_on_read=3, panic="panic: nil map\n\ngoroutine 1 [running]:")
    at.provider("acme/other", schemas={"other_thing": SCHEMA})
    at.put(*(widget(f"w{n}") for n in range(1, 6)), widget("o", type="other_thing", provider=OTHER))
    before = at.document()
    result = at.refresh(parallelism=1)
    assert [f.address for f in result.failures] == [f"widget_thing.w{n}" for n in (3, 4, 5)]
    assert "exited during ReadResource (exit code 3)" in result.failures[0].message
    assert {f.message for f in result.failures[1:]} == {"not read, since the provider crashed"}
    [output] = result.outputs.values()
    assert "goroutine 1 [running]" in output
    assert result.resources_checked == 6
    assert at.document() == before
    assert at.last_run()["status"] == "failed"


def test_a_crash_before_the_first_object(at: Refreshing) -> None:
    at.provider(crash_on=["Configure"], panic="panic: no region")
    at.put(widget("a"), widget("b"))
    result = at.refresh()
    assert [failure.code for failure in result.failures] == ["provider_crashed"] * 2
    assert len(result.outputs) == 1


def test_timeout(at: Refreshing) -> None:
    at.provider(hang_on=["ReadResource"])
    at.put(widget("a"), widget("b"))
    result = at.refresh(timeout=2)
    assert (result.status, result.to_version_no) == ("cancelled", None)
    assert at.last_run()["status"] == "cancelled"
    assert "-timeout" in at.last_run()["error_summary"]
    assert at.versions() == [(1, "import")]


def test_a_timeout_stops_the_provider(at, monkeypatch):
    """The deadline is moved to the first read, so a slow start cannot use it up."""
    an_hour, timeout, deadlines = 3600, asyncio.timeout, {}

    def remember(delay):
        deadlines[delay] = timeout(delay)
        return deadlines[delay]

    async def expire():
        running = asyncio.create_task(at.refreshing(timeout=an_hour))
        await asyncio.to_thread(wait_for, lambda: at.calls("ReadResource"))
        deadlines[an_hour].reschedule(asyncio.get_running_loop().time())
        return await running

    monkeypatch.setattr(asyncio, "timeout", remember)
    at.provider(hang_on=["ReadResource"])
    at.put(widget("a"))
    assert asyncio.run(expire()).status == "cancelled"
    assert "-timeout" in at.last_run()["error_summary"]
    assert len(at.calls("Stop")) == 1


@pytest.mark.parametrize(
    ("call", "pending"), [("ReadResource", "for widget_thing.a."), ("Configure", "for provider[")]
)
def test_a_stalled_refresh_names_what_it_waits_for(at, monkeypatch, call, pending):
    monkeypatch.setattr("pyengine.refresh.run._STALL_SECONDS", 0.05)
    at.provider(hang_on=[call])
    at.put(widget("a"), widget("b"))
    messages = []

    async def watch() -> None:
        running = asyncio.create_task(at.refreshing(on_stall=messages.append, parallelism=1))
        await asyncio.to_thread(wait_for, lambda: at.calls(call))
        messages.clear()
        await asyncio.to_thread(wait_for, lambda: len(messages) > 1)
        running.cancel()
        with pytest.raises(asyncio.CancelledError):
            await running

    asyncio.run(watch())
    assert all(pending in each and "Ctrl-C or -timeout" in each for each in messages[:2])


def test_fail_fast(at: Refreshing) -> None:
    at.provider(reads=[error("no \0 access", detail="403", attribute=["size"])])
    at.put(*(widget(f"w{n:02}") for n in range(20)))
    result = at.refresh(fail_fast=True, parallelism=1)
    [failure] = result.failures
    assert (failure.address, failure.message) == ("widget_thing.w00", "no \0 access at size: 403")
    assert at.last_run()["status"] == "failed"
    assert at.last_run()["error_summary"].endswith("the first: widget_thing.w00: provider_failed")
    calls = at.calls("ReadResource", "Stop")
    assert [call["call"] for call in calls] == ["ReadResource", "Stop"]


def test_a_cancelled_refresh_stops_all_providers(at: Refreshing) -> None:
    at.provider(hang_on=["ReadResource"])
    at.provider("acme/other", schemas={"other_thing": SCHEMA}, hang_on=["ReadResource"])
    at.put(widget("a"), widget("o", type="other_thing", provider=OTHER))

    async def cancel() -> None:
        running = asyncio.create_task(at.refreshing())
        reads: list[Any] = []
        await asyncio.to_thread(
            wait_for, lambda: len(reads) == 2 or reads.extend(at.calls("ReadResource"))
        )
        running.cancel()
        with pytest.raises(asyncio.CancelledError):
            await running

    asyncio.run(cancel())
    assert at.last_run()["status"] == "cancelled"
    assert len(at.calls("Stop")) == 2
    assert at.versions() == [(1, "import")]


def test_a_lock_is_waited_for(at: Refreshing) -> None:
    at.provider(reads_by_id={"a": {"new_state_json": None}})
    at.put(widget("a"), widget("b"))
    _lock(at)
    with pytest.raises(KilolockError) as locked:
        at.refresh()
    assert locked.value.code == "terraform_locked"
    assert at.last_run()["error_summary"] == locked.value.message

    async def unlock() -> Result:
        running = asyncio.create_task(at.refreshing(lock_timeout=60))
        reads: list[Any] = []
        await asyncio.to_thread(
            wait_for, lambda: len(reads) == 2 or reads.extend(at.calls("ReadResource"))
        )
        _unlock(at)
        return await running

    at.calls()
    assert changes(asyncio.run(unlock())) == {"widget_thing.a": "deleted"}


def test_without_changes_no_lock_matters(at: Refreshing) -> None:
    at.provider()
    at.put(widget("a"))
    _lock(at)
    assert at.refresh().to_version_no == 2


def test_what_somebody_writes_meanwhile_stays(at: Refreshing) -> None:
    at.provider(reads_by_id={name: {"new_state_json": thing(name, size=3)} for name in "abc"})
    at.put(widget("a"), widget("b"), widget("c"))
    written = widget("b")
    written["instances"][0]["attributes"]["size"] = 7
    result = _refresh_and_act(at, lambda: at.put(widget("a"), written, serial=2))
    assert result.resources_superseded == 2
    assert changes(result) == {"widget_thing.a": "changed"}
    assert {n: i["attributes"]["size"] for n, i in at.instances().items()} == {"a": 3, "b": 7}


@pytest.mark.parametrize("dry_run", [False, True])
def test_a_state_that_is_encrypted_meanwhile(at: Refreshing, dry_run: bool) -> None:
    at.provider(reads_by_id={"a": {"new_state_json": thing("a", size=3)}})
    at.put(widget("a"))
    with pytest.raises(KilolockError) as encrypted:
        _refresh_and_act(at, lambda: put(at.database, at.name, ENCRYPTED), dry_run=dry_run)
    assert encrypted.value.code == "unsupported_capability"
    assert at.last_run()["status"] == "failed"
