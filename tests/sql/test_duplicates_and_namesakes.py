"""An identifier makes two objects duplicates, and a name alone makes them namesakes."""

import uuid

import pytest

from tests.support.states.documents import state
from tests.support.states.references import make

MASK = "(sensitive value)"


def secret(kind, name, uid):
    metadata = {"name": name, "namespace": "shop", "uid": uid}
    return make(kind, id=f"shop/{name}", metadata=[metadata])


def manifest(name, api_version="v1"):
    value = {"apiVersion": api_version, "kind": "Secret"}
    value["metadata"] = {"name": name, "namespace": "shop"}
    return make("kubernetes_manifest", manifest={"value": value, "type": "dynamic"})


def release(name, first_deployed):
    metadata = {"first_deployed": first_deployed}
    return make("helm_release", id=name, name=name, namespace="shop", metadata=metadata)


def mount(name, accessor, kind="vault_mount"):
    return make(kind, id=name, accessor=accessor)


def pairs(name, uid, other_uid):
    """Return pairs of objects with the expected relation. No other test has `name`."""
    accessor, database = f"kv_{uid[:8]}", make("postgresql_database", id=name, name=name)
    typed = secret("kubernetes_secret_v1", name, uid)
    pet = make("random_pet", id=name)
    return {
        "accessor": (mount(name, accessor), mount("moved", accessor), "duplicate"),
        "backend": (
            mount(name, accessor),
            mount(name, accessor, "vault_aws_secret_backend"),
            "duplicate",
        ),
        "other accessor": (mount(name, accessor), mount(name, f"kv_{other_uid[:8]}"), None),
        "masked accessor": (mount(name, MASK), mount(name, MASK), "namesake"),
        "uid": (typed, secret("kubernetes_secret", name, uid), "duplicate"),
        "other uid": (typed, secret("kubernetes_secret", name, other_uid), None),
        "release": (release(name, 1700000000), release(name, 1700000000), "duplicate"),
        "other release": (release(name, 1700000000), release(name, 1700000001), None),
        "manifest": (manifest(name), typed, "namesake"),
        "other group": (manifest(name, "example.com/v1"), typed, None),
        "database": (database, database, "namesake"),
        "other kind": (database, make("postgresql_role", id=name, name=name), None),
        "other account": (
            make("aws_iam_role", id=name, arn=f"arn:aws:iam::111111111111:role/{name}"),
            make("aws_iam_role", id=name, arn=f"arn:aws:iam::222222222222:role/{name}"),
            None,
        ),
        "local": (pet, pet, None),
    }


MAIN = ("accessor", "database")
CASES = [
    pytest.param(case, marks=[] if case in MAIN else [pytest.mark.variant])
    for case in pairs("", "", "")
]


@pytest.mark.parametrize("case", CASES)
def test_two_states(backend, case):
    uids = [str(uuid.uuid5(uuid.NAMESPACE_URL, f"{backend.name}/{side}")) for side in "ab"]
    one, other, relation = pairs(f"same-{backend.name}", *uids)[case]
    server, second = backend.server, backend.server.backend()
    backend.post(state(1, one)).raise_for_status()
    second.post(state(1, other)).raise_for_status()

    query = "select other_state_name from kl.duplicate_resources where state_name = %(name)s"
    duplicates = [name for (name,) in server.rows(query, name=backend.name)]
    users = server.call("object_users", state=backend.name)
    namesakes = server.call("namesakes", state=backend.name)
    expected = {"duplicate": [], "namesake": [], relation: [second.name]}
    assert duplicates == expected["duplicate"]
    assert [row["state_name"] for row in users] == expected["duplicate"]
    assert [row["other_state_name"] for row in namesakes] == expected["namesake"]
