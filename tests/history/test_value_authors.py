"""The history follows the object, and each element of its lists."""

import pytest

from tests.support.states.documents import ENCRYPTED, instance, lock_info, output, state
from tests.support.states.findings import Team, aws, port
from tests.support.states.histories import AuthoredHistory, day, queue, queues
from tests.support.states.readers import marks

variant = pytest.mark.variant
A, B, C = (f"aws_sqs_queue.{name}" for name in "abc")


@pytest.fixture
def story(each_service):
    return AuthoredHistory(each_service.backend())


def rule(port, **more):
    return {"port": port, "protocol": "tcp"} | more


def firewall(*ports):
    return [queue("a", "1", rule=[rule(port) for port in ports])]


def diff(story, old="previous", new="current"):
    rows = story.call("diff_versions", **{"from": old, "to": new})
    return [(row["change"], row["previous_address"], row["address"]) for row in rows]


def timeline(story, address, *columns):
    rows = story.call("resource_timeline", address=address)
    return [tuple(row[column] for column in columns) for row in rows]


def test_a_rule_keeps_its_author_when_others_shift_it(story):
    story.write("ann", firewall(443))
    story.write("alice", firewall(22, 443))
    story.write("bob", firewall(1080, 22, 443))
    assert story.call("diff_versions")[0]["changes"] == [{"path": "rule[0]", "new": rule(1080)}]
    story.write("carol", firewall(22, 443))
    assert story.authors(A) == {
        "id": "ann",
        "rule[0].port": "alice",
        "rule[0].protocol": "alice",
        "rule[1].port": "ann",
        "rule[1].protocol": "ann",
    }
    assert story.authors(A, version="v3")["rule[0].port"] == "bob"


@variant
@pytest.mark.parametrize(
    ("operation", "action"), [("OperationTypeApply", "stored"), ("OperationTypeRefresh", "found")]
)
def test_terraform_is_not_said_to_have_set_a_port_that_it_may_have_read(story, operation, action):
    story.write("ann", firewall(443))
    lock = lock_info("later", operation, Who="bob")
    story.backend.lock(lock).raise_for_status()
    story.backend.post(state(2, *firewall(22, 443)), lock["ID"]).raise_for_status()
    story.backend.unlock(lock).raise_for_status()
    rows = story.call("value_authors", address=A)
    found = {row["value"]: (row["action"], row["author"]) for row in rows}
    assert (found[22], found[443]) == ((action, "bob"), ("stored", "ann"))


def versions(team, address, *attributes):
    rows = team.call("value_authors", address=address)
    found = {row["attribute"]: row["version_no"] for row in rows}
    return [found[attribute] for attribute in attributes]


@variant
def test_an_apply_has_not_set_the_drift_that_it_stores(backend):
    team, address = Team(backend), "x_thing.a"
    team.blocks[address] = ["size"]
    team.apply(aws(address, size=1, policy="closed"))
    names = ("size", "policy")
    team.describe(attributes=[{"name": name, "optional": True, "computed": True} for name in names])
    team.refresh()
    team.apply(aws(address, size=2, policy="open"))
    stored = backend.versions()
    team.refresh()
    assert versions(team, address, *names) == [stored, None]

    team.refresh(aws(address, size=3, policy="open"))
    team.apply(aws(address, size=4, policy="open"))
    assert versions(team, address, *names) == [backend.versions(), None]


@variant
def test_an_apply_has_not_set_the_rules_that_its_block_leaves_to_others(backend):
    team, inline, bare = Team(backend), "aws_security_group.inline", "aws_security_group.bare"
    team.blocks = {inline: ["ingress"], bare: []}
    team.apply(aws(inline, ingress=[]), aws(bare, ingress=[]))
    team.apply(aws(inline, ingress=[port(22)]), aws(bare, ingress=[port(22)]))
    team.refresh()
    assert versions(team, inline, "id", "ingress[0].from_port") == [1, 2]
    assert versions(team, bare, "id", "ingress[0].from_port") == [1, None]


def change(path, **sides):
    return {"path": f"list{path}"} | sides


@variant
@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("abc", "bcd", [change("[0]", old="a"), change("[2]", new="d")]),
        ("abc", "axc", [change("[1]", old="b", new="x")]),
        ("ab", "ba", [change("", old=["a", "b"], new=["b", "a"])]),
        ("ab", "bxa", [change("", old="(old order)", new="(new order)"), change("[1]", new="x")]),
        ("fafbfc", "fbfc", [change("[1]", old="a"), change("[2]", old="f")]),
        ("aba", "ba", [change("[0]", old="a")]),
        ("abab", "xbay", [change("[0]", old="a", new="x"), change("[3]", old="b", new="y")]),
        ("a", "", [change("[0]", old="a")]),
        (
            [rule(443, note="old")],
            [rule(22, note="ssh"), rule(443, note="new")],
            [change("[0]", new=rule(22, note="ssh")), change("[1].note", old="old", new="new")],
        ),
        (
            [rule(22), rule(443)],
            [rule(443), rule(1080)],
            [change("[0]", old=rule(22)), change("[1]", new=rule(1080))],
        ),
        (
            [rule(443)],
            [rule(22, note=None), rule(443, note=None)],
            [change("[0]", new=rule(22, note=None)), change("[1].note", new=None)],
        ),
    ],
)
def test_elements_are_matched_wherever_they_are(story, old, new, expected):
    story.write("ann", [queue("a", "1", list=list(old))])
    story.write("bob", [queue("a", "1", list=list(new))])
    assert story.call("diff_versions")[0]["changes"] == expected
    assert story.select("changes", "resource_changes", "version_no = 2") == [(expected,)]


@pytest.mark.costly
@variant
def test_a_long_list_with_one_insertion(story):
    story.write("ann", firewall(*range(1, 3000)))
    story.write("bob", firewall(*range(3000)))
    assert story.call("diff_versions")[0]["changes"] == [{"path": "rule[0]", "new": rule(0)}]


def test_a_move_keeps_the_history(story):
    story.write("ann", [queue("a", "1", size=1, delay=1)])
    story.write("alice", [queue("a", "1", size=2, delay=1)])
    story.write("bob", [queue("b", "1", size=2, delay=1)], [queue("b", "1", size=2, delay=5)])
    story.call("move_resources", moves=[{"address": B, "to": C}], apply=True)

    assert story.authors(C) == {"id": "ann", "size": "alice", "delay": "bob"}
    assert timeline(story, C, "address", "action", "status", "moved_from", "later_address") == [
        (A, "added", "superseded", None, C),
        (A, "updated", "moved", None, C),
        (B, "moved", "moved", A, C),
        (C, "moved", "current", B, None),
    ]
    assert timeline(story, C, "changes")[2] == ([{"path": "delay", "old": 1, "new": 5}],)
    assert timeline(story, A, "moved_to", "delete_author")[-1] == (B, "bob")
    assert diff(story) == [("moved", B, C)]
    assert diff(story, "v1") == [("moved", A, C)]
    assert diff(story, "current", "v1") == [("moved", C, A)]
    for last in (story.call("state_history")[0], story.activity()[0]):
        assert (last["added"], last["changed"], last["removed"]) == (0, 1, 0)


@variant
def test_a_move_keeps_the_history_before_a_replacement(story):
    story.write("ann", [queue("a", "1")])
    story.write("bob", [queue("a", "2")])
    story.write("carol", [queue("b", "2")])
    assert timeline(story, B, "action", "author") == [
        ("added", "ann"),
        ("replaced", "bob"),
        ("moved", "carol"),
    ]
    assert story.authors(B) == {"id": "bob"}


@variant
def test_a_prune_invents_no_removal_and_no_restoration(story):
    for size, who in enumerate(("ann", "alice", "bob")):
        story.write(who, [queue("a", "1", size=size)])
    story.call("set_tag", tag="release", version="v1")
    story.call("prune_state", keep="0", apply=True)
    assert timeline(story, A, "action", "author", "status") == [
        ("added", "ann", "pruned"),
        ("updated", "bob", "current"),
    ]


@variant
def test_who_migrates_a_state_has_not_created_its_objects(story):
    lock = lock_info("copy", "migration destination state", Who="ann")
    story.backend.lock(lock).raise_for_status()
    story.backend.post(state(1, queue("a", "1")), lock["ID"]).raise_for_status()
    story.backend.unlock(lock).raise_for_status()
    assert timeline(story, A, "action") == [("found",)]
    page = story.server.client.get("/ui/resource", params={"state": story.name, "address": A})
    assert "it was written by ann" in page.text
    assert "created" not in page.text


@variant
def test_an_imported_version_names_no_author(story):
    story.import_version(1, day(0), [queue("a", "1")])
    page = story.server.client.get("/ui/resource", params={"state": story.name, "address": A})
    assert "Unchanged since it was created by an unknown author" in page.text
    assert "stored by an unknown author" in page.text


@variant
def test_another_object_takes_the_old_address(story):
    story.write("ann", [queue("a", "1")])
    story.write("bob", [queue("b", "1")], [queue("a", "2"), queue("b", "1")])
    assert diff(story) == [("added", None, A), ("moved", A, B)]
    assert timeline(story, A, "action", "status", "changes") == [
        ("added", "moved", None),
        ("added", "current", None),
    ]
    assert (story.authors(A), story.authors(B)) == ({"id": "bob"}, {"id": "ann"})


@variant
def test_a_move_there_and_back_is_no_difference(story):
    for name in "aba":
        story.write(f"to-{name}-{story.serial}", [queue(name, "1")])
    assert diff(story, "v1") == []
    assert timeline(story, A, "address", "action") == [(A, "added"), (B, "moved"), (A, "moved")]


@pytest.mark.parametrize(
    "removal",
    ["destroy", pytest.param("state rm", marks=variant), pytest.param("rollback", marks=variant)],
)
def test_a_removal_ends_the_authorship(story, removal):
    story.write("ann", [])
    story.write("ann", [queue("a", "1", size=1)])
    story.write("alice", [queue("a", "1", size=2)])
    if removal == "destroy":
        story.write("bob", [])
    elif removal == "state rm":
        story.call("remove_resources", "bob", addresses=[A], apply=True)
    else:
        story.call("rollback_state", "bob", to="v1", apply=True)
    story.write("carol", [queue("a", "1", size=2)])
    assert story.authors(A) == {"id": "carol", "size": "carol"}
    assert timeline(story, A, "status", "delete_author")[1] == ("removed", "bob")


@variant
def test_a_rollback_sets_what_it_restores(story):
    story.write("ann", [queue("a", "1", size=1)])
    story.write("alice", [queue("a", "1", size=2)])
    story.call("rollback_state", "bob", to="v1", apply=True)
    assert story.authors(A) == {"id": "ann", "size": "bob"}
    story.write("bob", [])
    story.call("rollback_state", "carol", to="v3", apply=True)
    assert story.authors(A) == {"id": "carol", "size": "carol"}


@variant
def test_a_replacement_sets_all_values(story):
    story.write("ann", [queue("a", "1", size=1)])
    story.write("bob", [queue("a", "2", size=1)])
    assert story.authors(A) == {"id": "bob", "size": "bob"}
    assert timeline(story, A, "action") == [("added",), ("replaced",)]


@variant
def test_a_run_that_puts_a_value_back_has_not_set_it(story):
    story.write("ann", [queue("a", "1", size=1, delay=1)])
    story.write("bob", [queue("a", "1", size=9, delay=2)], [queue("a", "1", size=1, delay=2)])
    assert story.authors(A) == {"id": "ann", "size": "ann", "delay": "bob"}


@variant
def test_an_unknown_past_has_no_author(story):
    story.write("ann", [queue("a", "1", size=1, delay=1)])
    story.write("alice", [queue("a", "1", size=2, delay=1)])
    story.call("prune_state", keep="0", apply=True)
    story.write("bob", [queue("a", "1", size=2, delay=2)])
    assert story.authors(A) == {"id": None, "size": None, "delay": "bob"}

    story.backend.post(ENCRYPTED.replace(b'"serial":3', b'"serial":900')).raise_for_status()
    story.serial = 1000
    story.write("carol", [queue("a", "1", size=2, delay=3)])
    assert story.authors(A)["delay"] is None


@variant
def test_a_secret_has_an_author_but_no_keys(story):
    def vault(**keys):
        return [queues("a", instance({"id": "1", "map": keys}, sensitive_attributes=marks("map")))]

    story.write("ann", vault(treetop="a", hilltop="b"))
    story.write("bob", vault(treetop="a"))
    rows = story.call("value_authors", address=A)
    assert [(row["attribute"], row["value"], row["author"]) for row in rows] == [
        ("id", "1", "ann"),
        ("map", "(sensitive value)", "bob"),
    ]


@variant
def test_an_output_has_authors(story):
    for serial, (who, zones) in enumerate((("ann", ["b"]), ("bob", ["a", "b"])), start=1):
        story.save(who, state(serial, outputs={"zones": output(zones)}))
    assert story.authors("output.zones") == {"value[0]": "bob", "value[1]": "ann"}


@variant
def test_a_diff_and_the_values_sort_names_alike(story):
    names = ["ship_2", "ship_10"]
    story.write("ann", [queue(name, name, **dict.fromkeys(names, 1)) for name in names])
    addresses = [address for _, _, address in diff(story)]
    assert addresses == [f"aws_sqs_queue.{name}" for name in names]
    assert list(story.authors(addresses[0])) == ["id", *names]


def test_a_diff_sorts_indexes_as_numbers(story):
    story.write("ann", [queues("a", *(instance({"id": str(n)}, index_key=n) for n in (1, 2, 10)))])
    expected = [f"{A}[1]", f"{A}[2]", f"{A}[10]"]
    assert [address for _, _, address in diff(story)] == expected
    assert story.activity()[0]["first_addresses"] == expected
