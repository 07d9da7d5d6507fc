"""The search for secrets in values whose configuration is not at hand."""

import base64
import hashlib

import pytest

from tests.support.documents import resource, state

MASK = "(sensitive value)"
URL = "postgres://app:Zq7xK2m9Tw4v@orders.c9akciq32.eu-west-1.internal:5432/production"
SALTED = hashlib.sha256(f"salt{URL}".encode())


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def reader_of(backend, secret, *, held, outputs=()):
    """Store a secret, and a state that reads it. Its data source has `held` as the secret."""
    output = {"value": secret, "type": "string", "sensitive": True}
    backend.post(state(1) | {"outputs": {"url": output}}).raise_for_status()
    config = {"address": f"{backend.server.url}/v1/states/{backend.name}"}
    attributes = {"backend": "http", "config": config, "outputs": {"url": held}}
    read = resource("up", {"attributes": attributes})
    read |= {"mode": "data", "type": "terraform_remote_state"}
    typed = {name: {"value": outputs[name], "type": "string"} for name in outputs}
    reader = backend.server.backend(f"{backend.name}-reader")
    reader.post(state(1, read) | {"outputs": typed}).raise_for_status()
    return reader


def shown_before(backend, old, new="none", secrets=(URL,), **more):
    change = {"address": "thing.a", "type": "thing", "actions": ["update"], "had_upstream": True}
    change |= {"before": {"a": old}, "after": {"a": new}, **more}
    plan = {"state": backend.name, "terraform_version": "1.15.0", "objects": [change]}
    plan["read_secrets"] = secrets
    (found,) = backend.server.client.post("/v1/plan-values", json=plan).json()
    return found["values"]["before"]["a"]


@pytest.mark.parametrize(
    "old",
    [
        "jdbc://db1/x?password=Zq7xK2m9Tw4v&ssl=true",
        "mysql -pZq7xK2m9",
        "key-7XK2",
        "v4wT9m",
        {"Zq7x": 1},
        encoded("H=db1\nP=Zq7xK2m9Tw4v"),
        "Basic " + encoded("é:K2m9T"),
    ],
)
def test_an_old_value_with_a_fragment_is_masked(backend, old):
    assert shown_before(backend, old) == MASK


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("s3:GetObject", "*"),
        ("arn:aws:sns:eu-west-1:1:production-a", "arn:aws:sns:eu-west-1:1:production-b"),
        ("shop:" + "3f" * 20, "shop:v2"),
        ("shop@sha256:" + "3f" * 32, "shop:v2"),
        (f"{SALTED.hexdigest()} 1", f"{SALTED.hexdigest()} 2"),
    ],
)
def test_an_unrelated_old_value_shows(backend, old, new):
    assert shown_before(backend, old, new) == old


@pytest.mark.parametrize("digest", [SALTED.hexdigest(), base64.b64encode(SALTED.digest()).decode()])
def test_an_old_digest_is_masked_if_there_is_a_secret(backend, digest):
    assert shown_before(backend, {"sum": f"v1 {digest}"}) == {"sum": f"v1 {MASK}"}
    assert shown_before(backend, digest, secrets=[]) == digest


def test_a_masked_new_value_does_not_make_a_fragment_public(backend):
    old, new = {"b": "Zq7xK2m9Tw4v"}, {"b": "none", "c": "Zq7xK2m9Tw4v"}
    safe = {"a": {"b": True}}
    assert shown_before(backend, old, new, shown_before=safe, shown_after=safe) == MASK


@pytest.mark.parametrize("secret", [URL, encoded(URL)])
def test_an_output_with_a_fragment_is_secret(backend, secret):
    outputs = {
        "cut": "key-Zq7xK",
        "reversed": "v4wT9m2Kx7qZ",
        "host": "orders.c9akciq32.eu-west-1.internal:5432",
        "arn": "arn:aws:sns:eu-west-1:1:orders-production",
    }
    reader = reader_of(backend, secret, held=secret, outputs=outputs)
    assert backend.server.call("secret_outputs", state=reader.name) == ["cut", "reversed"]


def test_no_answer_confirms_a_part_of_a_guess(backend):
    reader = reader_of(backend, URL, held="Zq7xK", outputs={"guess": "Zq7xK"})
    assert backend.server.call("secret_outputs", state=reader.name) == []
    assert shown_before(reader, "Zq7xK", secrets=[]) == "Zq7xK"
    assert shown_before(reader, "Zq7xK2m9Tw4v", secrets=[]) == MASK
