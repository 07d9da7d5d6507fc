"""The judge of names, and the rules around it that the table of secrets does not show."""

import json

import pytest

from pyengine.facts.secret_names import secrecy
from tests.support.servers.writing import put
from tests.support.states.documents import instance, output, resource, state
from tests.support.states.masked_readers import rows
from tests.support.states.old_states import block, old_state, shown
from tests.support.states.readers import marks

pytestmark = pytest.mark.slow

MASK = "(sensitive value)"
LEVELS = {
    -1: ("secret_arn", "TOKEN_URL", "user", "public_key", "kms_key"),
    0: ("LOG_LEVEL", "passenger", "keyspace"),
    1: ("creation_token", "access_key", "key", "password_policy", "bypass", "webhook_url"),
    3: ("JWT_SECRET", "token", "apiKey", "private_key_pem", "connection_string", "API_KEY_2"),
    4: ("password", "DB_PASS", "dbPwd", "passphrase", "DB_PASSWORD_PROD"),
}


@pytest.fixture
def database(newest_cluster):
    with newest_cluster.clone() as clone:
        yield clone


def marked(values, *names, name="a", kind="acme_app", **members):
    one = instance(values, sensitive_attributes=marks(*names))
    return resource(name, one, type=kind, **members)


@pytest.mark.parametrize("level", LEVELS)
def test_the_database_and_kl_judge_a_name_alike(owner_conn, level):
    for name in LEVELS[level]:
        judged = owner_conn.execute("select kl_internal.secrecy(%s, null)", [name]).fetchone()
        assert (name, *judged, secrecy(name)) == (name, level, level)


def test_no_exception_lifts_a_mark_or_the_name_of_an_attribute(database):
    values = {"creation_token": "files", "path": "/prod/db/app", "api_key": "$API_KEY"}
    put(database, "s", state(1, marked(values, "creation_token", "path")))
    assert shown(database) == dict.fromkeys(values, MASK)


def test_a_weak_password_of_a_container_does_not_hide_its_image(database):
    def containers(word):
        return [{"image": "postgres:15", "environment": [{"name": "DB_PASS", "value": word}]}]

    put(
        database, "s", state(1, marked({"id": "postgres", "c": json.dumps(containers("postgres"))}))
    )
    assert shown(database)["id"] == "postgres"
    assert json.loads(shown(database)["c"]) == containers(MASK)


def test_the_arn_of_a_key_stays_visible_and_shields_no_secret(database):
    arn = "arn:aws:kms:eu-west-1:123456789012:key/1234abcd"
    values = {
        "arn": arn,
        "script": f"KMS={arn} DB_PASS=Sunny",
        "url": "postgres://app:key/Sun+Day@db/app",
        "escaped": f'{{"kms": "{arn}", "pa\\u0073sword": "Sunny"}}',
    }
    put(database, "s", state(1, marked(values)))
    masked = shown(database)
    assert json.loads(masked.pop("escaped")) == {"kms": arn, "password": MASK}
    assert masked == {"arn": arn, "script": MASK, "url": MASK}


def test_the_name_of_a_secret_does_not_hide_its_object(database):
    values = {"id": "shop-k8s-prod-api", "variables": {"DB_SECRET": "shop-k8s-prod"}}
    put(database, "s", state(1, marked(values)))
    assert shown(database) == values | {"variables": {"DB_SECRET": MASK}}


@pytest.mark.parametrize("as_block", [lambda fields: [fields], dict])
def test_a_release_with_a_password_shows_its_version(database, as_block):
    def release(text):
        metadata = {"app_version": "10.2.0", "notes": text, "values": text}
        return {"metadata": as_block(metadata)}

    values = release("Sunny") | {"values": ["adminPassword: Sunny"]}
    put(database, "s", state(1, marked(values, kind="helm_release")))
    assert shown(database) == release(MASK) | {"values": [MASK]}


def test_the_copy_of_a_secret_from_a_json_string_is_masked(database):
    values = {"json": '{"token": "made-up-1234"}', "command": "login made-up-1234"}
    put(database, "s", state(1, marked(values)))
    assert shown(database)["command"] == MASK


def test_names_count_in_a_terraform_data(database):
    def wrapped(word):
        return {"input": {"value": {"DB_PASS": word}, "type": ["object", {"DB_PASS": "string"}]}}

    put(database, "s", state(1, resource("a", instance(wrapped("treetop")))))
    assert shown(database) == wrapped(MASK)


def test_google_names_its_stored_secrets(database):
    values = {"id": "projects/shop/secrets/database/versions/1", "secret": "database"}
    put(database, "s", state(1, marked(values, kind="google_secret_manager_secret_version")))
    assert shown(database) == values


@pytest.mark.parametrize("depth", [60, 200, 100_000])
def test_a_deeply_nested_json_string_shows_no_secret(database, depth):
    text = "[" * depth + '{"token": "treetop"}' + "]" * depth
    put(database, "s", state(1, marked({"json": text})))
    assert "treetop" not in shown(database)["json"]


def test_a_data_source_takes_the_marks_of_its_type_also_later(database):
    values = {"pin": "1234", "size": "large"}
    lookups = [
        marked(values, mode="data", module="module.m"),
        marked(values, name="other", kind="acme_other", mode="data"),
    ]
    put(database, "apart", state(1, *lookups))
    put(database, "s", state(1, *lookups))
    assert shown(database) == values
    put(database, "s", state(2, *lookups, marked(values, "pin", name="b", module="module.data")))
    assert shown(database) == {"pin": MASK, "size": "large"}
    assert shown(database, name="other") == shown(database, "apart") == values
    history = "select from kl.resource_changes as c where state_name = 's' and c::text ~ '\"1234'"
    assert rows(database, f"{history} and type = 'acme_app'") == []


def test_an_empty_string_stays_empty(database):
    values = {"pin": "", "nested": [{"pin": ""}], "set": "1234"}
    one = marked(values, "pin", "set")
    put(database, "s", state(1, one, outputs={"o": output("", sensitive=True)}))
    assert shown(database) == values | {"set": MASK}
    assert rows(database, "select value from kl.outputs") == [("",)]
    put(database, "old", old_state(1, block("acme_app", values)))
    assert shown(database, "old") == values | {"set": MASK}


@pytest.mark.parametrize(
    ("own_id", "is_shown"),
    [
        ("/subscriptions/1/resourceGroups/shop-production/rules/a", True),
        ("shop-production:a", False),
    ],
)
def test_an_unknown_string_does_not_hide_the_resource_path(database, own_id, is_shown):
    values = {"id": own_id, "resource_group_name": "shop-production"}
    put(database, "s", old_state(1, block("azurerm_lb_rule", values)))
    assert shown(database) == {"id": own_id if is_shown else MASK, "resource_group_name": MASK}


@pytest.mark.parametrize(
    ("source", "kind", "public", "secret"),
    [
        ("hashicorp/azuread", "azuread_service_principal_password", "display_name", "value"),
        ("cloudflare/cloudflare", "cloudflare_access_service_token", "name", "client_secret"),
        ("integrations/github", "github_actions_secret", "repository", "plaintext_value"),
        ("hashicorp/github", "github_actions_secret", "repository", "plaintext_value"),
        ("hashicorp/helm", "helm_release", "chart", "repository_password"),
        ("oracle/oci", "oci_objectstorage_preauthrequest", "bucket", "access_uri"),
        ("hashicorp/oci", "oci_database_autonomous_database_wallet", "id", "content"),
    ],
)
def test_the_catalog_knows_further_providers(database, source, kind, public, secret):
    values = {public: "shop", secret: "treetop"}
    put(database, "s", old_state(1, block(kind, values, source=f"registry.terraform.io/{source}")))
    assert shown(database) == {public: "shop", secret: MASK}
