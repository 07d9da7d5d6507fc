"""A review masks the checksums and copies of a state's own secrets."""

import base64
import hashlib
import json

import pytest

from tests.support.servers.service import running_server
from tests.support.states.documents import output, resource, state

MASK = "(sensitive value)"
# Under this name a random-looking word shows, unless a secret is found in it.
NAME = "checksum"
TOKEN = "wintergardenpath42"
PRIVATE_KEY = f"-----BEGIN PRIVATE KEY-----\n{TOKEN}\n-----END PRIVATE KEY-----\n"


def md5(text):
    return hashlib.md5(text.encode(), usedforsecurity=False).hexdigest()


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def parameter(value, name="/shop/pin", kind="SecureString"):
    return {"name": name, "type": kind, "value": value}


def review(backend, before, after, holder=(), slice_name="", **more):
    """Return the result for an object, beside the old and new form of a parameter."""
    change = {"address": "thing.a", "type": "thing", "actions": ["update"]}
    objects = [change | {"before": {NAME: before}, "after": {NAME: after}, **more}]
    if holder:
        names = {"address": "aws_ssm_parameter.a", "type": "aws_ssm_parameter"}
        objects.append(change | names | dict(zip(("before", "after"), holder, strict=True)))
    plan = {"state": backend.name, "slice": slice_name, "terraform_version": "1.15.0"}
    response = backend.server.client.post("/v1/plan-values", json=plan | {"objects": objects})
    assert response.status_code == 200, response.text
    return response.json()[-1]


def shown(backend, value, holder):
    return review(backend, None, value, (None, holder))["values"]["after"][NAME]


def store(backend, secret, serial=1, **top):
    holder = resource("a", {"attributes": parameter(secret)}, type="aws_ssm_parameter")
    backend.post(state(serial, holder, resource("other"), **top)).raise_for_status()


@pytest.mark.parametrize("algorithm", ["md5", "sha256", "sha512"])
def test_each_checksum_is_masked(backend, algorithm):
    holder = parameter(json.dumps(["ä\n", "other"]))
    digest = hashlib.new(algorithm, "ä\n".encode()).digest()
    for form in (digest.hex(), digest.hex()[:8].upper(), base64.b64encode(digest).decode()):
        assert shown(backend, f"image db{form}-v2", holder) == MASK


@pytest.mark.variant
@pytest.mark.parametrize(
    ("holder", "value"),
    [
        (parameter("winter-time", "/db/password"), "u:winter-time@db"),
        (parameter('{"password": "winter & 1ä"}'), "winter+%26+1%C3%A4"),
        (parameter('{"password": "<winter> \\"1"}'), r'["\u003cwinter\u003e \"1"]'),
        (parameter("sun%42-day!", "password"), "sun%2542-day%21"),
        (parameter("pg://u:winter-time@db"), "winter-time"),
        (parameter(TOKEN, "api-token"), f"Bearer {TOKEN}"),
        (parameter(TOKEN, "token_uri"), TOKEN),
        (parameter(TOKEN, "site_key"), TOKEN),
        (parameter("winter-time\n", "DB_PASS"), "winter-time"),
        (parameter("Server=db;Password=winter-time;"), "db winter-time"),
        (parameter(f"https://hooks/{TOKEN}", "webhook_url"), f"https://hooks/{TOKEN}"),
        (parameter(PRIVATE_KEY), "pem: |\n  " + PRIVATE_KEY.replace("\n", "\n  ")),
        (parameter("Winter-Sun_24!", "/passwords/orders"), "Winter-Sun_24!"),
        (parameter(TOKEN, "stripe_key"), "decode " + encoded(f"run {TOKEN} v2")),
    ],
)
def test_the_copy_of_a_credential_is_masked(backend, holder, value):
    assert shown(backend, value, holder) == MASK


@pytest.mark.variant
@pytest.mark.parametrize(
    ("holder", "value"),
    [
        (parameter("v2", kind="String"), "v2"),
        (parameter("4711"), md5("0815")),
        (parameter(""), md5("")),
        (parameter("production"), "production"),
        (parameter("wordpress", "/db/password"), "wordpress:6"),
        (parameter(md5("zone")), md5("zone")),
        (parameter(TOKEN, "kms_key_id"), TOKEN),
        (parameter("staging/db/password", "DB_PASSWORD"), "staging/db/password"),
        (parameter("db.c9akciq32xyz.example.com", "secret"), "db.c9akciq32xyz.example.com"),
        (parameter("wildcard-2026-production", "tls_secret"), "wildcard-2026-production"),
        (parameter("(known after apply)", "/db/password"), "(known after apply)"),
        (parameter('{"clientId": "k3Jd8Xq2Lm9Zr4Tb"}'), "k3Jd8Xq2Lm9Zr4Tb"),
        (parameter("arn:aws:iam::1:role/k3Jd8Xq2Lm9Z"), "arn:aws:iam::1:role/k3Jd8Xq2Lm9Z"),
    ],
)
def test_other_values_show(backend, holder, value):
    assert shown(backend, value, holder) == value


@pytest.mark.parametrize("version", ["1.5.7", "1.15.0"])
def test_a_secret_outside_the_plan_counts(backend, version):
    store(backend, "4711", terraform_version=version)
    values = review(backend, f"v1 {md5('4711')}", f"v2 {md5('4711')}")["values"]
    assert values["before"][NAME] == MASK
    assert values["after"][NAME] == "(new sensitive value)"


@pytest.mark.variant
def test_the_secret_before_a_rotation_counts(backend):
    store(backend, "4711")
    store(backend, "0815", serial=2)
    values = review(backend, f"sum {md5('4711')}", f"sum {md5('0815')}")["values"]
    assert values["before"][NAME] == MASK


@pytest.mark.parametrize(("name", "is_found"), [("holder", True), ("other", False)])
def test_a_slice_cannot_test_a_guess_of_another(backend, name, is_found):
    store(backend, "4711")
    backend.slice("holder", "aws_ssm_parameter.a")
    backend.slice("other", "terraform_data.other")
    values = review(backend, None, f"sum {md5('4711')}", slice_name=name)["values"]
    assert (values["after"][NAME] == MASK) is is_found


def test_an_output_with_a_checksum_is_secret(backend):
    store(backend, "4711", outputs={"sum": output(md5("4711")), "other": output(md5("0815"))})
    assert backend.server.call("secret_outputs", state=backend.name) == ["sum"]
    planned = [{"name": name, "value": [md5(name)]} for name in ("0815", "4711")]
    plan = {"state": backend.name, "outputs": planned, "review_id": ""}
    [last] = backend.server.client.post("/v1/plan-values", json=plan).json()
    assert last["secrets"]["outputs"] == ["4711"]


@pytest.mark.variant
@pytest.mark.parametrize(
    ("value", "is_secret"),
    [(TOKEN, True), ("", True), ({"a": TOKEN}, True), ("arn:aws:ssm:eu-west-1:1:a", False)],
)
def test_a_variable_that_only_locates_a_secret_is_none(backend, value, is_secret):
    plan = {"state": backend.name, "variables": {"db_secret": value}, "review_id": ""}
    [last] = backend.server.client.post("/v1/plan-values", json=plan).json()
    assert last["secrets"]["variables"] == (["db_secret"] if is_secret else [])


@pytest.mark.slow
def test_the_search_needs_no_md5(database):
    with database.connect("postgres") as conn:
        for kind in ("text", "bytea"):
            conn.execute(f"""
                alter function pg_catalog.md5({kind}) rename to builtin_md5;
                create function pg_catalog.md5({kind}) returns text language plpgsql immutable
                as $$ begin raise 'disabled for FIPS' using errcode = 'XX000'; end $$""")
    with running_server(database) as server:
        backend = server.backend("fips")
        store(backend, "4711")
        checksum = hashlib.sha256(b"4711").hexdigest()
        assert review(backend, None, f"sum {checksum}")["values"]["after"][NAME] == MASK
