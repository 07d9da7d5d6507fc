"""The search for upstream secrets in values whose configuration is not at hand."""

import base64
import hashlib

import pytest

from tests.support.states.documents import resource, state

MASK = "(sensitive value)"
# Under this name a random-looking word shows, unless a secret is found in it.
NAME = "checksum"
URL = "postgres://readonly:WinterGarden7@orders.c9akciq32.eu-west-1.internal:5432/production"
SALTED = hashlib.sha256(f"salt{URL}".encode())


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def reader_of(backend, secret, *, held, outputs=()):
    """Store a secret, and a state that reads it. Its data source has `held` as the secret."""
    kind = "string" if isinstance(secret, str) else ["map", "string"]
    output = {"value": secret, "type": kind, "sensitive": True}
    backend.post(state(1) | {"outputs": {"url": output}}).raise_for_status()
    config = {"address": f"{backend.server.url}/v1/states/{backend.name}"}
    attributes = {"backend": "http", "config": config, "outputs": {"value": {"url": held}}}
    read = resource("up", {"attributes": attributes})
    read |= {"mode": "data", "type": "terraform_remote_state"}
    typed = {name: {"value": outputs[name], "type": "string"} for name in outputs}
    reader = backend.server.backend(f"{backend.name}-reader")
    reader.post(state(1, read) | {"outputs": typed}).raise_for_status()
    return reader


def shown_before(backend, old, new="none", secrets=(URL,), **more):
    change = {"address": "thing.a", "type": "thing", "actions": ["update"], "had_upstream": True}
    change |= {"before": {NAME: old}, "after": {NAME: new}, **more}
    plan = {"state": backend.name, "terraform_version": "1.15.0", "objects": [change]}
    plan["read_secrets"] = secrets
    (found,) = backend.server.client.post("/v1/plan-values", json=plan).json()
    return found["values"]["before"][NAME]


@pytest.mark.parametrize(
    "old",
    [
        "jdbc://db1/x?password=WinterGarden7&ssl=true",
        "WINTERGARDEN7",
        {"WinterGarden7": 1},
        *(encoded(f"{start}=WinterGarden7\nH=db1") for start in ("P", "PW", "PWD")),
        hashlib.sha512(URL.encode()).hexdigest()[:8],
        encoded("content: H4sIAAAAAAAA/0rLz"),
        "admin:$2a$10$abc",
    ],
)
def test_an_old_value_with_a_secret_is_masked(backend, old):
    assert shown_before(backend, old) == MASK


@pytest.mark.variant
@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("read", "*"),
        (["POST", 5432, "prod", "eu-west-1a"], []),
        ("arn:aws:sns:eu-west-1:1:production-a", "arn:aws:sns:eu-west-1:1:production-b"),
        ("shop:" + "3f" * 20, "shop:v2"),
        ("shop@sha256:" + "3f" * 32, "shop:v2"),
        (f"{SALTED.hexdigest()}-1", f"{SALTED.hexdigest()}-2"),
    ],
)
def test_an_unrelated_old_value_shows(backend, old, new):
    assert shown_before(backend, old, new) == old


@pytest.mark.variant
def test_a_sensitive_word_that_the_new_value_shows_masks_nothing(backend):
    assert shown_before(backend, "read orders-1", "* orders-1", ["orders"]) == "read orders-1"


@pytest.mark.variant
@pytest.mark.parametrize("old", [["7!"], encoded("7!")])
def test_a_tiny_secret_counts_only_as_a_whole_string(backend, old):
    assert shown_before(backend, old, secrets=["7!"]) == MASK
    assert shown_before(backend, "v7!", secrets=["7!"]) == "v7!"


@pytest.mark.variant
def test_a_secret_outlasts_the_dependencies_of_its_object(backend):
    assert shown_before(backend, encoded("WinterGarden7"), had_upstream=False) == MASK


@pytest.mark.variant
def test_a_credential_is_masked_although_the_new_value_has_it_too(backend):
    copy = encoded("WinterGarden7")
    assert shown_before(backend, copy, copy, actions=["delete", "create"]) == MASK


@pytest.mark.variant
@pytest.mark.parametrize(
    "name",
    [
        "Standard_D4s_v3",
        "AmazonS3FullAccess",
        "arn:aws:secretsmanager:eu-west-1:1:secret:orders-database-aB3xYz",
        "eu-west-1_aB3xYz9Kq",
        "3f" * 20,
    ],
)
def test_a_name_beside_a_password_is_no_credential(backend, name):
    secret = {"password": "WinterGarden7", "setting": name}
    assert shown_before(backend, [name, "v1"], [name, "v2"], [secret]) == [name, "v1"]


@pytest.mark.variant
def test_a_long_sensitive_name_does_not_mask_its_neighbours(backend):
    logs = "/aws/eks/shop-production-eks/app"
    old, new = [logs, "v1"], [logs, "v2"]
    assert shown_before(backend, old, new, ["shop-production-eks"]) == old


@pytest.mark.variant
def test_a_replacement_shows_no_change_where_there_is_none(backend):
    options = {"actions": ["delete", "create"], "shown_before": {}}
    assert shown_before(backend, "small", "small", **options) == "small"


@pytest.mark.variant
def test_a_masked_new_value_does_not_make_a_secret_public(backend):
    old, new = {"b": "WinterGarden7"}, {"b": "none", "c": "WinterGarden7"}
    safe = {NAME: {"b": True}}
    assert shown_before(backend, old, new, shown_before=safe, shown_after=safe) == MASK


@pytest.mark.parametrize(
    "secret", [URL, encoded(URL), "Name=stproduction01;Key=WinterGarden7", {"a": "WinterGarden7"}]
)
def test_an_output_with_a_credential_is_secret(backend, secret):
    outputs = {
        "stage": "prod",
        "cut": "key-WinterGarden7",
        "encoded": encoded("app:WinterGarden7"),
        "host": "orders.c9akciq32.eu-west-1.internal:5432",
        "arn": "arn:aws:sns:eu-west-1:1:orders-production",
    }
    reader = reader_of(backend, secret, held=secret, outputs=outputs)
    assert backend.server.call("secret_outputs", state=reader.name) == ["cut", "encoded"]


def test_no_answer_confirms_a_part_of_a_guess(backend):
    reader = reader_of(backend, URL, held="Winte", outputs={"guess": "Winte"})
    assert backend.server.call("secret_outputs", state=reader.name) == []
    assert shown_before(reader, "Winte", secrets=[]) == "Winte"
    assert shown_before(reader, "WinterGarden7", secrets=[]) == MASK


@pytest.mark.variant
def test_an_output_with_the_password_of_another_backend_is_secret(backend):
    inputs = {"db_password": "correct-horse", "vpc": "vpc-shop-prod", "secrets_prefix": "shop-prod"}
    read = resource("old", {"attributes": {"backend": "s3", "outputs": {"value": inputs}}})
    read |= {"mode": "data", "type": "terraform_remote_state"}
    outputs = {"env": {"value": "P=correct-horse"}, "vpc": {"value": inputs["vpc"]}}
    typed = {name: output | {"type": "string"} for name, output in outputs.items()}
    backend.post(state(1, read) | {"outputs": typed}).raise_for_status()
    assert backend.server.call("secret_outputs", state=backend.name) == ["env"]
