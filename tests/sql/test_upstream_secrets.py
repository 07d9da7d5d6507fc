"""A sensitive output is masked in the states that read it through terraform_remote_state."""

import json
from itertools import permutations

import pytest

from tests.support.processes.waiting import wait_for
from tests.support.servers.together import write_together
from tests.support.servers.writing import put
from tests.support.states.documents import instance, output, remote_state, resource, state
from tests.support.states.readers import marks, query_results

pytestmark = pytest.mark.slow

SECRET, NEXT, REGION = "made-up-Sunshine-1", "made-up-Sunshine-2", "eu-central-1"
MASK = "(sensitive value)"
ARN = f"arn:aws:ecs:{REGION}:1:app"
LOGIN = {"phrase": SECRET, "region": REGION}


@pytest.fixture
def database(newest_cluster):
    with newest_cluster.clone() as clone:
        yield clone


def upstream(serial=1, value=SECRET, *resources, sensitive=True):
    return state(serial, *resources, outputs={"login": output(value, sensitive=sensitive)})


def app(secret=SECRET):
    values = {"id": "app", "arn": ARN, "env": [{"url": f"pg://db/{secret}", "port": "5432"}]}
    return resource("app", instance(values))


def reader(serial=1, secret=SECRET, name="db", **top):
    return state(serial, remote_state(name), app(secret), **top)


def login(*marked, **members):
    return resource("db", instance(LOGIN, sensitive_attributes=marks(*marked)), **members)


def rows(database, query, *values, role="postgres"):
    with database.warm_connection(role) as conn:
        return conn.execute(query, values).fetchall()


def shown(database, name="app"):
    """Return the attributes of the app in all versions, and check the cache of current ones."""
    while rows(database, "select kl.fill_cache()") != [(0,)]:
        pass
    assert rows(database, "select v.* from kl.states, kl.verify_state(state) as v") == []
    query = (
        "select attributes from kl.resource_history"
        " where state_name = %s and name = 'app' order by create_version_no"
    )
    return [attributes for (attributes,) in rows(database, query, name, role="kl_query")]


MASKED = {"id": "app", "arn": ARN, "env": [{"url": MASK, "port": "5432"}]}
CLEAR = app()["instances"][0]["attributes"]


@pytest.mark.parametrize("order", [*permutations(["output", "mark", "read"])], ids="-".join)
def test_the_order_of_writes_does_not_matter(database, order):
    put(database, "app", state(1, app()))
    put(database, "bystander", state(1, app()))
    value, sensitive = "another value", False
    for serial, step in enumerate(order, 2):
        assert shown(database) == [CLEAR]
        value, sensitive = SECRET if step == "output" else value, sensitive or step == "mark"
        if step == "read":
            put(database, "app", reader(serial))
        else:
            put(database, "db", upstream(serial, value, sensitive=sensitive))
    assert (shown(database), shown(database, "bystander")) == ([MASKED], [CLEAR])


@pytest.mark.variant
def test_no_view_shows_current_or_rotated_values(database):
    put(database, "db", upstream(1, sensitive=False), upstream(2, NEXT, sensitive=False))
    put(database, "app", reader(1, outputs={"copy": output([f"<{SECRET}>"])}))
    put(database, "app", state(2, resource("other", instance({"id": "id-1", "x": NEXT}))))
    put(database, "db", upstream(3, "a third value"))
    with database.connect("kl_query") as analyst:
        assert [query for query, text in query_results(analyst) if "Sunshine" in text] == []


@pytest.mark.parametrize("is_recorded_first", [False, True])
def test_a_reader_that_only_its_configuration_names(database, is_recorded_first):
    """kl apply -changed stores no data sources."""
    block = "data.terraform_remote_state.db"
    reads = json.dumps([{"block": block, "outputs": ["login"], "instances": {block: "db"}}])
    steps = [
        lambda: put(database, "app", state(2, app())),
        lambda: rows(database, "select kl.record_state_reads('app', %s)", reads),
    ]
    put(database, "db", upstream())
    put(database, "app", state(1))
    for step in reversed(steps) if is_recorded_first else steps:
        step()
    assert shown(database) == [MASKED]


def test_a_reader_whose_data_source_is_gone_stays_a_reader(database):
    put(database, "db", upstream())
    put(database, "app", state(1, remote_state("db")), state(2), state(3, app()))
    assert shown(database) == [MASKED]


@pytest.mark.parametrize(("secret", "is_masked"), [("1234567", False), ("12345678", True)])
def test_secrets_have_8_characters(database, secret, is_masked):
    put(database, "db", upstream(1, secret))
    put(database, "app", reader(1, secret))
    assert (shown(database) == [MASKED]) == is_masked


@pytest.mark.parametrize("secret", ['a"b\\c<d>&/\n%', "ключ-пароль", '"<<<&&&>>>"'])
def test_escaped_copies(database, secret):
    go = json.dumps(secret, ensure_ascii=False)
    for character in "<>&":
        go = go.replace(character, f"\\u{ord(character):04x}")
    values = {"raw": f"x{secret}", "json": json.dumps([secret], ensure_ascii=False), "go": go}
    put(database, "db", upstream(1, secret))
    copies = [
        resource("app", instance({"id": "i", key: value}), module=f"module.{key}")
        for key, value in values.items()
    ]
    put(database, "app", json.dumps(state(1, remote_state("db"), *copies)).encode())
    assert sorted(shown(database), key=str) == sorted(
        ({"id": "i", key: MASK} for key in values), key=str
    )


def dynamic_login():
    typed = {"value": LOGIN, "type": ["object", dict.fromkeys(LOGIN, "string")]}
    path = [*marks("input")[0], *marks("phrase")[0]]
    return resource("db", instance({"input": typed, "output": typed}, sensitive_attributes=[path]))


@pytest.mark.parametrize(
    "versions",
    [
        [upstream(1, LOGIN, login("phrase"))],
        [upstream(1, LOGIN, dynamic_login())],
        [upstream(1, LOGIN), upstream(2, LOGIN, login("phrase"))],
        [
            upstream(1, LOGIN, login()),
            upstream(
                2, "other", resource("db", instance({}, sensitive_attributes=marks("phrase")))
            ),
        ],
        [upstream(1, LOGIN, login("phrase"), sensitive=False), upstream(2, "other")],
        [upstream(1, [REGION, f"pg://db/{SECRET}"], login("phrase"))],
        [
            upstream(
                1,
                LOGIN,
                resource("a", instance({"result": SECRET, "id": REGION}), type="random_password"),
            )
            | {"terraform_version": "1.5.7"}
        ],
    ],
    ids=["marked", "dynamic", "later resource", "later mark", "later output", "url", "1.5"],
)
def test_of_an_object_only_the_marked_leaves_are_secrets(database, versions):
    put(database, "app", reader())
    put(database, "db", *versions)
    assert shown(database) == [MASKED]


@pytest.mark.parametrize("only_for", [None, "db"])
def test_a_schema_marks_a_leaf(database, only_for):
    put(database, "app", reader())
    put(database, "db", upstream(1, LOGIN, login()))
    assert shown(database) == [CLEAR]
    schemas = {"terraform_data": {"block": {"attributes": [{"name": "phrase", "sensitive": True}]}}}
    query = "select kl.cache_provider_schema('a/b/c', '1', '{}', %s, p_state => %s)"
    rows(database, query, json.dumps(schemas), only_for)
    assert shown(database) == [MASKED]


@pytest.mark.parametrize(
    "passed_on", [SECRET, pytest.param(LOGIN, marks=pytest.mark.variant)], ids=["string", "object"]
)
@pytest.mark.parametrize("is_last", [False, True])
@pytest.mark.variant
def test_a_secret_passes_through_a_state(database, passed_on, is_last):
    writes = [
        ("db", upstream()),
        ("middle", upstream(1, passed_on, remote_state("db"), sensitive=False)),
        ("app", reader(name="middle")),
    ]
    for name, document in reversed(writes) if is_last else writes:
        put(database, name, document)
    assert shown(database) == [MASKED]


def test_a_map_that_looks_like_a_dynamic_value(database):
    put(database, "db", upstream())
    values = {"tags": {"type": SECRET, "value": "other"}}
    put(database, "app", state(1, remote_state("db"), resource("app", instance(values))))
    assert shown(database) == [{"tags": MASK}]


def type_of(value):
    if isinstance(value, str):
        return "string"
    return ["object", {key: type_of(field) for key, field in value.items()}]


@pytest.mark.parametrize("source", ["resource", "output", "upstream"])
def test_a_field_with_an_escaped_secret(database, source):
    password, script = "made-up&Sunshine", r"""echo '{"a":"made-up\u0026Sunshine"}'"""
    outputs = {"boot": output({"script": script}, sensitive=source != "upstream")}
    marked = resource("db", instance({"a": password}, sensitive_attributes=marks("a")))
    documents = {
        "resource": state(1, marked, outputs=outputs),
        "output": state(1, outputs=outputs | upstream(1, password)["outputs"]),
        "upstream": state(1, remote_state("first"), outputs=outputs),
    }
    put(database, "first", upstream(1, password))
    put(database, "db", documents[source])
    put(database, "app", reader(1, script))
    assert shown(database) == [MASKED]


@pytest.mark.parametrize(
    "value",
    [
        {"password": {"prod": SECRET}},
        {"api_key": {"value": SECRET, "region": REGION, "arn": ARN}},
        {"secret": {"password": SECRET, "location": REGION}},
        {"secret": json.dumps({"password": SECRET, "location": REGION})},
        {"token": json.dumps(SECRET)},
        json.dumps(SECRET),
    ],
    ids=["map", "value", "login", "JSON login", "JSON field", "JSON string"],
)
def test_a_wrapped_secret_without_its_neighbours(database, value):
    wrapped = {"value": value, "type": type_of(value), "sensitive": True}
    put(database, "db", state(1, outputs={"login": wrapped}))
    put(database, "app", reader())
    assert shown(database) == [MASKED]


@pytest.mark.parametrize("is_last", [False, True])
def test_a_secret_passes_through_a_clashing_output(database, is_last):
    owned = {"login": output("a"), "region": output("b")}
    clashing = {"login": output(LOGIN), "region": output(REGION)}
    put(database, "middle", state(1, resource("a"), resource("b"), outputs=owned))
    rows(
        database, "select kl.create_slice('middle', 'b', '{terraform_data.b}', p_permanent => true)"
    )
    put(database, "app", reader(name="middle"))
    [(lineage,)] = rows(database, "select lineage from kl_internal.slices where name = 'b'")
    document = state(9, remote_state("db"), resource("b"), outputs=clashing, lineage=lineage)
    steps = [
        lambda: put(database, "db", upstream()),
        lambda: put(database, "middle", document, slice_name="b"),
    ]
    for step in reversed(steps) if is_last else steps:
        step()
    assert shown(database) == [MASKED]


def test_states_that_read_each_other(database):
    put(database, "db", upstream(1, SECRET, remote_state("app")))
    put(database, "app", reader(outputs={"back": output(f"{SECRET}!")}))
    assert shown(database) == [MASKED]


def new_place(database):
    rows(database, "select kl.create_workspace('w')")
    rows(database, "select kl.create_environment('w', 'e')")
    return place_of(database, "e.name = 'e'")


def place_of(database, condition):
    return rows(
        database,
        "select w.public_id || '/' || e.public_id from kl_internal.environments as e"
        f" join kl_internal.workspaces as w on w.id = e.workspace_id where {condition}",
    )[0][0]


def test_a_name_means_one_environment(database):
    place = new_place(database)
    put(database, f"{place}/db", upstream())
    put(database, "app", reader())
    assert shown(database) == [CLEAR]
    put(database, "app", reader(2, name=f"{place}/db".replace("/", "%2F")))
    assert shown(database) == [MASKED]


@pytest.mark.parametrize(
    "removal",
    ["kl.prune_state('db', '0 seconds', true)", f"kl.scrub_state('db', '{SECRET}', true)"],
    ids=["prune", "scrub"],
)
def test_the_mask_outlasts_the_upstream_history(database, removal):
    put(database, "app", reader())
    put(database, "db", upstream(), upstream(2, NEXT))
    rows(database, f"select {removal}")
    assert shown(database) == [MASKED]
    assert rows(database, "select value from kl_internal.output_secrets") == [(NEXT,)]


@pytest.mark.variant
def test_a_resource_that_moved_to_another_state(database):
    put(database, "app", reader())
    put(database, "other", state(1))
    moves = json.dumps([{"address": "terraform_data.app", "to": "terraform_data.app"}])
    rows(database, "select kl.move_resources('app', %s, 'other', true)", moves)
    put(database, "other", state(5, resource("app", instance({"renamed": SECRET}))))
    put(database, "db", upstream())
    assert shown(database, "other") == [MASKED, {"renamed": MASK}]


@pytest.mark.parametrize("has_prefix", [False, True])
@pytest.mark.parametrize("order", [("db", "app"), ("app", "db")], ids="-".join)
def test_concurrent_writes_see_each_other(database, order, has_prefix):
    prefix = place_of(database, "e.is_default") + "/" if has_prefix else ""
    documents = {"db": upstream(2), "app": reader(2, name=f"{prefix}db")}
    for name in order:
        put(database, name, state(1))
    write_together(database, [(name, documents[name]) for name in order])
    assert shown(database) == [MASKED]


def test_a_write_does_not_wait_for_its_namesake_in_another_environment(database):
    new_place(database)
    # Two random IDs could share a lock.
    rows(database, "update kl_internal.environments set public_id = 'env_' || name returning id")
    names = "db", place_of(database, "e.name = 'e'") + "/db"
    documents = [(name, upstream()) for name in names]
    assert write_together(database, documents) == ["relation", "relation"]


@pytest.mark.costly
def test_a_deadlock_between_states_that_read_each_other_fails_no_write(database):
    for name, other in ("db", "app"), ("app", "db"):
        put(database, name, upstream(1, f"old value of {name}", remote_state(other)))
    documents = [
        ("db", upstream(2, SECRET, remote_state("app"), app(NEXT))),
        ("app", upstream(2, NEXT, remote_state("db"), app(SECRET))),
    ]
    # Both stop after they have locked their upstream, and before they lock their own secrets.
    write_together(database, documents, "output_secrets in access exclusive")
    assert (shown(database), shown(database, "db")) == ([MASKED], [MASKED])
    database.close_warm_sessions()
    deadlocks = "select deadlocks from pg_stat_database where datname = current_database()"
    wait_for(lambda: rows(database, deadlocks) != [(0,)])
