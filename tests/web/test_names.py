"""A page names what it counts, who is involved, and what it hides."""

import uuid

import pytest
from playwright.sync_api import expect

from tests.support.servers.browsing import Visitor
from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.states.documents import (
    instance,
    lock_info,
    output,
    remote_state,
    resource,
    state,
)

pytestmark = pytest.mark.costly

VPC = "terraform_data.vpc"
SUBNETS = [f'module.zone["{key}"].terraform_data.subnet' for key in "ab"]
READER = "data.terraform_remote_state.upstream"
HOSTS = [f"terraform_data.host[{no}]" for no in range(12)]


@pytest.fixture(scope="module", autouse=True)  # it cannot start after a browser
def guarded(newest_cluster):
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        made = Guarded(server)
        server.client.headers["Authorization"] = f"Bearer {made.token('admin')}"
        subnets = [
            resource("subnet", instance(dependencies=[VPC]), module=f'module.zone["{key}"]')
            for key in "ab"
        ]
        network = state(1, resource("vpc"), *subnets, outputs={"id": output("vpc")})
        server.backend("network").post(network).raise_for_status()
        hosts = [instance(dependencies=[READER], index_key=no) for no in range(len(HOSTS))]
        app = state(1, remote_state("network"), resource("host", *hosts))
        server.backend("shop/app").post(app).raise_for_status()
        yield made


@pytest.fixture
def sign_in(guarded, browser):
    with browser.new_context() as context:

        def with_token(**options):
            token = guarded.token("state:view", **options)
            cookie = {"name": "kilolock_token", "value": token, "url": guarded.server.url}
            context.add_cookies([cookie])
            return Visitor(guarded.server, context.new_page())

        yield with_token


def test_the_dependents_are_listed_by_name(sign_in):
    visitor = sign_in()
    page = visitor.page
    visitor.open(f"/ui/resource?state=network&address={VPC}")
    page.get_by_role("link", name="All dependents in this state").click()
    expect(page.locator("#dependents td a")).to_have_text(SUBNETS)
    page.locator(".blast a:not(.self)").click()
    expect(page.locator("#dependents h2")).to_contain_text("from one box")
    page.locator("#dependents td a").first.click()
    expect(page.locator("h1")).to_have_text(SUBNETS[0])

    # This one has no dependents in its own state.
    page.get_by_role("link", name="Dependents in other states").click()
    expect(page.locator("td li")).to_have_text([READER, *HOSTS[:9], "All 13"])
    page.get_by_role("link", name="All 13").click()
    expect(page.locator("td li")).to_have_text([READER, *HOSTS])


def test_an_address_without_module_keys_lists_its_instances(sign_in):
    visitor = sign_in()
    visitor.open("/ui/resource?state=network&address=module.zone.terraform_data.subnet")
    expect(visitor.page.locator("li.row")).to_have_text(SUBNETS)


def test_a_lock_has_the_author_and_the_addresses(guarded, sign_in):
    server, visitor = guarded.server, sign_in()
    place = {"state": "network", "slice": "run-1"}
    server.call("create_slice", **place, writes=[VPC], permanent=False)
    details = {"lane": "native-slice", "actor": "ann@example.com", "who": "root@runner"}
    server.call("begin_scoped_apply", **place, **details, apply_id=str(uuid.uuid4()))
    backend, lock = server.backend("network").slice("run-1"), lock_info("a", Who="root@runner")
    backend.lock(lock).raise_for_status()
    try:
        visitor.open("/ui")
        expect(visitor.page.locator(".locks .who")).to_have_text("ann@example.com")
        expect(visitor.page.locator(".locks .what")).to_have_text(
            f"is applying and has locked {VPC}"
        )
        visitor.open(f"/ui/resource?state=network&address={VPC}")
        expect(visitor.page.locator(".note")).to_contain_text("ann@example.com has locked")
        counts = server.call("count_resources", state="network")
        assert {row["held_by"] for row in counts} == {"ann@example.com", None}
    finally:
        backend.unlock(lock)


def test_a_signed_in_person_is_named_in_the_header_and_in_her_lock(guarded, browser):
    token = guarded.token("state:view", "state:read", "state:write", name="eve's sign-in")
    guarded.server.superuser.execute(
        "update kl_internal.tokens set identity = %s where name = %s",
        ('{"person": "eve@example.com"}', "eve's sign-in"),
    )
    path, lock = "/v1/states/shop/app", lock_info("b", Who="root@laptop")
    guarded.request(token, "LOCK", path, json=lock).raise_for_status()
    with browser.new_context() as context:
        context.add_cookies([{"name": "kilolock_token", "value": token, "url": guarded.server.url}])
        page = context.new_page()
        page.goto(f"{guarded.server.url}/ui")
        guarded.request(token, "UNLOCK", path, json=lock).raise_for_status()
        expect(page.locator("header .caller")).to_have_text("eve@example.com")
        expect(page.locator(".locks .who")).to_have_text("eve@example.com")


def test_a_token_is_named_and_a_few_states_have_a_filter(sign_in):
    visitor = sign_in(name="dashboard")
    visitor.open("/ui")
    expect(visitor.page.locator("footer")).to_contain_text("Signed in as dashboard.")
    visitor.page.get_by_label("Filter by state name").fill("shop")
    visitor.page.keyboard.press("Enter")
    expect(visitor.page.locator("tbody .name")).to_have_text(["shop/app"])


@pytest.mark.parametrize(
    ("path", "field", "value", "reason"),
    [
        ("/ui/activity?prefix=shop/&since=soon", "prefix", "shop/", "since must be an age"),
        ("/ui/activity?since=soon", "since", "soon", "since must be an age"),
        ("/ui/inventory?type=x&at=July", "type", "x", '"July" is not a date'),
        ("/ui/inventory?type=x&colour=red", "type", "x", 'unknown parameter "colour"'),
        ("/ui?prefix=shop/&sort=colour", "prefix", "shop/", 'cannot sort by "colour"'),
        ("/ui/ask?type=a+b", "type", "a b", "give a resource type"),
    ],
)
def test_an_invalid_filter_keeps_its_form(guarded, sign_in, path, field, value, reason):
    page = sign_in().page
    assert page.goto(guarded.server.url + path).status == 400
    expect(page.get_by_role("alert")).to_contain_text(reason)
    expect(page.locator(f"main input[name={field}]")).to_have_value(value)


@pytest.mark.parametrize(
    ("prefix", "path", "notice"),
    [
        ("shop/", "/ui", "states that you may not view are hidden"),
        ("shop/", "/ui/drift", "This section is hidden"),
        ("shop/", "/ui/outputs", "States that you may not view are hidden"),
        ("shop/", "/ui/state?name=shop/app", "not found, or hidden from you"),
        ("network", "/ui/state?name=network", "Readers in states that you may not view"),
        (
            "network",
            f"/ui/resource?state=network&address={VPC}",
            "Users in states that you may not",
        ),
        ("network", f"/ui/downstream?state=network&address={VPC}", "No state that you may view"),
    ],
)
def test_only_a_limited_user_is_told_what_is_hidden(sign_in, prefix, path, notice):
    limited = sign_in(state_prefix=prefix)
    limited.open(path)
    assert notice in limited.page.inner_text("main")
    unlimited = sign_in()
    unlimited.open(path)
    assert notice not in unlimited.page.inner_text("main")
