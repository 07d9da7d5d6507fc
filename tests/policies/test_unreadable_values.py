"""A mandatory policy never passes a change that it could not read."""

from pathlib import Path

import pytest

from tests.support.states.documents import instance, resource, state
from tests.support.states.policies import TAKEN, change, plan, queues, stored

pytestmark = pytest.mark.slow

SELECT = "select state_name, address, 'no' as message from planned_resources where "
PRIVATE = SELECT + "properties ->> 'acl' = 'public'"
SENSITIVE = change("bucket.a", "create", None, {"acl": "public"}, after_sensitive={"acl": True})
UNKNOWN = change("bucket.a", "create", None, {}, after_unknown={"acl": True})
LATER = {"references": ["random_pet.a.id", "random_pet.a"]}
TOKEN = "k7Qx9Lm2Vb8Rt4Zp6Hn3"


def configured(unknown, expressions, after=None, **top):
    """Return the plan of a new bucket whose block has these expressions."""
    marks = {"rule": [{} for _ in (after or {}).get("rule", ())]}  # Terraform lists collections
    new = change(
        "bucket.a", "create", None, after or {}, after_unknown=unknown, after_sensitive=marks
    )
    module = {"resources": [{"address": "bucket.a", "expressions": expressions}]}
    return plan(new, configuration={"root_module": module}, **top)


@pytest.fixture
def effects(server, check):
    """Return whether each listed value stops the plan, by its path."""
    server.backend("app").post(queues())

    def effects(policy, planned):
        done = check({"app": planned}, "-json", policy=policy)
        (result,) = done.json["policies"]
        assert result["error"] is None
        found = {value["path"]: value["stops"] for value in result["unchecked"]}
        assert done.exit_code == (3 if any(found.values()) else 0)
        return found

    return effects


@pytest.mark.variant
@pytest.mark.parametrize(
    ("changed", "problem", "way_on"),
    [(SENSITIVE, "sensitive", "nonsensitive()"), (UNKNOWN, "unknown", "root module")],
)
def test_a_stop_names_the_value_and_the_ways_on(server, check, changed, problem, way_on):
    with stored(server, "private", PRIVATE):
        done = check({"app": plan(changed)})
        ignored = check({"app": plan(changed)}, "-ignore-policy=private")
    assert (done.exit_code, ignored.exit_code) == (3, 0)
    stop, *others = done.lines
    assert stop.startswith(f"policy private: bucket.a in app: cannot read acl, which is {problem}")
    assert way_on in stop
    assert not [line for line in others if "could not check" in line]


def test_an_advisory_policy_gets_a_notice(server, check):
    with stored(server, "private", PRIVATE, advisory=True):
        done = check({"app": plan(SENSITIVE)})
    assert done.lines[0] == "policy private could not check acl of bucket.a in app (masked)"
    assert done.lines[-1] == "1 policy, 0 new violations, 1 unchecked value."


@pytest.mark.parametrize(
    ("changed", "addition", "stops"),
    [
        (SENSITIVE, "and properties ->> 'acl' <> '(sensitive value)'", True),
        (
            SENSITIVE,
            "and unknown_paths = '{}' and properties ->> 'acl' <> '(sensitive value)'",
            False,
        ),
        (
            SENSITIVE,
            "and unknown_paths = '{}' and properties ->> 'acl' !~~ '%sensitive value%'",
            False,
        ),
        (SENSITIVE, "-- '(sensitive value)'", True),
        (SENSITIVE, "and name <> 'it may expose sensitive values'", True),
        (SENSITIVE, "and not 'acl' = any (unknown_paths)", True),
        (UNKNOWN, "and not 'acl' = any (unknown_paths)", False),
        (UNKNOWN, "/* unknown_paths */", True),
        (UNKNOWN, "and properties ->> 'acl' <> '(sensitive value)'", True),
    ],
)
def test_a_policy_may_handle_a_kind_of_value_itself(effects, changed, addition, stops):
    assert effects(f"{PRIVATE} {addition}", plan(changed)) == {"acl": stops}


@pytest.mark.parametrize(("acl", "stops"), [("private", False), ("public", True)])
def test_only_a_changed_sensitive_value_stops(effects, acl, stops):
    before, after = {"acl": "private", "size": 1}, {"acl": acl, "size": 2}
    update = change("bucket.a", "update", before, after, after_sensitive={"acl": True})
    assert effects(PRIVATE, plan(update)) == {"acl": stops}


def test_a_removal_changes_every_value(effects):
    policy = (
        "select *, 'no' as message from planned_changes where previous_attributes ->> 'keep' = 'y'"
    )
    removal = change("bucket.a", "delete", {"keep": "y"}, before_sensitive={"keep": True})
    assert effects(policy, plan(removal)) == {"keep": True}


@pytest.mark.parametrize(
    ("expressions", "after", "expected"),
    [
        pytest.param({"acl": LATER}, {}, {"acl": True}, id="reference"),
        pytest.param({"acl": {}}, {}, {"acl": True}, id="function"),
        pytest.param({"acl": {"references": ["var.given"]}}, {}, {"acl": True}, id="variable"),
        pytest.param({}, {}, {}, id="absent"),
        pytest.param({"acl": {"constant_value": None}}, {}, {}, id="null"),
        pytest.param({"acl": {"references": ["var.null"]}}, {}, {"acl": True}, id="maybe null"),
        pytest.param({"acl": LATER}, {"acl_prefix": "a"}, {}, id="alternative"),
    ],
)
def test_only_what_the_configuration_sets_is_named(effects, expressions, after, expected):
    variables = {"null": {"value": None}, "given": {"value": "a"}}
    planned = configured({"acl": True}, expressions, after, variables=variables)
    assert effects(PRIVATE, planned) == expected


@pytest.mark.parametrize(
    ("blocks", "expected"),
    [
        pytest.param({}, {"rule.1.port": True}, id="dynamic"),
        pytest.param({"rule": [{}]}, {"rule.1.port": True}, id="static and dynamic"),
        pytest.param({"rule": [{"port": LATER}, {}]}, {"rule.1.port": True}, id="static"),
        pytest.param({"rule": [{}, {}]}, {}, id="computed"),
    ],
)
def test_nested_blocks(effects, blocks, expected):
    planned = configured({"rule": [{}, {"port": True}]}, blocks, {"rule": [{}, {}]})
    assert effects(SELECT + "properties @? '$.rule[*].port ? (@ == 22)'", planned) == expected


@pytest.mark.parametrize(
    ("block", "exit_code"),
    [
        ('"a" {\n dynamic "rule" {\n for_each = later.a.ports\n content {}\n }\n}', 3),
        ('"a" {\n dynamic "rule" {\n for_each = []\n content {}\n }\n}', 0),
        ('"a" {}', 0),
        ('"a" {}\nmodule "uninstalled" { source = "./m" }', 3),
    ],
)
@pytest.mark.parametrize(
    ("root", "file"),
    [("app", "app/plan.json"), pytest.param(".", "plans/app.json", marks=pytest.mark.variant)],
)
@pytest.mark.usefixtures("effects")
def test_a_named_plan_gets_its_dynamic_blocks_from_the_files(kl, root, file, block, exit_code):
    Path(root, ".terraform").mkdir(parents=True, exist_ok=True)
    Path(root, "main.tf").write_text(f'resource "bucket" {block}\n')
    Path(file).parent.mkdir(exist_ok=True)
    Path(file).write_bytes(configured({"rule": True}, {}))
    Path("draft.sql").write_text(SELECT + "properties @? '$.rule[*].port ? (@ == 22)'")
    assert kl("check", f"app={file}", "-policy=draft.sql").exit_code == exit_code


def test_without_the_files_an_unknown_collection_may_be_a_dynamic_block(check):
    policy = SELECT + "properties @? '$.rule[*].port ? (@ == 22)'"
    done = check({"app": configured({"rule": True}, {})}, policy=policy)
    assert done.exit_code == 3
    assert "Run kl check in the initialized root module" in done.lines[0]


@pytest.mark.parametrize("name", ["vpc_id", "subnet_ids", "role_arn", "bucket", "arn"])
def test_an_identifier_of_unknown_origin_stops(effects, name):
    policy = SELECT + f"properties ->> '{name}' = 'a'"
    assert effects(policy, configured({name: True}, {name: LATER})) == {name: True}


@pytest.mark.parametrize(
    ("condition", "is_read"),
    [
        ("properties -> 'labels' ->> 'team' = 'b'", False),
        ("properties #>> '{labels,team}' = 'b'", False),
        ("properties #>> '{labels,build}' = 'b'", True),
        ("properties -> 'labels' ->> name = 'b'", True),
        ("properties #>> '{labels,team}' = 'b' or properties -> 'labels' = '{}'", True),
    ],
)
def test_another_key_of_a_map_is_not_read(effects, condition, is_read):
    planned = configured({"labels": {"build": True}}, {"labels": LATER}, {"labels": {"team": "a"}})
    assert effects(SELECT + condition, planned) == ({"labels.build": True} if is_read else {})


@pytest.mark.parametrize("marks", ["after_unknown", "after_sensitive"])
def test_the_column_tags(effects, marks):
    after = {"tags": {"owner": "ann"}} if marks == "after_sensitive" else {}
    new = change("aws_vpc.a", "create", None, after, **{marks: {"tags": True}})
    policy = SELECT + "not tags ? 'owner'"
    assert effects(policy, plan(new)) == {"tags": True}
    assert effects(f"{policy} and tags_status = 'known'", plan(new)) == {"tags": True}


@pytest.mark.variant
@pytest.mark.parametrize("secret", [TOKEN, "correct-horse"])
@pytest.mark.parametrize(
    "message", ["script", "upper(split_part(script, '=', 2))", "script::integer"]
)
def test_a_policy_sees_through_guesses_and_its_text_does_not(check, secret, message):
    policy = f"""
        select state_name, address, {message} as message
        from planned_changes, concat(attributes ->> 'script') as script where script ~ 'sudo'
    """
    harmless = change("host.a", "create", None, {"script": f"run DB_PASSWORD={secret}"})
    assert check({"app": plan(harmless)}, policy=policy).exit_code == 0

    bad = change("host.a", "create", None, {"script": f"sudo DB_PASSWORD={secret}"})
    done = check({"app": plan(bad)}, "-summary=check.md", policy=policy)
    assert done.exit_code != 0
    assert "(sensitive value)" in done.lines[0]
    assert secret.lower() not in (str(done.lines) + Path("check.md").read_text()).lower()


def test_a_message_does_not_show_the_password_of_an_option(found):
    policy = """
        select state_name, address, split_part(attributes ->> 'script', ' ', 3) as message
        from planned_changes
    """
    new = change("host.a", "create", None, {"script": "run --password treetop"})
    assert found(policy, app=plan(new)) == [("app", "host.a", "(sensitive value)")]


def test_no_column_shows_a_guessed_secret(found):
    policy = """
        select secret as state_name, secret as address, secret as message
        from planned_changes, concat((attributes ->> 'env')::jsonb ->> 'api_token') as secret
    """
    new = change("host.a", "create", None, {"env": '{"api_token": "correct-horse-4711"}'})
    assert found(policy, app=plan(new)) == [("(sensitive value)",) * 3]


def test_a_plan_unmasks_no_stored_object(server, found):
    values = {"script": f"join {TOKEN}", "db_password": "correct-horse"}
    kept = state(1, resource("kept", instance(values), type="host"))
    server.backend("app").post(kept)
    server.backend("other").post(kept)
    policy = f"""
        select state_name, address, 'seen' as message from planned_resources
        where attributes::text ~ '{TOKEN}|correct-horse' and exists (table planned_changes)
    """
    new = change("host.new", "create", None, values)
    assert found(policy, app=plan(new)) == [("app", "host.new", "seen")]


def test_a_comparison_with_a_hidden_word_of_a_stored_object_is_named(server, effects):
    server.backend("shop").post(queues(a="jobs"))
    block = resource("a", instance({"script": f"join {TOKEN}"}), type="queue")
    server.backend("other").post(state(1, block))
    planned = plan(change("queue.new", "create", None, {"script": f"join {TOKEN}"}))
    assert effects(TAKEN.replace("'name'", "'script'"), planned) == {"script": False}
    # No stored value matters to a policy that judges each object by itself.
    assert effects(SELECT + "type = 'queue' and attributes ->> 'script' ~ 'sudo'", planned) == {}
