"""The pages show what an enforced policy has refused, and who has overridden or bypassed it."""

import uuid

import pytest
from playwright.sync_api import expect

from tests.support.servers.browsing import Visitor
from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.states.activity import apply, save
from tests.support.states.documents import lock_info, resource, state
from tests.support.states.policies import stored

pytestmark = pytest.mark.costly

NOTHING = "select state_name, address, 'no' as message from planned_resources where false"
MARK = "bypassed policies"


@pytest.fixture(scope="module", autouse=True)  # it cannot start after a browser
def server(newest_cluster):
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        server.client.headers["Authorization"] = f"Bearer {Guarded(server).token('admin')}"
        yield server


@pytest.fixture
def visitor(server, browser):
    token = Guarded(server).token("state:view")
    with browser.new_context() as context:
        context.add_cookies(
            [{"name": "kilolock_token", "value": token, "domain": "127.0.0.1", "path": "/ui"}]
        )
        yield Visitor(server, context.new_page())


def test_a_bypass_has_one_author_and_its_mark_on_every_page(server, visitor):
    backend, guarded, page = server.backend("shop"), Guarded(server), visitor.page
    apply(backend, "ann", "checked")
    token = guarded.token("state:read", "state:write", name="deployer")
    with stored(server, "names", NOTHING, enforced=True):
        document = state(2, resource("checked"), resource("unchecked"))
        guarded.request(token, "POST", backend.path, json=document).raise_for_status()

    for path, selector in (
        ("?prefix=shop", "tbody tr"),
        ("/activity?prefix=shop", "tbody tr"),
        ("/find?q=terraform_data", "tbody tr"),
        ("/find?state=shop", "tbody tr"),
        ("/state?name=shop", "tbody tr"),
        ("/history?name=shop", "tbody tr"),
        ("/changes?name=shop", ".facts"),
        ("/resource?state=shop&address=terraform_data.unchecked", ".attrs tr:has-text('id')"),
        ("/resource?state=shop&address=terraform_data.unchecked", ".hist li"),
    ):
        visitor.open(f"/ui{path}")
        marked = page.locator(selector, has=page.get_by_text(MARK))
        expect(marked, path).to_have_count(1)
        expect(marked.get_by_text(MARK), path).to_be_visible()
        expect(marked, path).to_contain_text("deployer")
        expect(page.locator("main"), path).not_to_contain_text("token:")

    apply(backend, "bob", "checked unchecked later")
    visitor.open("/ui?prefix=shop")
    expect(page.locator("tbody tr")).to_contain_text("bob")
    expect(page.get_by_text(MARK)).to_have_count(0)


def test_the_events_of_a_run_have_the_author_of_its_version(server, visitor):
    backend, rows = server.backend("guarded"), visitor.page.locator("tbody tr")
    who = "root@vm"

    def call(function, **arguments):
        """Call as kl does, whose default actor is not the one in Terraform's lock."""
        body, headers = {"state": backend.name} | arguments, {"Kilolock-Actor": "root@cli"}
        server.client.post(f"/v1/call/{function}", json=body, headers=headers).raise_for_status()

    with stored(server, "names", NOTHING, enforced=True):
        stop = {"result": "stopped", "reason": "a violation", "info": {"invocation": "first"}}
        call("record_apply_result", actor=who, policies=["names"], **stop)
        run = {"apply_id": str(uuid.uuid4()), "slice": ""}
        call("begin_scoped_apply", lane="full-trunk-fallback", actor=who, who=who, **run)
        call("admit_apply", passed=[], ignored=["names"], **run)
        backend.lock(lock_info(run["apply_id"], Who=who)).raise_for_status()
        save(backend, "a", lock_id=run["apply_id"])

    visitor.open(f"/ui/activity?prefix=guarded&author={who}")
    expect(rows).to_contain_text(
        ["v1", "Overrode", "Refused, because its plan had not passed the enforced policy names"]
    )
    rows.last.get_by_role("link", name="run", exact=True).click()
    expect(visitor.page.locator("main")).to_contain_text("a violation")
