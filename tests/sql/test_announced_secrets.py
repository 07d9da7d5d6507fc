"""A string that announces a secret is masked under any name, and a look-alike is not."""

import json

import pytest

from tests.support.servers.writing import put
from tests.support.states.documents import instance, resource, state
from tests.support.states.old_states import shown

MASK = "(sensitive value)"
SECRETS = [
    *(f"cat <<END\n-----BEGIN {kind}PRIVATE KEY-----\nabc\nEND" for kind in ("", "RSA ", "EC ")),
    "Bearer sunshine",
    'curl -H "authorization: bearer k3Jd9" https://example.com',
    "set Authorization=Bearer%20k3Jd9",
    "Bearer 12|k3Jd9",
    "headers['Authorization'] = 'Bearer my-shared-one'",
    "DB_PASSWORD: corp/svc:letmein",
    "AUTH_SECRET: admin:supersecret",
    "DB_PASS=&Sunny",
    "export DB_PASS=&&k3Jd9=x",
    "DB_PASS=&k3Jd9 ./run",
    "Server=db;Password=&Sunny;",
    "db_password: &k3Jd9",
    "db_password: &shared k3Jd9",
    "postgres://app:123#Sunny@db/app",
    "postgres://app:sun#day@db/app",
]
PLAIN = [
    "-----BEGIN CERTIFICATE-----\nabc",
    "-----BEGIN PUBLIC KEY-----\nabc",
    "Checks the Bearer header",
    "Bearer authentication",
    "Bearer YOUR_TOKEN",
    "Authorization: Bearer $TOKEN",
    "Authorization: Bearer ${var.token}",
    "Authorization: Bearer <token>",
    "Validates Bearer JWT/OAuth2 tokens",
    "API with Authorization bearer validation",
    "Authorization: Bearer your-token-here",
    "DB_PASSWORD: prod-db:password",
    "NPM_TOKEN: ci/npm:npmToken",
    "DB_PASSWORD: us-east-1/k8s/db:password",
    "DB_PASSWORD: rds!db-5b8e2a1c:password",
    "NPM_TOKEN: prod/MyApp:API_KEY_V2",
    "https://example.com/?password=&user=ann",
    "DB_PASS=&& true",
    "secrets: &secrets\n  size: 1\n",
    "db_password: &shared /prod/db/password",
    "DB_PASSWORD: prod/db:password",
    "DB_PASSWORD: prod/db:password:AWSCURRENT",
]


@pytest.fixture(scope="module")
def database(newest_cluster):
    with newest_cluster.clone() as clone:
        yield clone


def stored(database, name, attributes, **members):
    put(database, name, state(1, resource("a", instance(attributes), **members)))
    return shown(database, name)


def test_an_announced_secret_is_masked_in_every_place(database):
    for number, secret in enumerate(SECRETS):
        places = {"a": secret, "b": [{"c": [secret]}], "d": json.dumps({"e": secret, "f": 1})}
        found = stored(database, f"secret{number}", places)
        found["d"] = json.loads(found["d"])
        masked = {"a": MASK, "b": [{"c": [MASK]}], "d": {"e": MASK, "f": 1}}
        assert (secret, found) == (secret, masked)


def test_a_look_alike_stays_visible(database):
    values = {f"a{number}": text for number, text in enumerate(PLAIN)}
    assert stored(database, "plain", values) == values


@pytest.mark.parametrize("sign", "#?/")
def test_the_address_of_a_remote_state_shows_no_part_of_its_password(database, sign):
    config = {"value": {"address": f"https://ann:sun{sign}day@example.com/state?a=1"}}
    attributes = {"backend": "http", "config": config}
    found = stored(
        database, f"reader{ord(sign)}", attributes, mode="data", type="terraform_remote_state"
    )
    assert found["config"]["value"]["address"] == "https://example.com/state"
