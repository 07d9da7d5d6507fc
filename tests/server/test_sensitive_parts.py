"""A review masks the checksums and copies of a state's own secrets, and binds the text around."""

import base64
import hashlib
import json

import pytest

from cli.planning.values.diff import ChangeValues
from tests.support.documents import output, remote_state, resource, state

PART, NEW_PART = "(sensitive part)", "(new sensitive part)"
TOKEN = "k8d3m2x9q7w1z5v4"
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
    objects = [change | {"before": {"a": before}, "after": {"a": after}, **more}]
    if holder:
        names = {"address": "aws_ssm_parameter.a", "type": "aws_ssm_parameter"}
        objects.append(change | names | dict(zip(("before", "after"), holder, strict=True)))
    plan = {"state": backend.name, "slice": slice_name, "terraform_version": "1.15.0"}
    response = backend.server.client.post("/v1/plan-values", json=plan | {"objects": objects})
    assert response.status_code == 200, response.text
    return response.json()[-1]


def shown(backend, value, holder):
    return review(backend, None, value, (None, holder))["values"]["after"]["a"]


def store(backend, secret, serial=1, **top):
    holder = resource("a", {"attributes": parameter(secret)}, type="aws_ssm_parameter")
    backend.post(state(serial, holder, resource("other"), **top)).raise_for_status()


@pytest.mark.parametrize("algorithm", ["md5", "sha1", "sha256", "sha512"])
def test_each_checksum_is_masked(backend, algorithm):
    secrets = ["ä\n", *("x" * length for length in (1, 55, 56, 63, 64, 119, 120, 1024))]
    forms = []
    for secret in secrets:
        digest = hashlib.new(algorithm, secret.encode()).digest()
        forms += [digest.hex(), digest.hex()[:8].upper(), base64.b64encode(digest).decode()]
    found = shown(backend, [f"db{form}-v2" for form in forms], parameter(json.dumps(secrets)))
    assert found == [f"db{NEW_PART}-v2"] * len(forms)


@pytest.mark.parametrize(
    ("holder", "value", "expected"),
    [
        (parameter("winter-time", "/db/password"), "u:winter-time@db", f"u:{NEW_PART}@db"),
        (parameter('{"password": "winter & 1ä"}'), "winter+%26+1%C3%A4", NEW_PART),
        (parameter("pg://u:winter-time@db"), "winter-time", NEW_PART),
        (parameter(TOKEN, "api-token"), f"Bearer {TOKEN}", f"Bearer {NEW_PART}"),
        (parameter("winter-time\n", "DB_PASS"), "winter-time", NEW_PART),
        (parameter("Server=db;Password=winter-time;"), "db winter-time", f"db {NEW_PART}"),
        (parameter(f"https://hooks/{TOKEN}", "webhook_url"), f"https://hooks/{TOKEN}", NEW_PART),
        (parameter(PRIVATE_KEY), PRIVATE_KEY, NEW_PART),
        (parameter(PRIVATE_KEY), f"PRIVATE KEY\n  {TOKEN}", f"PRIVATE KEY\n  {NEW_PART}"),
        (parameter("Wint3r-Sun_24!", "/passwords/orders"), "Wint3r-Sun_24!", NEW_PART),
        (parameter(TOKEN, "stripe_key"), TOKEN, NEW_PART),
        (parameter("4711"), encoded(f"v2 {md5('4711')}"), encoded(f"v2 {NEW_PART}")),
    ],
)
def test_a_credential_is_masked_in_place(backend, holder, value, expected):
    assert shown(backend, value, holder) == expected


@pytest.mark.parametrize(
    ("holder", "value"),
    [
        (parameter("v2", kind="String"), md5("v2")),
        (parameter("4711"), md5("0815")),
        (parameter(""), md5("")),
        (parameter("production"), "production"),
        (parameter("wordpress", "/db/password"), "wordpress:6"),
        (parameter(md5("zone")), md5("zone")),
        (parameter(TOKEN, "kms_key"), TOKEN),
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


@pytest.mark.parametrize("wrap", [str, encoded, str.split, lambda text: json.dumps([text])])
@pytest.mark.parametrize(
    ("stored", "planned", "stops"),
    [
        (f"v1 {md5('old')}", f"v2 {md5('other')}", False),
        (f"v2 {md5('other')}", f"v2 {md5('other')}", False),
        (f"v1 {md5('old')}", f"latest {md5('other')}", True),
        (f"v1 {md5('old')}", f"v1 {md5('old')}", True),
        (f"v1 {md5('old')}", f"{md5('other')} v2", True),
        (f"v1 {md5('old')}", f"v2 {md5('other')} --force", True),
    ],
)
def test_only_the_part_is_free(backend, wrap, stored, planned, stops):
    old, new, other = map(parameter, ("old", "new", "other"))
    values = review(backend, wrap(f"v1 {md5('old')}"), wrap(f"v2 {md5('new')}"), (old, new))
    assert values["values"]["before"] != values["values"]["after"]
    found = review(backend, wrap(stored), wrap(planned), (old, other), reviewed=values["values"])
    assert bool(found["unreviewed"]) is stops
    assert md5("other") not in json.dumps(found)


@pytest.mark.parametrize(("secret", "stops"), [("new", False), ("other", True)])
def test_an_older_review_still_binds_its_checksum(backend, secret, stops):
    reviewed = {"after": {"a": md5("new")}}
    holder = parameter("new"), parameter(secret)
    found = review(backend, md5("new"), md5(secret), holder, reviewed=reviewed)
    assert bool(found["unreviewed"]) is stops


@pytest.mark.parametrize(
    ("old", "new", "labels", "wrap"),
    [
        ("ab", "ba", [NEW_PART, NEW_PART], str),
        ("ab", "bc", [NEW_PART, NEW_PART], str),
        ("a", "ba", [NEW_PART, PART], str),
        ("ab", "b", [PART], str),
        ("aba", "abb", [NEW_PART] * 3, encoded),
    ],
)
def test_which_parts_are_labelled_as_new(backend, old, new, labels, wrap):
    holder = parameter('["a", "b", "c"]')
    before, after = ([wrap(md5(secret)) for secret in side] for side in (old, new))
    values = review(backend, before, after, (holder, holder))["values"]
    assert values["after"]["a"] == list(map(wrap, labels))


@pytest.mark.parametrize("start", ["", "a", "ab"])
def test_a_new_part_in_base64_gets_the_notice(start):
    assert ChangeValues("thing.a", after={"a": encoded(start + NEW_PART)}).changes_secret
    assert not ChangeValues("thing.a", after={"a": encoded(start + PART)}).changes_secret


@pytest.mark.parametrize(("tag", "stops"), [("v1", False), ("v2", True)])
def test_the_rerun_of_a_rotation_allows_the_defaults_of_a_provider(backend, tag, stops):
    store(backend, "new")
    old = {"image": "v1", "sum": PART, "essential": True}
    new = {"image": tag, "sum": NEW_PART}
    reviewed = {"before": {"a": json.dumps(old)}, "after": {"a": json.dumps(new)}}
    stored = json.dumps(old | {"sum": md5("new")})
    found = review(backend, stored, stored, reviewed=reviewed, actions=["no-op"])
    assert bool(found["unreviewed"]) is stops


@pytest.mark.parametrize("version", ["1.5.7", "1.15.0"])
def test_a_secret_outside_the_plan_counts(backend, version):
    store(backend, "4711", terraform_version=version)
    values = review(backend, f"v1 {md5('4711')}", f"v2 {md5('4711')}")["values"]
    assert values["before"]["a"] == f"v1 {PART}"
    assert values["after"]["a"] == f"v2 {PART}"


def test_the_secret_before_a_rotation_counts(backend):
    store(backend, "4711")
    store(backend, "0815", serial=2)
    assert review(backend, md5("4711"), md5("0815"))["values"]["before"]["a"] == PART


def test_a_reader_finds_only_the_parts_in_the_outputs(backend):
    store(backend, '["4711", "0815"]', outputs={"sum": output(md5("4711"))})
    reader = backend.server.backend(f"{backend.name}-reader")
    reader.post(state(1, remote_state(backend.name))).raise_for_status()
    values = review(reader, None, f"{md5('4711')[:12]} {md5('0815')}")["values"]
    assert values["after"]["a"] == f"{NEW_PART} {md5('0815')}"


@pytest.mark.parametrize("wrap", [dict, json.dumps])
def test_a_part_is_new_although_another_field_had_it(backend, wrap):
    holder = parameter('["reader", "admin"]')
    before = {"tag": "v1", "web": md5("reader"), "job": md5("admin")}
    after = before | {"tag": "v2", "web": md5("admin")}
    new = review(backend, wrap(before), wrap(after), (holder, holder))["values"]["after"]["a"]
    assert (new if wrap is dict else json.loads(new))["web"] == NEW_PART


@pytest.mark.parametrize(
    ("planned", "stops"), [("[v.2] qz7x", False), ("[v-2] qz7x", True), ("[v.2] qz7x -f", True)]
)
@pytest.mark.parametrize("wrap", [str, encoded])
def test_a_part_that_the_apply_cannot_recognize_stays_free(backend, wrap, planned, stops):
    reviewed = {"after": {"a": wrap(f"[v.2] {NEW_PART}")}}
    found = review(backend, None, wrap(planned), reviewed=reviewed)
    assert bool(found["unreviewed"]) is stops
    assert wrap(planned) not in json.dumps(found["unreviewed"])


@pytest.mark.parametrize(("name", "expected"), [("holder", NEW_PART), ("other", md5("4711"))])
def test_a_slice_cannot_test_a_guess_of_another(backend, name, expected):
    store(backend, "4711")
    backend.slice("holder", "aws_ssm_parameter.a")
    backend.slice("other", "terraform_data.other")
    assert review(backend, None, md5("4711"), slice_name=name)["values"]["after"]["a"] == expected
