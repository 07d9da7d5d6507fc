"""A commit that is an edit: what it may change, what stays masked, and that it is no apply."""

import json

import pytest

from tests.support.servers.engine import ask, begin, delta
from tests.support.states.documents import instance, output, remote_state, resource, state

pytestmark = pytest.mark.slow

ADDRESS, SOURCE = "edited_thing.a", "example.com/acme/edited"
SECRET, NEW_SECRET, MASK = "made-up-Sunshine", "another-Sunshine", "(sensitive value)"
MARKED = {"sensitive_attributes": [[{"type": "get_attr", "value": "key"}]]}


def thing(attributes, name="a", **members):
    return resource(
        name, instance(attributes, **members), type="edited_thing", provider=f'provider["{SOURCE}"]'
    )


def call(backend, function, **arguments):
    return backend.server.call(function, state=backend.name, **arguments)


def preview(backend, edited):
    version_id = ask(backend, "state/resolve")["version_id"]
    return call(backend, "preview_edit", address=ADDRESS, version_id=version_id, resources=[edited])


def edit(backend, *edited, expected=200, **members):
    run = begin(backend, "*")
    base = ask(backend, "state/resolve")["serial"]
    body = {"base_serial": base, "delta": delta(*edited, **members), "edit": True}
    response = run.ask("state/commit", expected, **body)
    assert run.ask("state/commit", expected, **body) == response  # a retry
    run.end()
    return response


def refresh(backend, *changed, gone=()):
    run_id = call(backend, "begin_refresh")["run_id"]
    results = {"gone": gone, "upgraded": [], "checked": 1, "resources": changed}
    call(backend, "commit_refresh", run_id=run_id, **results)


def cache_schema(backend, block):
    query = "select kl.cache_provider_schema(%(source)s, '1', '{}', %(types)s, p_state => %(name)s)"
    types = json.dumps({"edited_thing": {"version": 0, "block": block}})
    backend.server.as_kl_server(query, source=SOURCE, types=types, name=backend.name)


def select(backend, columns, view):
    return backend.rows(f"select {columns} from kl.{view} where state_name = %(name)s")


def shown(backend):
    views = ("resources", "resource_history", "resource_changes")
    return str([select(backend, "*", view) for view in views])


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        ("1", 1, '"x" must be a JSON string, not a JSON number'),
        ([], {}, '"x" must be a JSON array'),
        (["a"], ["a", 1], '"x[1]" must be a JSON string'),
        ({"a": "x"}, {"b": []}, '"x.b" must be a JSON string'),
        ([{"port": 1}], [{"port": 1}, {"prot": 1}], '"x[1].prot" is an unknown attribute'),
        ({"a": 1, "b": ""}, {"c": 1}, '"x.c" is an unknown attribute'),
        ({"value": 1, "type": "number"}, 2, "a value and its type"),
        ({"value": 1, "type": "number"}, {"value": 1, "type": "int"}, "a value and its type"),
        ({"value": 1, "type": "number"}, {"value": 1, "type": "bool"}, "must be a JSON boolean"),
        ({"value": 1, "type": "number"}, {"value": [1], "type": ["tuple", []]}, "as many elements"),
        ({"value": 1, "type": "number"}, {"value": [1], "type": ["list", "number"]}, None),
        ([{"type": "A", "value": "x"}], [{"type": "B", "value": None}] * 2, None),
        ({"a": "x"}, {"b": "y"}, None),
    ],
)
def test_a_value_keeps_the_type_of_the_stored_one(backend, old, new, problem):
    backend.post(state(1, thing({"x": old})))
    if problem:
        assert problem in edit(backend, thing({"x": new}), expected=400)["message"]
    else:
        assert edit(backend, thing({"x": new}))["committed_serial"] == 2


def test_a_schema_gives_null_and_empty_values_a_type(each_service):
    backend, empty = each_service.backend(), {"size": None, "rule": []}
    backend.post(state(1, thing(empty)))
    filled = thing({"size": 1, "rule": [{"size": 2}]})
    assert preview(backend, filled)["unchecked"] == ["rule[0]", "size"]

    sized = {"attributes": [{"name": "size", "type": "number"}]}
    rule = {"type_name": "rule", "nesting": "SET", "block": sized}
    cache_schema(backend, sized | {"block_types": [rule]})
    assert preview(backend, filled)["unchecked"] == []
    for path, wrong in {"size": {"size": "1"}, "rule[0].x": {"rule": [{"x": 1}]}}.items():
        assert edit(backend, thing(empty | wrong), expected=400)["details"]["attribute"] == path


def test_an_edit_does_not_contradict_the_identity(each_service):
    backend, identity = each_service.backend(), {"name": "a", "region": "north", "zone": None}
    old = {"id": "a", "name": "a", "note": "a", "region": "wrong", "zone": None}
    backend.post(state(1, thing(old, identity=identity)))
    for name in ("id", "name"):
        refusal = edit(backend, thing(old | {name: "b"}, identity=identity), expected=400)
        assert f'"{name}" is part of the object\'s identity' in refusal["message"]
    repaired = thing(old | {"note": "b", "region": "north", "zone": "1"}, identity=identity)
    assert edit(backend, repaired)["committed_serial"] == 2


def test_terraform_data_needs_no_schema(backend):
    backend.post(state(1, resource("a", instance({"input": None}))))
    refusal = edit(backend, resource("a", instance({"input": "x"})), expected=400)
    assert "a value and its type" in refusal["message"]


@pytest.mark.parametrize(
    ("edited", "members"),
    [
        ([thing({"key": "x"})], {}),
        ([thing({"key": "x"}, dependencies=["a.b"], **MARKED)], {}),
        ([thing({"key": "x"}, "new")], {}),
        ([], {"delete_set": [ADDRESS]}),
        ([], {"output_delete_set": ["url"]}),
        ([], {"output_writes": {"new": output("x")}}),
    ],
)
def test_an_edit_changes_only_attributes(backend, edited, members):
    backend.post(state(1, thing({"key": "x"}, **MARKED), outputs={"url": output("x")}))
    assert edit(backend, *edited, expected=400, **members)["message"].startswith("an edit")


def test_an_edit_is_a_delta_from_an_unchanged_base(backend):
    for serial in (1, 2):
        backend.post(state(serial, thing({"x": serial})))
    run = begin(backend, ADDRESS)
    stale = run.ask("state/commit", 409, base_serial=1, delta=delta(thing({"x": 3})), edit=True)
    assert stale["error"] == "state_serial_conflict"
    whole = {"mode": "snapshot", "raw_state": state(3), "base_serial": 2}
    assert run.ask("state/commit", 400, edit=True, **whole)["details"]["pointer"] == "/edit"


@pytest.mark.parametrize(
    "changed",
    [
        {"key": NEW_SECRET},
        {"key": None, "note": f"was {SECRET}"},
        {"urls": [f"pg://{NEW_SECRET}@db"]},
        {"env": {"renamed": "third-Sunshine"}},
    ],
)
def test_copies_of_a_secret_stay_masked(each_service, changed):
    backend = each_service.backend()
    attributes = {"id": "visible", "key": SECRET, "urls": [f"pg://{SECRET}@db"], "note": ""}
    attributes["env"] = {"password": "third-Sunshine"}
    backend.post(state(1, thing(attributes, **MARKED)))
    edited, before = thing(attributes | changed, **MARKED), shown(backend)
    changes = str(preview(backend, edited)["changes"])
    assert MASK in changes
    assert "Sunshine" not in changes
    assert shown(backend) == before
    edit(backend, edited)
    assert "Sunshine" not in shown(backend)
    assert select(backend, "attributes ->> 'id'", "resources") == [("visible",)]
    assert call(backend, "verify_state") == []


@pytest.mark.parametrize("empty", [None, []])
def test_a_new_block_is_masked_until_a_schema_knows_it(each_service, empty):
    backend = each_service.backend()
    backend.post(state(1, thing({"set": empty})))
    edited = thing({"set": [{"name": "visible", "value": SECRET}]})
    assert SECRET not in str(preview(backend, edited))
    edit(backend, edited)
    assert SECRET not in shown(backend)

    known = [{"name": "name", "type": "string"}, {"name": "value", "sensitive": True}]
    nested = {"type_name": "set", "nesting": "LIST", "block": {"attributes": known}}
    cache_schema(backend, {"block_types": [nested]})
    assert select(backend, "attributes -> 'set'", "resources") == [
        ([{"name": "visible", "value": MASK}],)
    ]


def test_new_keys_and_elements_hide_nothing(backend):
    backend.post(state(1, thing({"note": None, "tags": {}, "rule": [{"to": "a"}]})))
    edited = {"note": "x", "tags": {"a": "x"}, "rule": [{"to": "a"}, {"to": "b"}]}
    edit(backend, thing(edited))
    assert select(backend, "attributes", "resources") == [(edited,)]


@pytest.mark.parametrize(("version", "shown_id"), [("1.5.7", "visible"), ("0.14.11", MASK)])
def test_an_object_of_an_old_terraform_stays_masked(backend, version, shown_id):
    attributes = {"id": "visible", "key": SECRET, "url": f"pg://{SECRET}@db", "note": None}
    backend.post(state(1, thing(attributes), terraform_version=version))
    upgrade = begin(backend, "edited_thing.b")
    upgrade.commit(delta(thing({}, "b"), terraform_version="1.11.4"))
    upgrade.end()
    edited = thing(attributes | {"key": NEW_SECRET, "note": "third-Sunshine"})
    edit(backend, edited, terraform_version="1.15.0")
    assert backend.get().json()["terraform_version"] == "1.11.4"
    assert "Sunshine" not in shown(backend)

    known = [{"name": name, "type": "string"} for name in ("id", "url")]
    cache_schema(backend, {"attributes": [*known, {"name": "key", "sensitive": True}]})
    assert "Sunshine" not in shown(backend)
    assert (ADDRESS, shown_id) in select(backend, "address, attributes ->> 'id'", "resources")


@pytest.mark.quick
def test_a_typed_secret_of_another_state_is_masked(backend):
    upstream = backend.server.backend()
    upstream.post(state(1, outputs={"password": output(SECRET, sensitive=True)}))
    backend.post(state(1, remote_state(upstream.name), thing({"x": None})))
    changes = preview(backend, thing({"x": SECRET}))["changes"]
    assert changes == [{"path": "x", "old": None, "new": MASK}]
    edit(backend, thing({"x": SECRET}))
    assert SECRET not in shown(backend)


@pytest.mark.quick
def test_an_edit_is_no_apply(backend):
    backend.post(state(1, thing({"x": 1})))
    begin(backend).end("failed")
    edit(backend, thing({"x": 2}))
    assert select(backend, "status", "apply_runs") == [("failed",)]
    assert select(backend, "status", "failed_applies") == [("failed",)]
    assert select(backend, "last_write_source, age", "freshness") == [("edit", None)]


def test_a_run_that_applies_and_edits_is_an_apply(backend):
    backend.post(state(1, thing({"x": 1})))
    run = begin(backend, ADDRESS)
    run.commit(delta(thing({"x": 2})))
    run.ask("state/commit", base_serial=2, delta=delta(thing({"x": 3})), edit=True)
    assert select(backend, "committed_serial", "apply_runs") == [(3,)]


def test_no_receipt_rests_on_an_edit(backend):
    def record():
        receipt = {"address": ADDRESS, "digest": "block", "reads": [f"{ADDRESS} "]}
        version_no = backend.versions()
        call(backend, "record_receipts", version_no=version_no, receipts=[receipt], refreshed=False)

    def objections():
        found = call(backend, "unmatched_receipts", digests=["block"], refresh=True)
        return [row["reason"] for row in found]

    backend.post(state(1, thing({"x": 1})))
    refresh(backend)
    record()
    assert objections() == []
    edit(backend, thing({"x": 2}))
    assert objections() == ["state"]
    record()
    assert objections() == ["unread"]


@pytest.fixture
def drifted(each_service):
    """A state in which a refresh has found x changed from 1 to 2."""
    backend = each_service.backend()
    backend.post(state(1, thing({"x": 1})))
    refresh(backend, thing({"x": 2}))
    return backend


def test_drift_outlasts_an_edit_its_rollback_and_a_prune(drifted):
    before = select(drifted, "*", "current_resource_drift")
    assert len(before) == 1
    edit(drifted, thing({"x": 1}))
    assert select(drifted, "*", "current_resource_drift") == before
    call(drifted, "rollback_state", to="previous", apply=True)
    refresh(drifted)
    drifted.server.rows(
        "select kl.prune_state(%(name)s, '0 s', p_apply => true)", name=drifted.name
    )
    assert select(drifted, "*", "current_resource_drift") == before


@pytest.mark.parametrize(("edited", "found"), [(1, 1), (1, 2), (3, 3), (3, 1), (3, 4)])
def test_the_next_refresh_decides_about_edited_drift(drifted, edited, found):
    edit(drifted, thing({"x": edited}))
    refresh(drifted, thing({"x": found}))
    expected = [] if found == 1 else [([{"path": "x", "old": 1, "new": found}],)]
    assert select(drifted, "changes", "drift") == expected


def test_a_corrected_id_ends_a_deletion_once_the_provider_finds_it(backend):
    backend.post(state(1, thing({"id": "wrong"})))
    refresh(backend, gone=call(backend, "required_providers", version="v1")[0]["objects"])
    edit(backend, thing({"id": "right"}))
    assert select(backend, "drift_kind", "drift") == [("deleted",)]
    refresh(backend)
    assert select(backend, "settled_by", "drift_history") == [("refresh",)]


def test_undoing_an_edit_of_the_id_replaces_nothing(each_service):
    backend = each_service.backend()
    replaced = backend.post(state(1, thing({"id": "first", "size": 1}))).json()["version_id"]
    unedited = backend.post(state(2, thing({"id": "second", "size": 1}))).json()["version_id"]
    first_seen = select(backend, "first_seen_at", "inventory")
    edit(backend, thing({"id": "typo", "size": 1}))
    refresh(backend, thing({"id": "typo", "size": 2}))
    call(backend, "rollback_state", to=unedited, apply=True)
    assert select(backend, "first_seen_at", "inventory") == first_seen

    edit(backend, thing({"id": "typo", "size": 1}))
    call(backend, "rollback_state", to=replaced, apply=True)
    changes = sorted(select(backend, "version_no, source, action", "resource_changes"))
    undone = [action for _, source, action in changes if source == "rollback"]
    assert undone == ["updated", "replaced"]
    assert call(backend, "verify_state") == []
