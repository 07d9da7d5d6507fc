"""Build objects that refer to each other, and query their references."""

from tests.support.states.documents import instance, resource

UUID = "5b8e2a1c-7a0e-4c1d-9a55-1d2f3b4c5d6e"
VPC, GROUP = "vpc-0a1b2c3d4e5f60718", "sg-0a1b2c3d4e5f60718"


def make(kind, name="a", mode="managed", members=None, /, **attributes):
    return resource(name, instance(attributes, **members or {}), type=kind, mode=mode)


def rows(conn, query, *values):
    return conn.execute(query, values or None).fetchall()


def fill(conn):
    while rows(conn, "select kl.fill_cache()") != [(0,)]:
        pass


def users(conn, name="owner", addresses=None):
    return rows(conn, "select * from kl.object_users(%s, %s)", name, addresses)


def references(conn):
    query = "select state_name, address, attribute, used_state_name, used_address from %s"
    return sorted(rows(conn, query % "kl.resource_references"))
