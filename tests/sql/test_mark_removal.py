"""An administrator sees where a mark came from, and removes a derived one."""

import json

import psycopg
import pytest

from tests.support.servers.writing import put
from tests.support.states.documents import output
from tests.support.states.masked_readers import SECRET, app, db, masked, rows

pytestmark = pytest.mark.slow


@pytest.fixture
def database(newest_cluster):
    with newest_cluster.clone() as clone:
        yield clone


ORIGINS = (
    "select config_address, attribute, upstream, output from kl.sensitive_marks"
    " where state_name = %s order by 1, 2, 4"
)


def test_an_administrator_removes_a_mark(database):
    put(database, "db", db(user="postgres", password=SECRET))
    put(database, "app", app(a="postgres", b="postgres", url=f"postgres:{SECRET}"))
    assert rows(database, ORIGINS, "db") == [
        ("output.password", "", None, None),
        ("output.user", "", None, None),
    ]
    assert rows(database, ORIGINS, "app") == [
        ("terraform_data.a", "x", "db", "user"),
        ("terraform_data.b", "x", "db", "user"),
        ("terraform_data.url", "x", "db", "password"),
        ("terraform_data.url", "x", "db", "user"),
    ]
    one = "select * from kl.remove_marks('app', 'db', 'user', 'terraform_data.a', 'x')"
    assert rows(database, one) == [("terraform_data.a", "x")]
    assert masked(database) == {"b", "url"}
    rows(database, "select kl.remove_marks('app', 'db', 'user')")
    assert masked(database) == {"url"}
    events = "select detail -> 'marks' from kl.events where kind = 'remove_marks' order by event_id"
    assert rows(database, events) == [(1,), (2,)]

    put(database, "db", db(2, user="another-user"))
    put(database, "app", app(2, a="postgres 18", b="another-user"))
    assert masked(database) == {"b", "url"}


def test_an_output_without_its_mark_passes_nothing_on(database):
    put(database, "db", db(user="postgres"))
    put(database, "app", app(outputs={"engine": output("postgres")}))
    rows(database, "select kl.remove_marks('app', 'db', 'user')")
    put(database, "third", app(upstream="app", a="postgres"))
    assert masked(database, "third") == set()


def test_a_mark_keeps_its_origin_in_a_move(database):
    put(database, "db", db(user="postgres"))
    put(database, "app", app(a="postgres"))
    moves = json.dumps([{"address": "terraform_data.a", "to": "terraform_data.b"}])
    rows(database, "select kl.move_resources('app', %s, null, true)", moves)
    rows(database, "select kl.remove_marks('app', 'db', 'user')")
    assert masked(database) == set()


@pytest.mark.parametrize("origin", [None, ""])
def test_a_mark_of_terraform_stays(database, origin):
    put(database, "db", db(user="postgres"))
    with pytest.raises(psycopg.Error, match="no such mark"):
        rows(database, "select kl.remove_marks('db', %s, %s)", origin, origin)
