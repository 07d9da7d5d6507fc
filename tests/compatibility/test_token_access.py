"""Tokens and rules from before grants keep exactly their access."""

import asyncio
import itertools
import json

import psycopg
import pytest

from pyengine import install
from tests.support.project.releases import rows

pytestmark = pytest.mark.slow

RELEASE = "30bbc72"
PERMISSIONS = ("state:view", "state:read", "state:write", "outputs:read", "metrics:read", "admin")
RESOURCES = """
    select p.resources is null
    from kl.read_state('reused') as s, kl.read_state_page('reused', s.version_id, '', 9) as p
"""
CLAIMS = {"iss": "https://ci.example.com", "aud": "kl", "sub": "job"}


def create_tokens(conn, limits):
    """Return a token and the name of a rule for each combination of permission and limits."""
    tokens, names = [], []
    for permission, *values in itertools.product(PERMISSIONS, *limits):
        if values[2] is None or permission in ("state:read", "state:write", "outputs:read"):
            given = dict(zip(("environment", "state_prefix", "slice"), values, strict=True))
            names.append(f"rule-{len(names)}")
            given |= {"name": names[-1], "permissions": [permission]}
            rule = {"issuer": CLAIMS["iss"], "audience": "kl", "claims": {"sub": "job"}}
            conn.execute("select kl.call('create_rule', %s)", [json.dumps(given | rule)])
            made = conn.execute("select kl.call('create_token', %s)", [json.dumps(given)])
            tokens.append(made.fetchone()[0][0]["token"])
    return tokens, names


def observe(database, tokens, rules, queries):
    """Return the result or the error code of each query, for each token and rule."""

    def result(query):
        try:
            return sorted(map(str, conn.execute(query)))
        except psycopg.Error as exc:
            return exc.sqlstate

    with database.connect() as conn:
        conn.execute("set kl.auth = 'database'")
        exchange = "select token from kl.exchange_token(%s, %s)"
        issued = [conn.execute(exchange, [r, json.dumps(CLAIMS)]).fetchone()[0] for r in rules]
        found = []
        for token in tokens + issued:
            conn.execute("select set_config('kl.token', %s, false)", [token])
            found.append({query: result(query) for query in queries})
    return found


def test_every_token_and_rule_keeps_its_access(newest_cluster, old_database):
    with newest_cluster.clone(old_database(newest_cluster, RELEASE)) as database:
        with database.connect("postgres") as conn:
            other = conn.execute("select kl.create_environment('default', 'third')").fetchone()[0]
            conn.execute("select kl.create_slice('reused', 'mine', '{terraform_data.mine}')")
            limits = (None, "default/default", other), (None, "reu"), (None, "mine")
            tokens, rules = create_tokens(conn, limits)
            listings = [rows(conn, f"select * from kl.list_{x}()") for x in ("tokens", "rules")]
        queries = [
            *(
                f"select kl.require_access('{name}', '{permission}')"
                for name in ("reused", "locked", f"{other}/reused")
                for permission in PERMISSIONS
            ),
            "select state from kl.states",
            "select state_name, kind from kl.events where kind in ('delete', 'create_rule')",
            "select name from kl.list_deleted_states()",
            "select slice from kl.list_slices('reused')",
            "select kl.slice_access('reused', 'mine') ->> 'limited'",
            "select labels from kl.metrics() where name = 'kilolock_state_objects'",
            RESOURCES,
            "select kl.require_admin()",
            "select kl.require_query()",
        ]
        before = observe(database, tokens, rules, queries)
        asyncio.run(install.migrate(database.conninfo("postgres")))
        assert observe(database, tokens, rules, queries) == before
        assert len({json.dumps(each) for each in before}) > 30
        with database.connect("postgres") as conn:
            for old, name in zip(listings, ("tokens", "rules"), strict=True):
                new = rows(conn, f"select {', '.join(old[0])} from kl.list_{name}()")
                assert new[: len(old)] == old
