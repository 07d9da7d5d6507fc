"""A current terraform_version does not prove that a state has the marks of its providers."""

import json

import psycopg
import pytest

from tests.support.servers.writing import put
from tests.support.states.documents import instance, resource, state
from tests.support.states.readers import marks

pytestmark = pytest.mark.slow

MASK = "(sensitive value)"
OTHER = resource("other", instance({"id": "i-1", "pin": "unheard-of"}), type="acme_lock")
_CACHE = "select kl.cache_provider_schema('terraform.io/builtin/terraform', '1', %s, %s, '', %s)"


@pytest.fixture
def database(newest_cluster):
    with newest_cluster.clone() as clone:
        yield clone


def known(value="treetop", *marked, **members):
    one = instance({"password": value}, sensitive_attributes=marks(*marked))
    return resource("known", one, type="aws_db_instance", **members)


def shown(database, name):
    with database.warm_connection("kl_query") as conn:
        query = "select attributes from kl.resources where name = %s"
        return conn.execute(query, (name,)).fetchone()[0]


@pytest.mark.parametrize("source", ["import", "http_backend", "refresh"])
@pytest.mark.parametrize("value", ["treetop", None])
def test_a_missing_mark_discredits_the_whole_write(database, source, value):
    put(database, "s", state(1), state(2, known(value), OTHER), source=source)
    assert shown(database, "other") == {"id": MASK, "pin": MASK}


@pytest.mark.parametrize(
    "beside",
    [[], [known("treetop", "password")], [known(mode="data")]],
    ids=["none", "marked", "data"],
)
def test_a_complete_state_stays_searchable(database, beside):
    put(database, "s", state(1, OTHER, *beside))
    assert shown(database, "other") == {"id": "i-1", "pin": "unheard-of"}
    assert not beside or shown(database, "known") == {"password": MASK}


def test_attributes_named_like_secrets_are_masked_whatever_the_schema_says(database):
    public = {"id": "i-1", "password_policy": "strict", "secret_arn": "arn:1", "api_key": ""}
    values = {"users": [{"admin_password": 'quo"ted\\'}], "auth_token": "abcdefgh"}
    values |= public | {"url": "https://abcdefgh@host"}
    put(database, "s", state(1, resource("a", instance(values), type="acme_db")))
    hidden = {"users": [{"admin_password": MASK}], "auth_token": MASK, "url": MASK}
    assert shown(database, "a") == public | hidden
    with database.connect() as conn:
        block = {"attributes": [{"name": name} for name in values]}
        conn.execute(_CACHE, ("{}", json.dumps({"acme_db": {"block": block}}), None))
    assert shown(database, "a") == public | hidden


def test_names_match_in_any_case(database):
    names = ("DB_PASSWORD", "dbPassword", "privateKey", "x-api-key", "AWS_SECRET_ACCESS_KEY")
    public = {"DB_PASSWORD_ARN": "arn:1", "Key": "k"}
    blocks = [
        resource(name, instance(public | {name: "treetop"}), type="acme_db") for name in names
    ]
    put(database, "s", state(1, *blocks))
    for name in names:
        assert shown(database, name) == public | {name: MASK}


def test_names_cover_credentials_that_providers_do_not_flag(database):
    names = ("authorization_token", "hec_token", "bgp_auth_key", "shared_key")
    names += ("primary_authorization_key", "storage_access_key", "storage_account_access_key")
    values = {name: f"treetop-{number}" for number, name in enumerate(names)}
    put(database, "s", state(1, resource("a", instance(values), type="acme_db")))
    assert shown(database, "a") == dict.fromkeys(names, MASK)


def test_a_name_alone_hides_no_setting_or_reference(database):
    public = {
        "REQUIRE_API_KEY": "true",
        "tags": {"Terraform": "true"},
        "token_validity_units": [{"access_token": "minutes", "id_token": "minutes"}],
        "DB_PASSWORD": "arn:aws:secretsmanager:eu-west-1:111111111111:secret:db-AbCdEf",
        "stored_password": "projects/shop/secrets/db/versions/1",
        "Db__Password": "@Microsoft.KeyVault(VaultName=shop;SecretName=db)",
        "API_KEY": "/prod/shop/API_KEY",
    }
    secret = {"SECRET_KEY": "/Sun/42/ShineOn", "password": "true-horse", "api_key": "/is/marked"}
    one = instance(public | secret, sensitive_attributes=marks("api_key"))
    put(database, "s", state(1, resource("a", one, type="acme_db")))
    assert shown(database, "a") == public | dict.fromkeys(secret, MASK)


@pytest.mark.parametrize(("kind", "word"), [("ExternalSecret", "database"), ("HelmRelease", MASK)])
def test_an_external_secret_only_names_its_keys(database, kind, word):
    def manifest(text):
        value = {"kind": kind, "name": text, "secretKey": text}
        return {"manifest": {"value": value, "type": ["object", dict.fromkeys(value, "string")]}}

    one = instance(manifest("database"))
    put(database, "s", state(1, resource("a", one, type="kubernetes_manifest")))
    assert shown(database, "a") == manifest(word)


@pytest.mark.parametrize(("kind", "name"), [("String", "/production/env"), ("SecureString", MASK)])
def test_only_a_secure_parameter_hides_its_name(database, kind, name):
    values = {"name": "/production/env", "value": "production", "insecure_value": "production"}
    one = instance(values | {"type": kind}, sensitive_attributes=marks("value"))
    put(database, "s", state(1, resource("a", one, type="aws_ssm_parameter")))
    assert shown(database, "a") == dict.fromkeys(values, MASK) | {"type": kind, "name": name}


@pytest.mark.parametrize(
    ("kind", "given", "copy"),
    [
        ("helm_release", "values", "metadata"),
        ("aws_iam_policy_document", "source_policy_documents", "json"),
    ],
)
def test_a_reformatted_copy_is_masked_with_its_input(database, kind, given, copy):
    values = {"id": "i-1", given: ["pin: 1234"], copy: '{"pin":1234}', "manifest": None}
    blocks = [
        resource(marked, instance(values, sensitive_attributes=marks(marked)), type=kind)
        for marked in (given, "id")
    ]
    put(database, "s", state(1, *blocks))
    assert shown(database, given) == values | {given: MASK, copy: MASK}
    assert shown(database, "id") == values | {"id": MASK}


def test_a_diff_shows_that_such_an_attribute_changed(database):
    for serial in (1, 2):
        one = instance({"password": f"secret-{serial}"})
        put(database, "s", state(serial, resource("a", one, type="acme_db")))
    with database.connect("kl_query") as conn:
        [(changes,)] = conn.execute("select changes from kl.diff_versions('s')")
    assert changes == [{"path": "password", "old": MASK, "new": MASK}]


@pytest.mark.parametrize("only_for", [None, "s"])
@pytest.mark.parametrize("schemas", [("1", "{}"), ("[]", "{}"), (None, "{}"), ("{}", '"a"')])
def test_schemas_must_be_objects(conn, schemas, only_for):
    with pytest.raises(psycopg.Error, match="must be JSON objects") as refused:
        conn.execute(_CACHE, (*schemas, only_for))
    assert refused.value.sqlstate == "KL001"
