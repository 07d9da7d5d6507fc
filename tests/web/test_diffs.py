"""A diff shows the values, and tells apart what kl diff tells apart."""

import pytest
from playwright.sync_api import expect

from tests.support.servers.browsing import Visitor
from tests.support.servers.service import running_server
from tests.support.states.documents import instance, lock_info, resource, state
from tests.support.states.readers import marks

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module", autouse=True)  # it cannot start after a browser
def server(newest_cluster):
    with newest_cluster.clone() as database, running_server(database) as running:
        yield running


@pytest.fixture
def visitor(server, context):
    page = context.new_page()
    yield Visitor(server, page)
    page.close()


def write(visitor, *versions, authors=("ann", "bob", "eve")):
    """Apply each list of resources to a new state, and open the last diff."""
    backend = visitor.server.backend()
    for serial, (resources, author) in enumerate(zip(versions, authors, strict=False), start=1):
        lock = lock_info(f"run-{serial}", Who=author)
        backend.lock(lock).raise_for_status()
        backend.post(state(serial, *resources), lock["ID"]).raise_for_status()
        backend.unlock(lock).raise_for_status()
    visitor.open(f"/ui/changes?name={backend.name}")
    return backend.name


def one(**attributes):
    secrets = marks("password") if "password" in attributes else []
    return [resource("a", instance({"id": "a"} | attributes, sensitive_attributes=secrets))]


def texts(visitor, selector):
    return [" ".join(text.split()) for text in visitor.page.locator(selector).all_inner_texts()]


def test_each_instance_has_its_whole_values(visitor):
    def subnets(bits):
        made = [
            instance({"id": str(no), "cidr": f"10.0.{no}.0/{bits or 20 + no}"}, index_key=no)
            for no in range(3)
        ]
        return [resource("subnet", *made)]

    name = write(visitor, subnets(None), subnets(8))
    assert texts(visitor, ".grid tbody tr") == [
        "[0] 10.0.0.0/20→10.0.0.0/8",
        "[1] 10.0.1.0/21→10.0.1.0/8",
        "[2] 10.0.2.0/22→10.0.2.0/8",
    ]
    visitor.open(f"/ui/resource?state={name}&address=terraform_data.subnet[1]")
    assert texts(visitor, ".hist .c1") == ["cidr 10.0.1.0/21→10.0.1.0/8"]


@pytest.mark.costly
def test_an_identical_change_is_shown_once(visitor):
    def services(image):
        return [resource(name, instance({"id": name, "image": image})) for name in "abc"]

    write(visitor, services("shop:1"), services("shop:2"))
    assert texts(visitor, ".same .v") == ["shop:1→shop:2"]
    assert visitor.page.locator(".same ul a").count() == 3


@pytest.mark.costly
def test_instances_of_a_module_keep_their_keys(visitor):
    def pools(size):
        return [
            resource("a", instance({"id": key, "size": size + no}), module=f'module.pool["{key}"]')
            for no, key in enumerate(("blue", "green", "red"))
        ]

    write(visitor, pools(1), pools(5))
    assert texts(visitor, ".grid td:first-child") == [
        'pool["blue"]',
        'pool["green"]',
        'pool["red"]',
    ]


@pytest.mark.costly
@pytest.mark.parametrize(
    ("old", "new", "removed", "added"),
    [
        ("net:\npublic: yes\n", "net:\n  public: yes\n", ["- public: yes"], ["+ ··public: yes"]),
        ("# clean up", "# clean\nup", ["- # clean up"], ["+ # clean", "+ up"]),
        ("a\nb", "a\nb\n", [], ["+ "]),
        ("a\nb", "a\r\nb", ["- a"], ["+ a\\r"]),
        ("<i>\na", "<i>\n<b>a", ["- a"], ["+ <b>a"]),
        ("<i>a", "<i><b>a", ["<i>a"], ["<i><b>a"]),
        ("a b", "a\tb", ["a b"], ["a\\tb"]),
        ("a b", "a  b", ["a b"], ["a  b"]),
        ("a", "a ", ['"a"'], ['"a "']),
        ("8080", 8080, ['"8080"'], ["8080"]),
        (True, "true", ["true"], ['"true"']),
        (None, "null", ["null"], ['"null"']),
        ("[]", [], ['"[]"'], ["[]"]),
    ],
)
def test_the_two_sides_look_different(visitor, old, new, removed, added):
    write(visitor, one(value=old), one(value=new))
    assert visitor.page.locator(".chgs del").all_inner_texts() == removed
    assert visitor.page.locator(".chgs ins").all_inner_texts() == added


@pytest.mark.costly
def test_a_long_text_shows_only_the_lines_around_a_change(visitor):
    lines = [f"line {no}" for no in range(1000)]
    edited = [*lines[:500], "new", *lines[500:]]
    write(visitor, one(text="\n".join(lines)), one(text="\n".join(edited)))
    assert texts(visitor, ".lines > *") == [
        *("… 498 unchanged lines", "line 498", "line 499", "+ new"),
        *("line 500", "line 501", "… 498 unchanged lines"),
    ]


@pytest.mark.costly
def test_an_attribute_keeps_its_line_breaks(visitor):
    script = "# clean up\n  rm -r build"
    name = write(visitor, one(script=script))
    visitor.open(f"/ui/resource?state={name}&address=terraform_data.a")
    assert visitor.page.locator("tr", has_text="script").locator("pre").inner_text() == script


@pytest.mark.costly
@pytest.mark.parametrize(
    ("old", "new", "shown"),
    [
        ({}, {"password": "treetop"}, "+sensitive"),
        ({"password": "treetop"}, {}, "\N{MINUS SIGN}sensitive"),
        ({"password": "treetop"}, {"password": "hilltop"}, "sensitive changed"),
    ],
)
def test_a_secret_is_added_removed_or_changed(visitor, old, new, shown):
    name = write(visitor, one(**old), one(**new))
    assert texts(visitor, ".chgs dd") == [shown]
    visitor.open(f"/ui/resource?state={name}&address=terraform_data.a")
    assert texts(visitor, ".hist .c1") == [f"password {shown}"]
    assert "treetop" not in visitor.page.content()


@pytest.mark.costly
def test_changed_lines_show_no_hidden_word(visitor):
    old, new = "k7Qx9Lm2Vb8Rt4Zp6Hn3", "p2Wd7Yc4Ks9Fj3Gu8Ea5"
    name = write(
        visitor, one(script=f"listen 80\njoin {old}"), one(script=f"listen 81\njoin {new}")
    )
    for path in ("changes?name", "resource?address=terraform_data.a&at=v2&state"):
        visitor.open(f"/ui/{path}={name}")
        assert texts(visitor, ".lines ins") == ["+ listen 81", "+ join (new sensitive value)"]
        assert old not in visitor.page.content()
        assert new not in visitor.page.content()


@pytest.mark.costly
def test_a_replacement_is_not_an_update(visitor):
    def pair(replaced_id, size):
        updated = resource("updated", instance({"id": "same", "size": size}))
        return [resource("gone", instance({"id": replaced_id, "size": size})), updated]

    name = write(visitor, pair("first", 1), pair("second", 2))
    assert texts(visitor, ".obj h3") == [
        "± terraform_data.gone replaced",
        "~ terraform_data.updated",
    ]
    visitor.page.get_by_role("link", name="terraform_data.gone").click()
    expect(visitor.page.locator(".hist li").first).to_contain_text("replaced")
    visitor.open(f"/ui/resource?state={name}&address=terraform_data.updated")
    expect(visitor.page.locator(".hist")).not_to_contain_text("replaced")


@pytest.mark.costly
def test_a_taint_shows_beside_changed_attributes(visitor):
    tainted = [resource("a", instance({"id": "a", "size": 2}, status="tainted"))]
    write(visitor, one(size=1), tainted)
    assert texts(visitor, ".chgs > *") == ["size", "1→2", "status", "+tainted"]


@pytest.mark.costly
def test_a_comparison_names_all_authors(visitor):
    name = write(visitor, one(size=1), one(size=2), one(size=3))
    assert "bob" not in visitor.page.inner_text(".facts")
    visitor.page.locator("select[name=from]").select_option("v1")
    expect(visitor.page.locator(".facts")).to_contain_text(
        "2 changes between v1 and v3, by bob and eve."
    )
    visitor.open(f"/ui/changes?name={name}&from=v3&to=v1")
    expect(visitor.page.locator(".facts")).to_contain_text("by bob and eve.")


@pytest.mark.costly
def test_a_comparison_names_the_authors_of_concurrent_applies(visitor):
    backend = visitor.server.backend()
    backend.post(state(1, resource("bob"), resource("eve"))).raise_for_status()
    slices = {who: backend.slice(who, f"terraform_data.{who}") for who in ("bob", "eve")}
    for who, client in slices.items():
        client.lock(lock_info(who, Who=who)).raise_for_status()
    for size, who in enumerate(("bob", "eve", "bob")):
        document = slices[who].get().json()
        document["serial"] += 1
        document["resources"] = [resource(who, instance({"id": who, "size": size}))]
        slices[who].post(document, who).raise_for_status()

    for version in ("v3", "v4"):
        visitor.open(f"/ui/changes?name={backend.name}&from=v1&to={version}")
        expect(visitor.page.locator(".facts")).to_contain_text(f"v1 and {version}, by eve and bob.")
    visitor.open(f"/ui/changes?name={backend.name}")  # only the saves of the last run
    expect(visitor.page.locator(".facts")).not_to_contain_text("eve")


@pytest.mark.costly
def test_an_old_diff_opens_the_object_of_its_version(visitor):
    name = write(visitor, one(size="small"), one(size="medium"), one(size="large"))
    visitor.open(f"/ui/changes?name={name}&to=v2")
    visitor.page.get_by_role("link", name="terraform_data.a").click()
    expect(visitor.page.locator(".attrs")).to_contain_text("medium")
    expect(visitor.page.locator(".note")).to_contain_text("as of version 2")
    visitor.page.get_by_role("link", name="Show the latest").click()
    expect(visitor.page.locator(".attrs")).to_contain_text("large")


def author_of(visitor, value):
    row = visitor.page.locator(".attrs tr", has=visitor.page.get_by_text(value, exact=True))
    return row.locator("td").last.inner_text().partition(",")[0]


@pytest.mark.costly
def test_the_page_says_who_opened_a_port(visitor):
    ports = ([443], [22, 443], [1080, 22, 443], [22, 443])
    versions = [one(rule=[{"port": port} for port in each]) for each in ports]
    name = write(visitor, *versions, authors=("ann", "alice", "bob", "carol"))
    visitor.open(f"/ui/resource?state={name}&address=terraform_data.a")
    assert (author_of(visitor, "22"), author_of(visitor, "443")) == (
        "stored by alice",
        "stored by ann",
    )
    visitor.page.get_by_role("link", name="v3", exact=True).click()
    expect(visitor.page.locator(".chgs dt")).to_have_text(["rule[0]"])


@pytest.mark.costly
def test_a_move_links_both_addresses(visitor):
    write(visitor, one(size="small"), [one(size="small")[0] | {"name": "b"}])
    assert texts(visitor, ".obj") == ["→ terraform_data.b moved from terraform_data.a"]
    visitor.page.get_by_role("link", name="terraform_data.a").click()
    expect(visitor.page.locator(".facts")).to_contain_text("Moved to terraform_data.b by bob")
    visitor.page.locator(".facts").get_by_role("link").click()
    expect(visitor.page.locator(".hist li")).to_contain_text(["moved from", "created"])
    assert author_of(visitor, "small") == "stored by ann"


@pytest.mark.costly
def test_a_move_there_and_back_lists_each_move_once(visitor):
    name = write(visitor, one(), [one()[0] | {"name": "b"}], one())
    path = f"/ui/resource?state={name}&address=terraform_data.a"
    visitor.open(path)
    assert texts(visitor, ".hist .q2") == [
        "moved from terraform_data.b eve",
        "moved from terraform_data.a bob",
        "created ann",
    ]
    visitor.open(f"{path}&at=v2")
    assert texts(visitor, ".hist .q2") == ["moved to terraform_data.b bob", "created ann"]


@pytest.mark.costly
def test_a_move_from_another_state_brings_its_history(visitor):
    source = write(visitor, one(size="small"), one(size="medium"), one(size="large"))
    target, moves = f"{source}-new", [{"address": "terraform_data.a", "to": "terraform_data.b"}]
    visitor.server.call(
        "move_resources", state=source, moves=moves, to_state=target, create=True, apply=True
    )
    for version in ("", "&at=v1"):
        visitor.open(f"/ui/resource?state={target}&address=terraform_data.b{version}")
        expect(visitor.page.locator(".hist li")).to_contain_text(
            ["moved from", *(f"{who}, in {source}" for who in ("eve", "bob", "ann"))]
        )
        assert author_of(visitor, "large") == "stored by eve"
    visitor.page.get_by_role("link", name="v2", exact=True).click()
    assert texts(visitor, ".chgs dd") == ["small→medium"]


@pytest.mark.costly
def test_a_recreated_object_lists_the_removal(visitor):
    name = write(visitor, one(size="small"), [], one(size="small", id="other"))
    visitor.open(f"/ui/resource?state={name}&address=terraform_data.a")
    assert texts(visitor, ".hist .q2") == ["created eve", "removed bob", "created ann"]
    assert author_of(visitor, "small") == "stored by eve"


@pytest.mark.costly
def test_a_link_of_the_history_shows_only_its_run(visitor):
    def pair(who, first, second):
        ids = {f"{who}_1": first, f"{who}_2": second}
        return [resource(name, instance({"id": name + to})) for name, to in ids.items() if to]

    backend = visitor.server.backend()
    backend.post(state(1, *pair("bob", "a", "a"), *pair("eve", "a", "a"))).raise_for_status()
    slices = {
        who: backend.slice(who, f"terraform_data.{who}_1", f"terraform_data.{who}_2")
        for who in ("bob", "eve")
    }
    for who, client in slices.items():
        client.lock(lock_info(who, Who=who)).raise_for_status()
    for second in (None, "b"):
        for who, client in slices.items():
            document = client.get().json()
            document |= {"serial": document["serial"] + 1, "resources": pair(who, "b", second)}
            client.post(document, who).raise_for_status()

    for who in slices:
        visitor.open(f"/ui/resource?state={backend.name}&address=terraform_data.{who}_1")
        visitor.page.locator(".hist a").first.click()
        expect(visitor.page.locator(".obj h3")).to_have_count(2)
        assert texts(visitor, ".obj h3") == [f"± terraform_data.{who}_{n} replaced" for n in (1, 2)]
