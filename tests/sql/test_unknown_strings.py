"""Without trustworthy marks, a string shows only if a schema knows it, and none hides it."""

import json

import psycopg
import pytest

from tests.support.servers.writing import put
from tests.support.states.documents import instance, output, remote_state, resource, state
from tests.support.states.masked_readers import MASK, SECRET, rows
from tests.support.states.old_states import block, old_state, shown

pytestmark = pytest.mark.slow

ACME = "example.com/acme/acme"
NAME = {"attributes": [{"name": "name", "type": "string"}]}
# The same schema as a plugin reports it, and as a shape.
BLOCK = {
    "attributes": [
        {"name": "id", "type": "string"},
        {"name": "tags", "type": ["map", "string"]},
        {"name": "zones", "type": ["set", "string"]},
        {"name": "extra", "type": "dynamic"},
        {"name": "status", "type": ["list", ["object", {"name": "string"}]]},
        {"name": "users", "nested_type": {"nesting": "MAP"} | NAME},
    ],
    "block_types": [
        {
            "type_name": "rule",
            "nesting": "SET",
            "block": {"block_types": [{"type_name": "match", "nesting": "SINGLE", "block": NAME}]},
        }
    ],
}
SHAPE = {
    "id": False,
    "tags": {"*": False},
    "zones": [False],
    "extra": "any",
    "status": [{"name": False}],
    "users": {"*": {"name": False}},
    "rule": [{"match": {"name": False}}],
}
_IMPORT = "select * from kl.import_provider_schemas(%s)"
_LOCK = {"source": ACME, "mode": "managed", "type": "acme_lock", "shapes": [SHAPE]}


def lock(attributes, name="a", source=ACME, **members):
    return block("acme_lock", attributes, name, source, **members)


def import_shape(database, shape=SHAPE):
    rows(database, _IMPORT, json.dumps([_LOCK | {"shapes": [shape]}]))


def cache_block(database):
    query = "select kl.cache_provider_schema(%s, '1', '{}', %s)"
    rows(database, query, ACME, json.dumps({"acme_lock": {"block": BLOCK}}))


def at_every_depth(pin):
    inner = {"name": "n", "pin": pin}
    return {
        "id": "i", "tags": {"team": "t"}, "zones": ["z"], "extra": {"value": ["v"], "type": "t"},
        "pin": pin, "gone": [{"pin": pin, "port": 1, "unset": None}], "status": [inner],
        "users": {"ann": inner}, "rule": [{"match": {"name": "n"}}, None, {"match": inner}],
    }  # fmt: skip


def of_other_types(pin):
    return {"id": [{"pin": pin}], "tags": [{"pin": pin}], "zones": [{"pin": pin}], "rule": pin}


@pytest.mark.variant
@pytest.mark.parametrize("add_schema", [import_shape, cache_block])
def test_a_schema_shows_only_what_it_knows(database, add_schema):
    resources = [
        lock(at_every_depth("1234")),
        lock(of_other_types("1234"), "retyped"),
        lock({"id": f"acme://{SECRET}", "pin": SECRET, "zones": ["z"]}, "copied"),
        lock({"id": "i"}, "data", mode="data"),
        lock({"id": "i"}, "fork", source="example.com/other/acme"),
    ]
    put(database, "s", old_state(1, *resources))
    assert shown(database)["id"] == MASK
    add_schema(database)
    assert shown(database) == at_every_depth(MASK)
    assert shown(database, name="retyped") == of_other_types(MASK)
    assert shown(database, name="copied") == {"id": MASK, "pin": MASK, "zones": ["z"]}
    assert shown(database, name="data") == {"id": MASK}
    assert shown(database, name="fork") == {"id": MASK}


def test_any_schema_shows_and_any_schema_hides(database):
    put(database, "s", old_state(1, lock({"rule": [{"old": "o", "new": "n", "pin": "p"}]})))
    import_shape(database, {"rule": [{"old": False, "pin": True}]})
    import_shape(database, {"rule": [{"new": False, "pin": False}]})
    assert shown(database) == {"rule": [{"old": "o", "new": "n", "pin": MASK}]}


@pytest.mark.variant
def test_the_catalog_knows_common_providers(database):
    values = {"name": "db", "value": SECRET}
    wrapped = {"input": {"value": {"a": "b"}, "type": ["map", "string"]}}
    resources = [
        block("aws_ssm_parameter", values),
        block("aws_ssm_parameter", values, "tofu", "registry.opentofu.org/hashicorp/aws"),
        block("aws_ssm_parameter", values, "data", mode="data"),
        resource("builtin", instance(wrapped)),
    ]
    put(database, "s", old_state(1, *resources))
    for name in ("a", "tofu", "data"):
        assert shown(database, name=name) == {"name": "db", "value": MASK}
    assert shown(database, name="builtin") == wrapped
    assert rows(database, "select * from kl.provider_schemas") == []  # a refresh does not use it


@pytest.mark.parametrize("version", ["1.5.7", "1.15.5"])
def test_the_catalog_keeps_the_rule_on_names(database, version):
    vpc = block("aws_vpc", {"tags": {"db_password": SECRET, "team": "a"}})
    put(database, "s", old_state(1, vpc, version=version))
    assert shown(database) == {"tags": {"db_password": MASK, "team": "a"}}


def test_a_plugin_keeps_the_rule_on_names_for_an_old_object(database):
    cache_block(database)
    put(database, "s", old_state(1, lock({"id": "i", "tags": {"password": SECRET}})))
    assert shown(database) == {"id": "i", "tags": {"password": MASK}}


def test_an_import_masks_the_readers_of_a_new_secret(database):
    outputs = {"login": output({"id": SECRET}, sensitive=True)}
    put(database, "db", old_state(1, lock({"id": SECRET}), outputs=outputs))
    put(database, "s", state(1, remote_state("db"), block("random_pet", {"prefix": SECRET})))
    assert shown(database) == {"prefix": SECRET}
    import_shape(database, {"id": True})
    assert shown(database) == {"prefix": MASK}


@pytest.mark.parametrize("name", ["password", "pin", "secret_id"])
def test_a_reader_does_not_show_the_secret_of_an_unknown_provider(database, name):
    login = {"url": f"pg://db/{SECRET}", "region": "eu-west-1"}
    upstream = lock({name: SECRET, "region": "eu-west-1"})
    put(database, "db", old_state(1, upstream, outputs={"login": output(login, sensitive=True)}))
    put(database, "s", old_state(1, remote_state("db"), block("random_pet", {"keepers": login})))
    assert shown(database) == {"keepers": login | {"url": MASK}}


def test_a_reader_shows_the_identifiers_of_an_unknown_provider(database):
    login = {"database": "payments", "stage": "production", "subnet": "subnet-1", "pin": SECRET}
    public = {"database": "payments", "tags": {"stage": "production"}, "subnet_ids": ["subnet-1"]}
    upstream = lock(public | {"pins": [SECRET]})
    put(database, "db", old_state(1, upstream, outputs={"login": output(login, sensitive=True)}))
    put(database, "s", state(1, remote_state("db"), block("random_pet", {"keepers": login})))
    assert shown(database) == {"keepers": login | {"pin": MASK}}


def test_an_unknown_empty_string_hides_nothing(database):
    put(database, "s", old_state(1, block("aws_vpc", {"id": "vpc-1", "gone": ""})))
    assert shown(database) == {"id": "vpc-1", "gone": ""}


def test_the_catalog_hides_secrets_that_a_schema_does_not_flag(database):
    computed = block("azurerm_search_service", {"query_keys": [{"name": "n", "key": SECRET}]})
    data = block("google_redis_instance", {"name": "n", "auth_string": SECRET}, "b", mode="data")
    put(database, "s", old_state(1, computed, data))
    assert shown(database) == {"query_keys": [{"name": "n", "key": MASK}]}
    assert shown(database, name="b") == {"name": "n", "auth_string": MASK}


def test_google_beta_shares_the_shapes_of_google(database):
    beta = "registry.terraform.io/hashicorp/google-beta"
    bucket = block("google_storage_bucket", {"name": "logs", "preview": "p"}, source=beta)
    put(database, "s", old_state(1, bucket))
    assert shown(database) == {"name": "logs", "preview": MASK}


def test_a_data_source_of_opentofu_has_no_trustworthy_marks(database):
    sops, aws = "registry.opentofu.org/acme/sops", "registry.opentofu.org/hashicorp/aws"
    resources = [
        block("sops_file", {"raw": SECRET}, source=sops, mode="data"),
        block("sops_file", {"raw": "public"}, "managed", sops),
        block("aws_vpc", {"id": "vpc-1"}, "known", aws, mode="data"),
    ]
    put(database, "s", state(1, *resources))
    assert shown(database) == {"raw": MASK}
    assert shown(database, name="managed") == {"raw": "public"}
    assert shown(database, name="known") == {"id": "vpc-1"}


def test_a_diff_compares_the_real_values(database):
    same = {"id": "i", "rule": [{"name": "n"}]}
    before, after = (lock(same | {"size": size, "password": size * 9}) for size in "SM")
    put(database, "s", old_state(1, before), state(2, after))
    assert rows(database, "select changes from kl.diff_versions('s')", role="kl_query")[0][0] == [
        {"path": "password", "old": MASK, "new": MASK},
        {"path": "size", "old": MASK, "new": "M"},
    ]


@pytest.mark.parametrize("version", ["0.14.11", "1.5.7"])
def test_absent_attributes_stay_absent(database, version):
    flat = lock({}) | {"instances": [{"schema_version": 0, "attributes_flat": {"id": "i"}}]}
    put(database, "s", old_state(1, flat, version=version))
    assert shown(database) is None


def test_a_secret_does_not_count_as_hidden_for_lack_of_a_schema(database):
    import_shape(database)
    known = {"id": "i", "password": SECRET}
    put(database, "s", old_state(1, lock(known | {"rule": [{}, {"pin": "p"}]}), lock(known, "b")))
    query = "select hidden_cause, hidden_paths from kl_internal.contents order by name"
    assert rows(database, query) == [("no_schema", [["rule", "1", "pin"]]), (None, None)]


@pytest.mark.parametrize(
    "types",
    [
        {},
        [1],
        [{}],
        [_LOCK | {"source": "acme"}],
        [_LOCK | {"mode": "output"}],
        [_LOCK | {"shapes": SHAPE}],
        [_LOCK | {"shapes": ["any"]}],
        [_LOCK | {"shapes": [{"pin": "true"}]}],
    ],
)
def test_malformed_types_are_refused(conn, types):
    with pytest.raises(psycopg.Error, match="types must be an array"):
        conn.execute(_IMPORT, (json.dumps(types),))
