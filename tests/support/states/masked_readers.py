"""A state `db` with sensitive outputs, its reader `app`, and what is masked there."""

from tests.support.states.documents import instance, output, remote_state, resource, state

SECRET, MASK = "made-up-Sunshine", "(sensitive value)"


def rows(database, query, *values, role="postgres"):
    with database.warm_connection(role) as conn:
        return conn.execute(query, values).fetchall()


def db(serial=1, *resources, **values):
    outputs = {name: output(value, sensitive=True) for name, value in values.items()}
    return state(serial, *resources, outputs=outputs | {"host": output("db.internal")})


def app(serial=1, upstream="db", outputs=None, **values):
    blocks = [resource(name, instance({"x": value})) for name, value in values.items()]
    return state(serial, remote_state(upstream), *blocks, outputs=outputs or {})


def masked(database, name="app"):
    """Return the resources that are masked in any version, and check the cache."""
    assert rows(database, "select v.* from kl.states, kl.verify_state(state) as v") == []
    query = "select name from kl.{} where state_name = %s and attributes ->> 'x' = %s"
    history, current = (
        {found for (found,) in rows(database, query.format(view), name, MASK, role="kl_query")}
        for view in ("resource_history", "resources")
    )
    assert current <= history
    return history
