"""POST /v1/plan-values: which values a reviewer sees, and which of them bind an apply."""

import json

import pytest

from tests.support.states.documents import resource, state

UNKNOWN, MASK = "(known after apply)", "(sensitive value)"


def masked(backend, before, after, actions=("update",), secret=(), review_id=None, **more):
    marks = [[{"type": "get_attr", "value": name} for name in path.split(".")] for path in secret]
    change = {"address": "thing.a", "type": "thing", "actions": actions, "marks": marks}
    change |= {"before": before, "after": after, **more}
    plan = {"state": backend.name, "terraform_version": "1.15.0", "objects": [change]}
    plan["review_id"] = review_id
    response = backend.server.client.post("/v1/plan-values", json=plan)
    assert response.status_code == 200, response.text
    return response.json()[0]


@pytest.mark.variant
def test_the_output_of_a_store_block_is_masked(backend):
    before, after = ({"store": {"input": None, "output": text}} for text in ("Old-1", "New-2"))
    shown = masked(backend, before, after, type="terraform_data")["values"]
    assert shown["before"]["store"]["output"] == MASK
    assert shown["after"]["store"]["output"] == "(new sensitive value)"


def rule(port, group):
    return {"port": port, "group": group}


@pytest.mark.parametrize(
    ("reviewed", "planned", "paths"),
    [
        ("v2", "v2", []),
        ("v2", "latest", ["a"]),
        ("v2", UNKNOWN, ["a"]),
        ("v2", None, ["a"]),
        (None, "v2", ["a"]),
        (None, False, ["a"]),
        ('{"b": 1, "c": 2}', '{"c":2,"b":1}', []),
        ('{"b": 1, "c": 2}', '{"b": 1, "c": 3}', ["a.c"]),
        ([1, 2, UNKNOWN], [2, 1, 3], ["a", "a"]),
        ([2, 2, UNKNOWN], [2, 1, 3], ["a"]),
        (1, True, ["a"]),
        (80, "80", []),
        (80, "81", ["a"]),
        (2**63, 2**63 + 1, ["a"]),
        (None, [], []),
        ([], [{}], ["a"]),
        (UNKNOWN, {"b": 1}, []),
        (MASK, "other", []),
        ({"b": 1, "c": MASK}, {"b": 2, "c": 3}, ["a.b"]),
        ({"b": 1}, {"b": 1, "c": ""}, ["a.c"]),
        ({"b": 1, "c": 2}, {"b": 1}, ["a.c"]),
        ([1, 2], [2, 1], ["a", "a"]),
        ([2, UNKNOWN], [1, 2], []),
        ([2, UNKNOWN], [2], []),
        (["(blocks known after apply)"], [], []),
        ([2, "(blocks known after apply)"], [1, 2, 3], []),
        ([2, "(blocks known after apply)"], [1, 3, 4], ["a"]),
        ([2, UNKNOWN], [1, 3], ["a"]),
        ([2, UNKNOWN], [1, 2, 3], ["a"]),
        ([rule(22, "x"), rule(80, UNKNOWN)], [rule(80, "g"), rule(22, "x")], []),
        ([rule(22, "x"), rule(80, UNKNOWN)], [rule(22, "x"), rule(81, "g")], ["a.port"]),
    ],
)
def test_what_a_reviewed_value_allows(backend, reviewed, planned, paths):
    found = masked(backend, None, {"a": planned}, ["create"], reviewed={"after": {"a": reviewed}})
    assert [difference["path"] for difference in found["unreviewed"]] == paths


@pytest.mark.variant
@pytest.mark.parametrize(
    ("before", "after", "actions", "paths"),
    [
        (rule(1, "scaled"), rule(2, "scaled"), ["update"], []),
        (rule("02", "x"), rule("02", "x"), ["no-op"], []),
        (rule(1, "x"), rule(1, "x"), ["no-op"], ["a.port"]),
        (rule(1, "x"), rule(2, "y"), ["update"], ["a.group"]),
        (rule(1, "y"), rule(2, "y"), ["delete", "create"], ["a.group"]),
    ],
)
def test_a_value_that_the_apply_leaves_alone(backend, before, after, actions, paths):
    reviewed = {"before": {"a": [rule(1, "x")]}, "after": {"a": [rule(2, "x")]}}
    found = masked(backend, {"a": [before]}, {"a": [after]}, actions, reviewed=reviewed)
    assert [difference["path"] for difference in found["unreviewed"]] == paths


def test_a_reviewed_removal_is_bound(backend):
    kept = {"admin": "*", "unset": False}
    reviewed = {"before": kept, "after": dict.fromkeys(kept)}
    found = masked(backend, kept, kept, ["no-op"], reviewed=reviewed)
    assert found["unreviewed"] == [{"path": "admin", "reviewed": None, "planned": "*"}]


def test_an_import_is_bound_to_its_id(backend):
    first, second = {"id": "i-1"}, {"id": "i-2"}
    reviewed = masked(backend, first, first, ["no-op"], is_import=True)["values"]
    found = masked(backend, second, second, ["no-op"], is_import=True, reviewed=reviewed)
    assert found["unreviewed"] == [{"path": "id", "reviewed": "i-1", "planned": "i-2"}]


@pytest.mark.variant
@pytest.mark.parametrize(
    ("entry", "is_free"),
    [
        ("tags.By", True),
        ("thing.tags.By", True),
        ("tags", True),
        ("other.tags", False),
        ("tags.B", False),
    ],
)
def test_an_unbound_tag_includes_its_copy(backend, entry, is_free):
    def tagged(role):
        return {"tags": {"By": role}, "tags_all": {"By": role}}

    reviewed = {"after": tagged("plan"), "unbound": [entry]}
    found = masked(backend, None, tagged("apply"), ["create"], reviewed=reviewed)
    assert len(found["unreviewed"]) == (0 if is_free else 2)


@pytest.mark.variant
def test_a_value_that_is_masked_only_now_is_still_compared(backend):
    options = {"secret": ["a"], "reviewed": {"after": {"a": {"b": 1}}}}
    assert masked(backend, None, {"a": {"b": 1}}, ["create"], **options)["unreviewed"] == []
    found = masked(backend, None, {"a": {"key": "secret"}}, ["create"], **options)
    assert found["unreviewed"] == [{"path": "a", "reviewed": {"b": 1}, "planned": MASK}]


def test_a_changed_secret_is_labelled_and_unchanged_attributes_are_left_out(backend):
    before = {"size": 1, "env": {"A": "one", "B": "same"}}
    after = {"size": 1, "env": {"A": "two", "B": "same"}}
    values = masked(backend, before, after, secret=["env.A", "env.B"])["values"]
    assert values["before"] == {"env": {"A": MASK, "B": MASK}}
    assert values["after"] == {"env": {"A": "(new sensitive value)", "B": MASK}}


def test_a_deleted_object_shows_nothing_that_was_computed_from_its_secret(backend):
    before = {
        "body": json.dumps({"pwd": "kiwi"}),
        "echo": {"got": "kiwi"},
        "sha1": "ab" * 20,
    }
    values = masked(backend, before | {"name": "db"}, None, ["delete"], secret=["body"])["values"]
    assert values["before"] == dict.fromkeys(before, MASK) | {"name": "db"}


@pytest.mark.variant
def test_an_output_that_copies_a_part_of_a_sensitive_one_is_secret(backend):
    login = {"value": {"region": "eu-west-1", "auth": "Sunny9"}, "sensitive": True}
    login["type"] = ["map", "string"]
    backend.post(state(1) | {"outputs": {"login": login}}).raise_for_status()
    config = {"address": f"{backend.server.url}/v1/states/{backend.name}"}
    read = resource("up", {"attributes": {"backend": "http", "config": config}})
    read |= {"mode": "data", "type": "terraform_remote_state"}
    outputs = {
        name: {"value": value, "type": "string"}
        for name, value in {"copy": "Sunny9", "arn": "arn:aws:sns:eu-west-1:1:a"}.items()
    }
    reader = backend.server.backend(f"{backend.name}-reader")
    reader.post(state(1, read) | {"outputs": outputs}).raise_for_status()
    assert backend.server.call("secret_outputs", state=backend.name) == ["login"]
    assert backend.server.call("secret_outputs", state=reader.name) == ["copy"]


@pytest.mark.variant
@pytest.mark.parametrize(
    ("own_port", "other_port", "stops"), [(22, 80, False), (23, 80, True), (22, 81, True)]
)
def test_an_unchanged_unknown_value_excuses_only_spellings(backend, own_port, other_port, stops):
    normal, written = {"protocol": "6", "code": 0}, {"protocol": "tcp", "code": None}
    stored = {"a": [rule(22, "x") | normal, rule(80, "y") | normal]}
    planned = [rule(other_port, "y") | written, rule(own_port, UNKNOWN) | written]
    reviewed = {"before": stored, "after": {"a": planned}}
    found = masked(backend, stored, stored, ["no-op"], reviewed=reviewed)
    assert bool(found["unreviewed"]) == stops


@pytest.mark.variant
@pytest.mark.parametrize("old", [MASK, {"tag": MASK, "key": MASK}, {"tag": "v1", "key": MASK}])
@pytest.mark.parametrize(("tag", "paths"), [("v1", ["a.tag"]), ("v2", [])])
def test_an_update_is_bound_although_its_old_value_is_masked(backend, old, tag, paths):
    stored = {"a": {"tag": tag, "key": "kiwi"}}
    reviewed = {"before": {"a": old}, "after": {"a": {"tag": "v2", "key": MASK}}}
    found = masked(backend, stored, stored, ["no-op"], reviewed=reviewed)
    assert [difference["path"] for difference in found["unreviewed"]] == paths


def compared(backend, reviewed, planned, secret=("a",), actions=("update",), review_id="r"):
    """Return the paths at which an apply stops. Each plan is an old and a new value."""
    sides = [[{"a": value} for value in plan] for plan in (reviewed, planned)]
    values = masked(backend, *sides[0], secret=secret, review_id="r")["values"]
    assert "kiwi" not in json.dumps(values)
    found = masked(backend, *sides[1], actions, review_id=review_id, reviewed=values)["unreviewed"]
    assert "kiwi" not in json.dumps(found)
    return [difference["path"] for difference in found]


@pytest.mark.parametrize(
    ("reviewed", "planned", "paths"),
    [
        ("kiwi v2", "kiwi v2", []),
        ("kiwi v2", "kiwi latest", ["a"]),
        ("kiwi", "", ["a"]),
        ("kiwi", UNKNOWN, ["a"]),
        (4711, 4712, ["a"]),
        (["kiwi", "b"], ["b", "kiwi"], ["a"]),
        ({"b": "kiwi"}, {"c": "kiwi"}, ["a"]),
        ({"b": "kiwi"}, {"b": "kiwi", "c": "more"}, ["a"]),
        ([{"b": "kiwi", "c": None}], [{"b": "kiwi", "c": []}], []),
    ],
)
def test_a_masked_value_is_bound_by_its_digest(backend, reviewed, planned, paths):
    assert compared(backend, ("old", reviewed), ("old", planned)) == paths


def test_a_digest_holds_only_for_its_review(backend):
    assert compared(backend, ("old", "kiwi"), ("old", "kiwi"), review_id="other") == ["a"]


@pytest.mark.variant
def test_equal_secrets_have_other_digests(backend):
    values = dict.fromkeys("ab", "kiwi")
    found = masked(backend, None, values, ["create"], "ab", review_id="r")["values"]
    assert len(set(found["digests"].values())) == 2


@pytest.mark.variant
@pytest.mark.parametrize(("stored", "paths"), [("old", ["a"]), ("kiwi", []), ("QZ7X", [])])
def test_a_masked_value_may_stay_unless_it_is_the_old_one(backend, stored, paths):
    assert compared(backend, ("old", "kiwi"), (stored, stored), actions=["no-op"]) == paths


@pytest.mark.variant
def test_a_digest_leaves_out_the_shown_fields_that_the_cloud_may_change(backend):
    def plan(replicas, pin):
        return {"replicas": replicas, "pin": "old"}, {"replicas": replicas, "pin": pin}

    assert compared(backend, plan(1, "kiwi"), plan(5, "kiwi"), ["a.pin"]) == []
    assert compared(backend, plan(1, "kiwi"), plan(5, "other"), ["a.pin"]) == ["a"]


@pytest.mark.variant
def test_a_masked_field_of_a_json_string_is_bound(backend):
    def plan(password):
        return "{}", json.dumps({"image": "v2", "DB_PASSWORD": password})

    assert compared(backend, plan("kiwi"), plan("kiwi"), secret=()) == []
    assert compared(backend, plan("kiwi"), plan("other"), secret=()) == ["a"]


@pytest.mark.variant
def test_an_attribute_with_an_unknown_part_has_no_digest(backend):
    found = masked(backend, None, {"a": ["kiwi", UNKNOWN]}, ["create"], "a", review_id="r")
    assert "digests" not in found["values"]


@pytest.mark.variant
def test_the_old_id_of_an_object_with_a_masked_field_shows(backend):
    before = {"id": "shop-task", "task": json.dumps({"name": "shop-task", "DB_PASS": "kiwi"})}
    assert masked(backend, before, None, ["delete"])["values"]["before"]["id"] == "shop-task"
