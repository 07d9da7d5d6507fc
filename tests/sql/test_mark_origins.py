"""Which outputs of another state mask a reader."""

import base64
import json
import uuid
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import pytest

from tests.support.processes.waiting import wait_for
from tests.support.servers.service import running_server
from tests.support.servers.together import write_together
from tests.support.servers.writing import put
from tests.support.states.documents import (
    instance,
    lock_info,
    output,
    remote_state,
    resource,
    state,
)
from tests.support.states.masked_readers import SECRET, app, db, masked, rows
from tests.support.states.readers import marks

pytestmark = pytest.mark.slow

BLOCK = "data.terraform_remote_state.upstream"


@pytest.fixture
def database(newest_cluster):
    with newest_cluster.clone() as clone:
        yield clone


def reads(*outputs, known=True):
    instances = {BLOCK: "db"} if known else None
    return json.dumps([{"block": BLOCK, "outputs": outputs or None, "instances": instances}])


def record(database, *outputs, complete=True, slice_name="", known=True):
    query = "select kl.record_state_reads('app', %s, %s, %s)"
    rows(database, query, reads(*outputs, known=known), complete, slice_name)


def kl_apply(database, document, *outputs):
    """Write as kl apply does. Without outputs, it fails to record them."""
    run = uuid.uuid4()
    begin = "select kl.begin_scoped_apply('app', %s, 'full-trunk-fallback', '', 'ann', 'ann@ci-1')"
    rows(database, begin, run)
    if outputs:
        record(database, *outputs, complete=False)
    lock = lock_info(f"lock-{run}")
    rows(database, "select kl.lock_state('app', %s)", json.dumps(lock))
    put(database, "app", document, source="http_backend", lock_id=lock["ID"])
    rows(database, "select kl.unlock_state('app', %s)", lock["ID"])
    rows(database, "select kl.finish_scoped_apply('app', %s, 'committed')", run)


@pytest.fixture
def known(database):
    """A reader that is known to use only the host, with a value of a sensitive output."""
    put(database, "app", app(engine="postgres"))
    record(database, "host")
    put(database, "db", db(user="postgres", password=SECRET))
    assert masked(database) == set()
    return database


def test_plain_terraform_may_use_any_output(known):
    put(known, "app", app(2, engine="postgres", new=SECRET))
    assert masked(known) == {"engine", "new"}


def test_a_plain_write_that_only_removes_ends_the_knowledge_for_later_secrets(database):
    put(database, "app", app(a=SECRET, gone=SECRET))
    record(database, "host")
    put(database, "app", app(2, a=SECRET))
    put(database, "db", db(password=SECRET))
    assert masked(database) == {"a", "gone"}


def test_a_plain_write_of_a_slice_keeps_what_is_known_of_the_rest(database):
    put(database, "app", app(mine="postgres", theirs="postgres"))
    record(database, "host")
    put(database, "db", db(user="postgres"))
    addresses = ["terraform_data.mine"]
    rows(database, "select kl.create_slice('app', 'team', %s, p_permanent => true)", addresses)
    with running_server(database) as server:
        url = "/v1/states/app?slice=team"
        document = server.client.get(url).json()
        document |= {"serial": document["serial"] + 1, "outputs": {"new": output("x")}}
        server.client.post(url, json=document).raise_for_status()
    assert masked(database) == {"mine"}


@pytest.mark.parametrize(
    ("outputs", "expected"),
    [(["host"], set()), (["password"], {"b"}), ([], {"a", "b", "engine"})],
    ids=["unused", "used", "not recorded"],
)
def test_kl_apply_uses_the_outputs_that_it_has_recorded(known, outputs, expected):
    kl_apply(known, app(2, engine="postgres", a="postgres", b=SECRET), *outputs)
    assert masked(known) == expected


def locked_run(database, document, **arguments):
    named = "".join(f", {name} => %s" for name in arguments)
    begin = "select kl.begin_scoped_apply('app', %s, 'full-trunk-fallback', '', 'ann', 'ann@ci-1'"
    rows(database, f"{begin}{named})", uuid.uuid4(), *arguments.values())
    rows(database, "select kl.lock_state('app', %s)", json.dumps(lock_info("lock")))
    put(database, "app", document, source="http_backend", lock_id="lock")


def test_a_fallback_without_reads_keeps_what_is_known(known):
    locked_run(known, app(2, engine="postgres", new="other"), p_resources_planned=1)
    assert masked(known) == set()


def test_the_reads_in_the_run_of_an_older_client_vouch_for_no_write(known):
    locked_run(known, app(2, a=SECRET), p_info=f'{{"reads": {reads("host", known=False)}}}')
    assert masked(known) == {"a"}


def test_a_run_without_a_lock_vouches_for_no_write(known):
    """Its kl may have been killed long ago."""
    begin = "select kl.begin_scoped_apply('app', %s, 'full-trunk-fallback', '', 'ann')"
    rows(known, begin, uuid.uuid4())
    record(known, "host", complete=False)
    put(known, "app", app(2, a=SECRET), source="http_backend")
    assert "a" in masked(known)


@pytest.mark.parametrize(("outputs", "is_known"), [(["user"], True), ([], True), (["user"], False)])
def test_a_later_use_masks_the_stored_objects(known, outputs, is_known):
    record(known, *outputs, complete=False, known=is_known)
    assert masked(known) == {"engine"}
    record(known, "host")
    assert masked(known) == {"engine"}


def test_an_output_that_was_used_once_stays_used(database):
    put(database, "app", app(a=SECRET))
    record(database, "password")
    record(database, "host")
    put(database, "db", db(password=SECRET))
    assert masked(database) == {"a"}


def test_a_record_says_nothing_about_older_versions(database):
    put(database, "app", app(old=SECRET), app(2))
    record(database, "host")
    put(database, "db", db(password=SECRET))
    assert masked(database) == {"old"}


def test_a_partial_record_says_nothing_about_stored_objects(database):
    put(database, "app", app(a=SECRET))
    record(database, "host", complete=False)
    put(database, "db", db(password=SECRET))
    assert masked(database) == {"a"}


def test_the_record_of_a_slice_says_nothing_about_other_slices(database):
    put(database, "app", app(mine="postgres", theirs=SECRET))
    addresses = ["terraform_data.mine", BLOCK]
    rows(database, "select kl.create_slice('app', 'team', %s, p_permanent => true)", addresses)
    record(database, "host", slice_name="team")
    put(database, "db", db(user="postgres", password=SECRET))
    assert masked(database) == {"theirs"}


def test_a_copy_of_a_secret_that_plain_terraform_brought(known):
    put(known, "app", app(2, a=SECRET))
    kl_apply(known, app(3, a=SECRET, copy=SECRET), "host")
    assert masked(known) == {"a", "copy"}


def test_a_used_output_that_contains_an_unused_one(database):
    put(database, "app", app(a=SECRET))
    record(database, "settings")
    put(database, "db", db(password=SECRET, settings={"phrase": SECRET}))
    assert masked(database) == {"a"}


def encoded(text):
    return base64.b64encode(text.encode()).decode()


PEM = "-----BEGIN KEY-----\nMadeUpKeyOfWords\n-----END KEY-----"


@pytest.mark.parametrize("is_later", [False, True])
@pytest.mark.parametrize(
    ("secret", "used"),
    [
        (SECRET, f'"token": "{SECRET}"'),
        (PEM, "key: |\n  " + PEM.replace("\n", "\n  ")),
        ("made up/Sunshine", f"pg://app:{quote('made up/Sunshine')}@db"),
        (PEM, encoded(PEM)),
        (SECRET, encoded(f"a{SECRET}!")),
        (SECRET, {"file": encoded(f"a:{SECRET}")}),
    ],
    ids=["yaml", "indented", "url", "base64", "shifted", "field"],
)
def test_a_secret_that_is_taken_out_of_a_used_output(database, secret, used, is_later):
    put(database, "app", app(a=secret, engine="postgres"))
    record(database, "host", "used")
    if is_later:
        put(database, "db", db(token=secret, user="postgres"))
    put(database, "db", db(2, token=secret, user="postgres", used=used))
    assert masked(database) == {"a"}


@pytest.mark.parametrize("shared", [PEM + "\n", {"a": PEM + "\n"}, {"a": PEM}])
def test_a_trimmed_secret(database, shared):
    source = resource("a", instance({"x": PEM + "\n"}, sensitive_attributes=marks("x")))
    put(database, "db", db(1, source, pem=shared))
    put(database, "app", app(a=PEM))
    assert masked(database) == {"a"}


def read_two_states(database, middle_reads):
    """Store a reader that takes the password of db out of a URL of middle. Return those two."""
    other = remote_state("middle") | {"name": "middle"}
    put(
        database, "app", state(1, remote_state("db"), other, resource("a", instance({"x": SECRET})))
    )
    block = "data.terraform_remote_state.middle"
    blocks = json.loads(reads("host"))
    blocks.append({"block": block, "outputs": ["url"], "instances": {block: "middle"}})
    rows(database, "select kl.record_state_reads('app', %s, true)", json.dumps(blocks))
    url = output(f"pg://app:{SECRET}@db", sensitive=True)
    return {"db": db(password=SECRET), "middle": app(1, middle_reads, {"url": url})}


@pytest.mark.parametrize("order", [("db", "middle"), ("middle", "db")], ids="-".join)
@pytest.mark.parametrize("middle_reads", ["db", "elsewhere"])
def test_a_secret_inside_a_used_output_of_another_state(database, order, middle_reads):
    documents = read_two_states(database, middle_reads)
    for name in order:
        put(database, name, documents[name])
    assert masked(database) == {"a"}


@pytest.mark.parametrize("order", [("db", "middle"), ("middle", "db")], ids="-".join)
def test_two_unrelated_states_store_a_secret_at_the_same_moment(database, order):
    documents = read_two_states(database, "elsewhere")
    write_together(database, [(name, documents[name]) for name in order])
    assert masked(database) == {"a"}


def test_a_rollback_keeps_what_is_known(known):
    put(known, "app", app(2))
    rows(known, "select kl.rollback_state('app', 'v1', p_apply => true)")
    assert masked(known) == set()


@pytest.mark.parametrize(("target", "expected"), [(None, set()), ("other", {"moved"})])
def test_an_object_is_known_only_in_its_own_state(known, target, expected):
    put(known, "other", state(1))
    moves = json.dumps([{"address": "terraform_data.engine", "to": "terraform_data.moved"}])
    rows(known, "select kl.move_resources('app', %s, %s, true)", moves, target)
    assert masked(known, target or "app") == expected


@pytest.mark.parametrize(("is_known", "expected"), [(True, set()), (False, {"engine"})])
def test_a_refresh_keeps_what_is_known(database, is_known, expected):
    put(database, "app", app(engine="mysql"))
    record(database, "host", complete=is_known)
    put(database, "db", db(user="postgres"))
    with running_server(database) as server:
        run = server.call("begin_refresh", state="app")["run_id"]
        found = [resource("engine", instance({"x": "postgres"}))]
        nothing = {"gone": [], "upgraded": []}
        server.call(
            "commit_refresh", state="app", run_id=run, checked=1, resources=found, **nothing
        )
    assert masked(database) == expected


def test_a_rollback_may_bring_back_any_output(database):
    put(database, "app", app(a=SECRET), app(2, a="other"))
    record(database, "host")
    rows(database, "select kl.rollback_state('app', 'v1', p_apply => true)")
    rows(database, "select kl.prune_state('app', '0 seconds', true)")
    put(database, "db", db(password=SECRET))
    assert masked(database) == {"a"}


def test_a_new_use_and_a_new_secret_see_each_other(database):
    put(database, "app", app(a=SECRET))
    record(database, "host")
    waiting = (
        "select from pg_stat_activity"
        " where datname = current_database() and wait_event = 'advisory'"
    )
    with ThreadPoolExecutor() as pool, database.connect("postgres") as conn, conn.transaction():
        conn.execute("select kl.record_state_reads('app', %s)", [reads("password")])
        write = pool.submit(put, database, "db", db(password=SECRET))
        wait_for(lambda: rows(database, waiting))
    write.result()
    assert masked(database) == {"a"}


@pytest.mark.parametrize(
    "value",
    [
        json.dumps({"user": "postgres", "password": SECRET}),
        json.dumps({"user": "postgres", "phrase": "made-up-marked", "DB_PASS": SECRET}),
        json.dumps([{"user": "postgres", "inner": json.dumps({"apiKey": SECRET})}]),
        json.dumps({"user": "postgres", "tokens": {"ann": SECRET}}),
        {"user": "postgres", "client_secret": SECRET},
        {"secret_name": "postgres", "password": SECRET, "broken": "{not JSON", "deep": "[" * 99999},
    ],
    ids=["json", "upper case", "nested", "map", "object", "name"],
)
def test_fields_that_are_named_like_secrets(database, value):
    put(database, "db", db(login=value))
    put(database, "app", app(engine="postgres", a=SECRET))
    assert masked(database) == {"a"}


@pytest.mark.parametrize(
    ("stored", "shared"),
    [
        (SECRET, json.dumps({"user": "postgres", "phrase": SECRET})),
        (json.dumps({"user": "postgres", "password": SECRET}), {"a": "postgres", "b": SECRET}),
    ],
    ids=["encoded", "decoded"],
)
def test_a_marked_value_that_travels_as_json(database, stored, shared):
    source = resource("a", instance({"x": stored}, sensitive_attributes=marks("x")))
    put(database, "db", db(1, source, login=shared))
    put(database, "app", app(engine="postgres", a=SECRET))
    assert masked(database) == {"a"}


@pytest.mark.parametrize("marked", [[], marks("config")], ids=["derived", "by Terraform"])
def test_a_masked_address_hides_no_reader(database, marked):
    put(database, "prod/postgres", db(user="postgres"))
    reader = app(upstream="prod/postgres")
    reader["resources"][0]["instances"][0]["sensitive_attributes"] = marked
    put(database, "app", reader)
    assert rows(database, "select from kl.resources where attributes::text ~ 'postgres'") == []
    consumers = "select state_name from kl.output_consumers('prod/postgres')"
    assert rows(database, consumers, role="kl_query") == [("app",)]
    assert rows(database, "select * from kl.external_state_reads()") == []
