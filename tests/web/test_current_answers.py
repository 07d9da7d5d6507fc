"""A page never shows an old answer as current."""

import uuid
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta

import pytest
from playwright.sync_api import Error, expect

from tests.support.servers.browsing import Visitor
from tests.support.servers.service import running_server
from tests.support.states.documents import instance, lock_info, resource, state

pytestmark = pytest.mark.slow

POLL_MILLISECONDS = 5000


@pytest.fixture(scope="module", autouse=True)  # it cannot start after a browser
def server(newest_cluster):
    with newest_cluster.clone() as database, running_server(database) as running:
        yield running


@pytest.fixture(scope="module", autouse=True)
def empty_database(newest_cluster):
    with newest_cluster.clone() as database:
        yield database


@pytest.fixture
def visitor(server, browser):
    with browser.new_context() as context:  # the tests install a clock in it
        yield Visitor(server, context.new_page())


@pytest.fixture(scope="module")
def lab(server):
    """The prefix of a second environment. It and the default one both have a state "twin"."""
    prefix = server.call("create_environment", workspace="default", name="lab")
    for name, owner in (("twin", "main"), (f"{prefix}/twin", "lab"), (f"{prefix}/solo", "solo")):
        document = state(1, resource("a", instance({"id": f"id-{owner}"})))
        server.backend(name).post(document).raise_for_status()
    return prefix


def run(visitor, sql):
    visitor.page.locator("textarea").fill(sql)
    visitor.page.get_by_role("button", name="Run").click()
    return visitor.page.locator("#result")


@contextmanager
def broken(server, function):
    """Make the server fail with status 500 wherever it calls a function."""
    server.superuser.execute(f"alter function kl.{function} rename to missing")
    try:
        yield
    finally:
        server.superuser.execute(f"alter function kl.missing rename to {function}")


def test_a_running_query_replaces_the_earlier_result(visitor):
    visitor.open("/ui/ask")
    expect(run(visitor, "select 'first' as a")).to_contain_text("first")
    expect(run(visitor, "select pg_sleep(99)")).to_have_text("Running…")
    expect(run(visitor, "select 'third' as a")).to_contain_text("third")
    assert visitor.complaints == []


@pytest.mark.costly
def test_an_edit_marks_the_result_as_outdated(visitor):
    visitor.open("/ui/ask")
    expect(run(visitor, "select 'first' as a")).to_contain_text("first")
    expect(visitor.page.locator("#outdated")).to_be_hidden()
    visitor.page.locator("textarea").fill("select 2")
    expect(visitor.page.locator("#outdated")).to_be_visible()


@pytest.mark.costly
def test_the_sql_survives_a_reload_and_back_without_another_result(visitor):
    page, sql = visitor.page, "select 'mine' as a"
    visitor.open("/ui/ask?question=stale_locks")
    expect(run(visitor, sql)).to_contain_text("mine")
    page.get_by_role("link", name="Versions", exact=True).click()
    page.wait_for_url("**/ui/versions")
    for step in (page.go_back, page.reload):
        step()
        expect(page.locator("textarea")).to_have_value(sql)
        expect(page.locator("#result")).to_be_empty()


@pytest.mark.costly
def test_the_sql_survives_a_reload_during_an_outage(visitor):
    page = visitor.page
    visitor.open("/ui/ask")
    page.locator("textarea").fill("select 'mine'")
    page.route("**/ui/ask", lambda route: route.abort(), times=1)
    with page.expect_event("load"), pytest.raises(Error):
        page.reload()
    page.reload()
    expect(page.locator("textarea")).to_have_value("select 'mine'")


@pytest.mark.costly
def test_a_failure_of_the_server_replaces_the_result(visitor, server):
    visitor.open("/ui/ask")
    expect(run(visitor, "select 'first' as a")).to_contain_text("first")
    with broken(server, "require_query"):
        result = run(visitor, "select 2")
        expect(result.get_by_role("alert")).to_contain_text("The query failed with status 5")
    expect(result).not_to_contain_text("first")


@pytest.mark.costly
def test_an_unreachable_server_replaces_the_result(visitor, server):
    with running_server(server.database) as other:
        visitor.page.goto(f"{other.url}/ui/ask")
        expect(run(visitor, "select 'first' as a")).to_contain_text("first")
    expect(run(visitor, "select 2")).to_have_text(
        "The query failed, because the server is unreachable."
    )


@pytest.mark.costly
@pytest.mark.parametrize(
    ("sql", "cells"),
    [
        ("select array_agg('a.b'::text) as address, 'x' as state_name", ['["a.b"]', "x"]),
        ("select 1 as hub, '{}'::jsonb as depends_on, true as state_name", ["1", "{}", "true"]),
        ("select null as state_name, 'a.b' as address", ["null", "a.b"]),
        ("select 2027 as year, 8080 as port", ["2027", "8080"]),
        ("select 1 as q, '<b>a</b>' as type", ["1", "<b>a</b>"]),
    ],
)
def test_a_cell_shows_its_value_whatever_its_column_is_called(visitor, sql, cells):
    visitor.open("/ui/ask")
    expect(run(visitor, sql).locator("td")).to_have_text(cells)


@pytest.mark.costly
@pytest.mark.usefixtures("lab")
@pytest.mark.parametrize(
    ("columns", "owner"),
    [("state_id, state_name", "lab"), ("state_id, state_name", "main"), ("state_name", "solo")],
)
def test_a_link_in_a_result_stays_in_its_environment(visitor, columns, owner):
    visitor.open("/ui/ask")
    sql = f"select {columns}, address from inventory where resource_id = 'id-{owner}'"
    run(visitor, sql).get_by_role("link", name="terraform_data.a").click()
    expect(visitor.page.locator(".attrs")).to_contain_text(f"id-{owner}")


@pytest.mark.costly
@pytest.mark.usefixtures("lab")
def test_a_name_that_two_environments_share_gets_no_link(visitor):
    visitor.open("/ui/ask")
    result = run(visitor, "select state_name, address from inventory where resource_id = 'id-lab'")
    expect(result.locator("td")).to_have_text(["twin", "terraform_data.a"])
    expect(result.get_by_role("link")).to_have_count(0)


@pytest.mark.costly
@pytest.mark.usefixtures("lab")
def test_the_policies_of_all_environments_count(visitor, server):
    statement = "select state_name, address, 'no' as message from planned_resources where {}"
    add = "select kl.add_policy('rule', %s, false, %s)"
    server.superuser.execute(add, (statement.format("false"), "default/default"))
    server.superuser.execute(add, (statement.format("true"), "default/lab"))
    visitor.open("/ui/policies")
    expect(visitor.page.locator("h1")).to_have_text("2 policy violations in 2 environments")
    visitor.page.get_by_role("link", name="default/default").click()
    expect(visitor.page.locator("h1")).to_have_text("No policy violations in default/default")

    everywhere = "select state_name, address, 'no' as message from resources"
    server.superuser.execute("select kl.add_policy('wide', %s)", (everywhere,))
    server.superuser.execute("select kl.add_policy('broken', %s)", (statement.format("1 / 0 = 1"),))
    visitor.page.reload()
    expect(visitor.page.locator("h1")).to_contain_text("At least")
    expect(visitor.page.locator("main")).to_contain_text("1 violation in other environments")


@pytest.mark.costly
def test_a_server_without_states_shows_its_first_lock_and_its_outage(visitor, empty_database):
    page = visitor.page
    page.clock.install()
    with running_server(empty_database) as new:
        page.goto(f"{new.url}/ui")
        expect(page.locator("h1")).to_have_text("No state yet")
        new.backend("first").lock(lock_info("first", Who="zoe@laptop")).raise_for_status()
        with page.expect_response("**/ui"):
            page.clock.run_for(POLL_MILLISECONDS + 100)
        expect(page.locator("#locks")).to_contain_text("zoe@laptop")
    page.clock.run_for(POLL_MILLISECONDS)
    expect(page.get_by_role("alert")).to_contain_text("the server is unreachable")
    expect(page.locator("#locks")).not_to_contain_text("zoe@laptop")


@pytest.mark.costly
def test_the_locks_return_after_a_failed_poll(visitor, server):
    page = visitor.page
    page.clock.install()
    visitor.open("/ui")
    with broken(server, "describe_caller"):
        page.clock.run_for(POLL_MILLISECONDS + 100)
        expect(page.get_by_role("alert")).to_contain_text("responded with status 5")
    page.clock.run_for(POLL_MILLISECONDS)
    expect(page.locator("#locks")).to_contain_text("No active locks")
    expect(page.get_by_role("alert")).to_have_count(0)


@pytest.mark.costly
def test_a_page_of_a_proxy_is_no_list_of_locks(visitor):
    page = visitor.page
    page.clock.install()
    visitor.open("/ui")
    page.route("**/ui/held", lambda route: route.fulfill(body="<h1>Maintenance</h1>"), times=1)
    page.clock.run_for(POLL_MILLISECONDS + 100)
    expect(page.get_by_role("alert")).to_contain_text("The locks are unknown")
    page.clock.run_for(POLL_MILLISECONDS)
    expect(page.locator("#locks")).to_contain_text("No active locks")
    assert visitor.complaints == []


@pytest.mark.costly
def test_the_map_follows_an_apply(visitor, server):
    page, backend, lock = visitor.page, server.backend(), lock_info("apply")
    backend.post(state(1, resource("a"))).raise_for_status()
    page.clock.install()
    visitor.open(f"/ui/state?name={backend.name}")
    backend.lock(lock).raise_for_status()
    page.clock.run_for(POLL_MILLISECONDS + 100)
    expect(page.locator(".map.wide .locked")).to_have_count(1)

    backend.post(state(2, resource("a"), resource("b")), lock["ID"]).raise_for_status()
    backend.unlock(lock).raise_for_status()
    page.clock.run_for(POLL_MILLISECONDS)
    expect(page.locator(".map .locked")).to_have_count(0)
    expect(page.locator(".facts")).to_contain_text("Version 2")
    assert visitor.complaints == []


@pytest.mark.costly
def test_a_killed_apply_is_listed_as_failed(visitor, server):
    backend = server.backend()
    given = {"lane": "full-trunk-fallback", "slice": "", "actor": "killed-job", "who": "ann@ci-1"}
    server.call("begin_scoped_apply", state=backend.name, apply_id=str(uuid.uuid4()), **given)
    backend.lock(lock_info("left")).raise_for_status()
    backend.post(state(1, resource("a")), "left").raise_for_status()
    row = visitor.page.locator("tr", has_text="killed-job")
    visitor.open("/ui/runs?only=failed")
    expect(row).to_have_count(0)

    server.call("force_unlock", state=backend.name, lock_id="left")
    visitor.page.reload()
    expect(row).to_contain_text("expired")
    visitor.open(f"/ui/state?name={backend.name}")
    expect(visitor.page.get_by_role("heading", name="The last apply failed")).to_be_visible()
    visitor.open("/ui/activity?author=killed-job")
    expect(row).to_contain_text("expired")


@pytest.mark.costly
def test_an_object_is_not_removed_in_the_middle_of_an_apply(visitor, server):
    backend, lock = server.backend(), lock_info("long")

    def sized(serial):
        return state(serial, resource("a", instance({"id": "a", "size": serial})))

    backend.post(sized(1)).raise_for_status()
    backend.lock(lock).raise_for_status()
    for serial in (2, 3):
        backend.post(sized(serial), lock["ID"]).raise_for_status()
    backend.unlock(lock).raise_for_status()
    visitor.open(f"/ui/resource?state={backend.name}&address=terraform_data.a&at=v2")
    expect(visitor.page.locator(".facts")).to_contain_text("attributes before that apply")


@pytest.mark.costly
def test_a_past_inventory_opens_the_attributes_of_its_date(visitor, server):
    backend = server.backend()

    def write(serial, size):
        document = state(serial, resource("old", instance({"id": "old", "size": size})))
        backend.post(document).raise_for_status()

    write(1, "small")
    server.rows(
        """
        update kl_internal.state_versions as version
        set created_at = now() - interval '9 days'
        where version.state_id = kl.state_id(%(name)s)
        returning kl_internal.invalidate_versions(version.state_id, '{[1,)}')
        """,
        name=backend.name,
    )
    write(2, "large")
    visitor.open(f"/ui/inventory?at={(datetime.now(UTC) - timedelta(days=3)).date()}")
    visitor.page.get_by_role("link", name="terraform_data.old").click()
    expect(visitor.page.locator(".attrs")).to_contain_text("small")
    expect(visitor.page.locator("main")).not_to_contain_text("large")
