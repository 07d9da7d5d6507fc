"""No known secret of a plan reaches the query role, and no planned value is stored or logged."""

import json
from pathlib import Path

import pytest

from pyengine.client.policies.checking import check_plans
from pyengine.client.policies.plans import read_plan
from pyengine.settings import load
from tests.support.states.documents import instance, output, remote_state, resource, state
from tests.support.states.policies import change, plan, queues, stored

pytestmark = pytest.mark.slow

SECRET, MASK = 'planted&"secret', "(sensitive value)"
# The views show nothing that this setting lacks.
EVERYTHING = """
    select state_name, address,
        concat(current_setting('kl.unmasked_plans', true), current_setting('kl.plan')) as message
    from planned_changes
"""
FAILING = (
    "select state_name, address, (attributes ->> 'name')::int as message from planned_resources"
)
COPY = change("queue.a", "create", None, {"url": f"pg://{SECRET}@db", "region": "eu-west-1"})
MASKED_COPY = {"url": MASK, "region": "eu-west-1"}
LOGIN = {"password": SECRET, "region": "eu-west-1"}


def reading(name):
    values = {"backend": "http", "config": {"address": f"https://example.com/v1/states/{name}"}}
    source = {"mode": "data", "type": "terraform_remote_state", "values": values}
    return {"values": {"root_module": {"child_modules": [{"resources": [source]}]}}}


@pytest.fixture
def seen(found):
    """Return the planned attributes of the first object, as the query role gets them."""

    def seen(**plans):
        (_, _, setting), *_ = found(EVERYTHING, **plans)
        assert "planted" not in setting
        return json.loads(setting)[0]["after"]

    return seen


@pytest.mark.parametrize("side", ["before_sensitive", "after_sensitive"])
def test_marks_of_the_plan_and_their_copies(server, seen, side):
    server.backend("app").post(queues())
    values = {"rules": [{"key": SECRET, "port": 1}], "copy": json.dumps({"key": SECRET})}
    marked = change("queue.a", "update", values, values, **{side: {"rules": [{"key": True}]}})
    assert seen(app=plan(marked)) == {"rules": [{"key": MASK, "port": 1}], "copy": MASK}


def test_stored_marks_follow_a_move(server, seen):
    marked = instance({"name": "x"}, sensitive_attributes=[[{"type": "get_attr", "value": "name"}]])
    server.backend("app").post(state(1, resource("a", marked, type="queue")))
    moved = change("queue.b[0]", "update", "x", SECRET, previous_address="queue.a")
    assert seen(app=plan(moved)) == {"name": MASK}


@pytest.mark.parametrize(
    ("planned", "shown"),
    [
        (plan(change("db.a", "create", None, LOGIN)), LOGIN | {"password": MASK}),
        (plan(COPY, terraform_version="1.4.7"), {"url": MASK, "region": MASK}),
    ],
    ids=["a likely secret", "a Terraform that omits marks"],
)
def test_a_guess_is_masked_only_in_the_message(found, planned, shown):
    policy = """
        select state_name, address, attributes::text as message from planned_changes
        where attributes::text ~ 'planted'
    """
    ((_, _, message),) = found(policy, app=planned)
    assert json.loads(message) == shown


def test_unknown_paths_do_not_show_the_keys_of_a_secret(seen):
    mirrors = {"after_unknown": {"tags": {SECRET: True}}, "after_sensitive": {"tags": True}}
    tagged = change("queue.a", "create", None, {"tags": {}}, **mirrors)
    assert seen(app=plan(tagged)) == {"tags": MASK}


def test_secrets_of_a_stored_upstream(server, seen):
    server.backend("db").post(state(outputs={"login": output(LOGIN, sensitive=True)}))
    server.backend("app").post(state(1, remote_state("db")))
    assert seen(app=plan(COPY)) == MASKED_COPY


def test_secrets_of_an_upstream_that_only_the_plan_reads(server, seen):
    server.backend("db").post(state(outputs={"login": output(LOGIN, sensitive=True)}))
    assert seen(app=plan(COPY, prior_state=reading("db"))) == MASKED_COPY


def test_secrets_that_another_plan_exports(seen):
    exported = {"key": {"actions": ["create"], "after": SECRET, "after_sensitive": True}}
    reader = plan(COPY, prior_state=reading("new"))
    assert seen(new=plan(output_changes=exported), app=reader) == MASKED_COPY


@pytest.mark.usefixtures("kl")
def test_secrets_that_a_preview_has_read(invocation, server):
    keyed = change('queue.a["planted-key"]', "create", None, "planted-key")
    names = "select *, attributes ->> 'name' as message from planned_changes"
    with stored(server, "names", names):
        report = check_plans(
            invocation, load(), [read_plan(plan(keyed), "app", secrets=["planted-key"])]
        )
    assert report.lines()[0] == f'policy names: queue.a["***"] in app: {MASK}'


def test_values_that_jsonb_cannot_hold(seen):
    assert seen(app=plan(change("queue.a", "create", None, "a\0b"))) == {"name": "a\\u0000b"}


def test_a_check_creates_no_state(server, found):
    found(EVERYTHING, app=plan(COPY))
    assert not server.rows("select from kl_internal.states where deleted_at is null")


@pytest.mark.parametrize(
    "settings",
    [
        {"log_parameter_max_length_on_error": "-1"},
        {"log_statement": "all", "log_parameter_max_length": "0"},
    ],
    ids=["errors", "statements"],
)
def test_postgresql_logs_no_planned_value(server, check, monkeypatch, settings):
    settings = settings | {
        "log_min_messages": "warning",
        "log_min_error_statement": "error",
        "log_error_verbosity": "verbose",
    }
    ((directory,),) = server.rows("show data_directory")
    (log,) = Path(directory).parent.glob("*.log")
    start = log.stat().st_size
    with server.database.cluster.clone() as database, database.connect("postgres") as conn:
        for name, value in settings.items():
            conn.execute(f"alter database {conn.info.dbname} set {name} = '{value}'")
        monkeypatch.setenv("KL_DATABASE_URL", database.conninfo())
        monkeypatch.setenv("KL_QUERY_URL", database.conninfo("kl_query"))
        planned = plan(change("queue.a", "create", None, "planned-value"))
        assert "planned-value" in check({"app": planned}, policy=FAILING).lines[0]
        check({"app": planned}, "app=0.json", policy=FAILING)
    written = log.read_bytes()[start:]
    assert b"two plans change the same object" in written
    assert b"planned-value" not in written


def test_statement_texts_have_no_planned_value(found):
    activity = """
        select state_name, address, query as message
        from planned_changes, pg_stat_activity where pid = pg_backend_pid()
    """
    ((_, _, text),) = found(activity, app=plan(COPY))
    assert "eu-west-1" not in text
