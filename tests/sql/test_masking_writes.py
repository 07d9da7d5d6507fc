"""A masked value stays masked through scrubs, moves, renames and rollbacks."""

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from pyengine.install import tree
from tests.support.processes.waiting import wait_for
from tests.support.servers.writing import put
from tests.support.states.documents import instance, resource, state
from tests.support.states.readers import marks

SECRET = "made-up-Sunshine-78"
MASK = "(sensitive value)"
_MOVE = "select kl.move_resources(%s, %s, %s, true)"
# Every upgrade does this.
_INVALIDATE_CACHE = "select kl_internal.invalidate_states(array(select id from kl_internal.states))"


def thing(name, *marked, **attributes):
    values = {"id": "i-1", "phrase": SECRET} | attributes
    return resource(name, instance(values, sensitive_attributes=marks(*marked)))


def rows(database, query, *values, role="kl_server"):
    with database.warm_connection(role) as conn:
        return conn.execute(query, values).fetchall()


def moves(source, target):
    return json.dumps([{"address": f"terraform_data.{source}", "to": f"terraform_data.{target}"}])


def history(database):
    query = "select attributes from resource_history order by state_name, create_version_no, path"
    return [attributes for (attributes,) in rows(database, query, role="kl_query")]


def phrases(database):
    return [attributes["phrase"] for attributes in history(database)]


def scrub(database, text):
    return rows(database, "select place from kl.scrub_state('s', %s, true)", text, role="postgres")


def migrate_again(database):
    """Forget what writes have recorded, and let the migration derive it from the history."""
    [text] = [text for name, text in tree.load().migrations.items() if "_repair_masks" in name]
    with database.connect("postgres") as conn:
        conn.execute(
            "set role kl_owner; delete from kl_internal.renames;"
            " update kl_internal.objects set unmarked = false;"
            " delete from kl_internal.sensitive_marks"
            " where digest = kl_internal.text_digest(marks::text)"
        )
        conn.execute(_INVALIDATE_CACHE)
        assert SECRET in str(history(database))
        conn.execute(text)


@pytest.mark.variant
def test_a_secret_inside_a_helm_release(database):
    case = Path(__file__).parents[1] / "cases" / "78-secret-inside-text" / "state.json"
    put(database, "s", case.read_bytes())
    assert history(database)[0] == {
        "id": "a",
        "set_sensitive": MASK,
        "metadata": [{"values": MASK}],
    }


def test_strings_that_contain_a_secret_of_8_characters(database):
    odd = 'a"b\\c<d>&\n%'
    marked = {"eight": "abcdefgh", "seven": "tuvwxyz", "pin": 12345678, "odd": odd}
    copies = {
        "url": "pg://db/abcdefgh",
        "note": "pin 12345678",
        "raw": f"x{odd}x",
        "json": json.dumps([odd]),
        "go": r'["a\"b\\c\u003cd\u003e\u0026\n%"]',
    }
    visible = {"id": "i", "phrase": "stuvwxyz", "part": "abcdefg"}
    put(database, "s", state(1, thing("a", *marked, **marked, **copies, **visible)))
    assert history(database) == [dict.fromkeys(marked | copies, MASK) | visible]


@pytest.mark.variant
def test_too_many_secrets_to_search_for_mask_the_whole_object(database):
    many = [f"secret-{number}" for number in range(10_000)]
    put(database, "s", state(1, thing("a", "many", many=many, copy=many)))
    assert history(database) == [dict.fromkeys(("id", "phrase", "many", "copy"), MASK)]


def test_scrubbing_a_weak_password_unmasks_no_other(database):
    weak = thing("b", "phrase", phrase="phrase")
    put(database, "s", state(1, thing("a", "phrase"), weak), state(2))
    left = scrub(database, "phrase")
    assert phrases(database) == [MASK, MASK]
    assert ("names",) in left
    assert ("objects",) not in left


@pytest.mark.variant
@pytest.mark.parametrize(
    "word", ["phrase", "attributes", "get_attr", "tainted", "string", "object", "sensitive"]
)
def test_scrub_changes_only_values(backend, word):
    def document(value):
        typed = {"value": {"phrase": value}, "type": ["object", {"phrase": "string"}]}
        values = {"list": [typed, value], "one": {"value": value, "type": "string"}, "z": value}
        one = instance(values, status="tainted", sensitive_attributes=marks("phrase"))
        return state(1, resource("a", one), outputs={"o": typed | {"sensitive": True}})

    put(backend.server.database, backend.name, document(word), state(2))
    backend.server.call("scrub_state", state=backend.name, text=word, apply=True)
    assert backend.get("v1").json() == document("(scrubbed)")


@pytest.mark.variant
def test_scrub_finds_a_text_beside_an_escape_that_looks_like_it(database):
    put(database, "s", state(1, thing("a", phrase="\tail123 tail123 \\tail123")), state(2))
    assert scrub(database, "tail123") == []
    assert phrases(database) == ["\tail123 (scrubbed) \\(scrubbed)"]


@pytest.mark.variant
def test_the_migration_masks_what_an_earlier_scrub_exposed(database):
    damaged = instance({"id": "i\0", "users": [{"db_(scrubbed)": SECRET, "name": "n"}]})
    put(database, "s", state(1, resource("a", damaged)))
    migrate_again(database)
    assert history(database)[0]["users"] == [{"db_(scrubbed)": MASK, "name": "n"}]


@pytest.mark.slow
@pytest.mark.parametrize("how", ["mv", "to-state", "rollback", "terraform state mv"])
def test_what_terraform_before_1_8_wrote_stays_masked(database, how):
    put(database, "s", state(1, thing("a"), terraform_version="1.5.7"), state(2, thing("a")))
    put(database, "t", state(1))
    if how == "rollback":
        put(database, "s", state(3))
        rows(database, "select kl.rollback_state('s', 'v2', null, true)")
    elif how == "terraform state mv":
        put(database, "s", state(3, thing("b")))
    else:
        rows(database, _MOVE, "s", moves("a", "b"), "t" if how == "to-state" else None)
    assert phrases(database) == [MASK, MASK]
    migrate_again(database)
    assert phrases(database) == [MASK, MASK]


@pytest.mark.variant
@pytest.mark.parametrize("how", ["mv", "to-state", "moved block"])
def test_a_later_mark_reaches_all_earlier_addresses(database, how):
    name = "t" if how == "to-state" else "s"
    put(database, "s", state(1, thing("a")))
    put(database, "t", state(1))
    if how == "moved block":
        put(database, "s", state(2, thing("b", size=2)))
    else:
        rows(database, _MOVE, "s", moves("a", "b"), name)
    other = thing("z", id="i-2", phrase="public")
    put(database, name, state(5, thing("c"), other))
    assert phrases(database) == [SECRET] * 3 + ["public"]
    put(database, name, state(6, thing("c", "phrase"), other))
    assert phrases(database) == [MASK] * 3 + ["public", MASK]
    migrate_again(database)
    assert phrases(database) == [MASK] * 3 + ["public", MASK]


@pytest.mark.variant
def test_the_schema_of_one_state_masks_what_moves_out_of_it(database):
    put(database, "s", state(1, thing("a")))
    put(database, "t", state(1))
    block = {"attributes": [{"name": "phrase", "sensitive": True}]}
    query = "select kl.cache_provider_schema('a/b/c', '1', '{}', %s, p_state => 's')"
    rows(database, query, json.dumps({"terraform_data": {"block": block}}))
    assert phrases(database) == [MASK]
    rows(database, _MOVE, "s", moves("a", "b"), "t")
    assert phrases(database) == [MASK, MASK]


def test_a_renamed_output_shares_its_mark(database):
    output = {"value": SECRET, "type": "string"}
    put(database, "s", state(1, outputs={"a": output}))
    put(database, "s", state(2, outputs={"b": output | {"sensitive": True}}))
    assert rows(database, "select attributes from resource_timeline('s', 'output.a')") == [(MASK,)]


@pytest.mark.variant
def test_a_mark_reaches_a_concurrent_rename_in_another_state(database):
    put(database, "s", state(1, thing("a")))
    put(database, "t", state(1))
    rows(database, _MOVE, "s", moves("a", "b"), "t")
    with ThreadPoolExecutor() as pool, database.connect(autocommit=False) as mover:
        mover.execute(_MOVE, ("t", moves("b", "c"), None))
        marking = pool.submit(put, database, "s", state(5, thing("a", "phrase")))
        wait_for(
            lambda: marking.done() or rows(database, "select 1 from pg_locks where not granted")
        )
        mover.commit()
        marking.result()
    assert phrases(database) == [MASK] * 4
