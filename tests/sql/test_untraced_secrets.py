"""No schema unmasks what only Terraform before 0.15 has saved."""

import json

import pytest

from tests.support.servers.writing import put
from tests.support.states.documents import lock_info
from tests.support.states.masked_readers import MASK, SECRET, rows
from tests.support.states.old_states import block, old_state, shown

pytestmark = pytest.mark.slow

COPY = block("random_pet", {"prefix": SECRET})
PUBLIC = block("random_pet", {"prefix": "shop"}, "b")
FIRST = old_state(1, COPY, PUBLIC, version="0.14.11")


def prefixes(database):
    query = "select attributes ->> 'prefix' from kl.resource_history order by name"
    return [prefix for (prefix,) in rows(database, query, role="kl_query")]


@pytest.mark.parametrize(
    ("version", "prefix"), [("0.13.7", MASK), ("0.14.11", MASK), ("", MASK), ("0.15.0", "shop")]
)
def test_the_first_release_that_marks_copies(database, version, prefix):
    put(database, "s", old_state(1, PUBLIC, version=version))
    assert prefixes(database) == [prefix]


def test_a_later_release_unmasks_only_what_it_saves(database):
    put(database, "s", FIRST, old_state(2, PUBLIC))
    assert shown(database, name="b") == {"prefix": "shop"}
    assert prefixes(database) == [MASK, "shop"]


@pytest.mark.parametrize("rewritten", [{}, {"status": "tainted"}], ids=["kept", "rewritten"])
def test_a_copy_stays_masked_if_a_later_release_does_not_mark_it(database, rewritten):
    password = block("random_password", {"result": SECRET}, "db")
    copy = block("random_pet", {"id": "cat", "prefix": f"pg://{SECRET}"})
    copy["instances"][0]["dependencies"] = ["random_password.db"]
    put(database, "s", old_state(1, password, copy, version="0.14.11"))
    copy["instances"][0] |= rewritten
    put(database, "s", old_state(2, password, copy))
    assert shown(database) == {"id": "cat", "prefix": MASK}


def test_a_rollback_a_move_and_an_upgrade_keep_the_masks(database):
    put(database, "s", FIRST, old_state(2, PUBLIC))
    put(database, "t", old_state(1))
    rows(database, "select kl.rollback_state('s', 'v1', '{random_pet.a}', p_apply => true)")
    moves = json.dumps([{"address": "random_pet.a", "to": "random_pet.a"}])
    rows(database, "select kl.move_resources('s', %s, 't', true)", moves)
    assert prefixes(database) == [MASK, MASK, MASK, "shop"]

    rows(database, "update kl_internal.objects set untraced = false returning id")
    assert SECRET in prefixes(database)
    rows(database, "select kl_internal.flag_stored_untraced()")
    assert prefixes(database) == [MASK, MASK, MASK, "shop"]


@pytest.mark.parametrize(
    "operation", ["state-mv", "OperationTypeInvalid", "migration destination state"]
)
def test_a_command_that_evaluates_nothing_keeps_the_masks(backend, operation):
    backend.post(FIRST).raise_for_status()
    info = lock_info("mine") | {"Operation": operation}
    backend.lock(info).raise_for_status()
    backend.post(old_state(2, COPY | {"name": "c"}, PUBLIC), info["ID"]).raise_for_status()
    query = "select attributes ->> 'prefix' from kl.resources where state_name = %(name)s"
    assert backend.rows(query) == [(MASK,), (MASK,)]


def test_a_slice_unmasks_only_its_own_objects(backend):
    backend.post(FIRST).raise_for_status()
    part = backend.slice("part", "random_pet.b")
    document = part.get().json()
    document |= {"serial": document["serial"] + 1, "terraform_version": "1.5.7"}
    document["resources"].append(PUBLIC | {"name": "c"})
    part.post(document).raise_for_status()
    query = "select name, attributes ->> 'prefix' from kl.resources where state_name = %(name)s"
    assert dict(backend.rows(query)) == {"a": MASK, "b": "shop", "c": "shop"}
