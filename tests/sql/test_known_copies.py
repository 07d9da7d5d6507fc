"""A secret stays masked in a provider's copy, and a path or a manifest's kind can name one."""

import json

import pytest

from tests.support.states.documents import instance, resource, state
from tests.support.states.findings import Team

MASK = "(sensitive value)"
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
# Put together here, so that no scanner takes it for real.
WEBHOOK = "https://hooks.slack" + ".com/services/T0000/B0000/k3Jd9Qx7Z2"


def mark(*steps):
    return [
        {"type": "get_attr", "value": step}
        if isinstance(step, str)
        else {"type": "index", "value": {"value": step, "type": "number"}}
        for step in steps
    ]


def thing(kind, attributes, *marks):
    return resource("a", instance(attributes, sensitive_attributes=list(marks)), type=kind)


def wrapped(value):
    return {"value": value, "type": ["object", {}]}


def manifest(configured, live, *marks):
    attributes = {"manifest": wrapped(configured), "object": wrapped(live)}
    return thing("kubernetes_manifest", attributes, *marks)


@pytest.fixture
def shown(backend):
    """Store a resource, and return its attributes as an analyst sees them."""

    def shown(block):
        backend.post(state(1, block)).raise_for_status()
        query = f"select attributes from resources where state_name = '{backend.name}'"
        response = backend.server.client.post("/v1/query", json={"sql": query})
        ((attributes,),) = response.json()["rows"]
        return attributes

    return shown


def test_a_rotated_field_of_a_manifest_is_masked_and_the_rest_is_readable(backend, shown):
    def app(pin, size):
        return {"kind": "App", "spec": {"pin": pin, "size": size}}

    secret = mark("manifest", "spec", "pin")
    attributes = shown(manifest(app("first", 1), app("first", 1), secret))
    assert attributes == {"manifest": wrapped(app(MASK, 1)), "object": wrapped(app(MASK, 1))}

    team = Team(backend)
    team.refresh(manifest(app("first", 1), app("rotated", 2), secret))
    assert team.findings() == [
        f"object.value.spec.pin {MASK} -> {MASK}, object.value.spec.size 1 -> 2"
    ]


@pytest.mark.variant
@pytest.mark.parametrize("path", [("manifest",), ("manifest", "value", "spec")])
def test_a_wholly_masked_manifest_masks_each_live_value(shown, path):
    live = {"spec": {"pin": "rotated", "size": 2, "open": True}}
    attributes = shown(manifest({"spec": {"pin": "first"}}, live, mark(*path)))
    assert attributes["manifest"] == MASK
    assert attributes["object"]["value"] == {"spec": {"pin": MASK, "size": MASK, "open": True}}


@pytest.mark.variant
def test_the_elements_of_a_manifest_are_paired_by_name(shown):
    def variables(**values):
        return {"env": [{"name": name, "value": value} for name, value in values.items()]}

    configured = variables(DB="pg://app:sunny@db", LEVEL="info")
    live = variables(LEVEL="debug", RENAMED="rotated", DB="rotated")
    attributes = shown(manifest(configured, live))
    assert attributes["object"]["value"] == variables(LEVEL="debug", RENAMED=MASK, DB=MASK)


@pytest.mark.variant
def test_the_copy_that_kubectl_leaves_is_masked(shown):
    live = {"pin": "rotated", "metadata": {"annotations": {LAST_APPLIED: '{"pin":"rotated"}'}}}
    assert "rotated" not in str(shown(manifest({"pin": "first"}, live, mark("manifest", "pin"))))


@pytest.mark.parametrize(
    ("argument", "name", "values"),
    [
        ("set", "pin", MASK),
        pytest.param("set_list", "pin", MASK, marks=pytest.mark.variant),
        # The provider has hidden this value itself, but cannot follow an index.
        pytest.param("set_sensitive", "db.pin", '{"pin":"rotated"}', marks=pytest.mark.variant),
        pytest.param("set_sensitive", "users[0].pin", MASK, marks=pytest.mark.variant),
    ],
)
def test_a_rotated_value_of_a_release_is_masked(shown, argument, name, values):
    metadata = {"revision": 2, "notes": "log in with rotated", "values": '{"pin":"rotated"}'}
    release = {argument: [{"name": name, "value": "first"}], "metadata": metadata}
    attributes = shown(thing("helm_release", release, mark(argument, 0, "value")))
    assert attributes["metadata"] == {"revision": 2, "notes": MASK, "values": values}


@pytest.mark.variant
@pytest.mark.parametrize(
    ("kind", "argument", "copy"),
    [
        ("helm_release", "values", "resources"),
        ("kubectl_manifest", "yaml_body", "yaml_body_parsed"),
    ],
)
def test_a_rendered_copy_is_masked(shown, kind, argument, copy):
    attributes = {argument: "pin: first", copy: "data: {pin: rotated}"}
    assert shown(thing(kind, attributes, mark(argument)))[copy] == MASK


def test_a_path_can_name_a_secret(shown):
    def attributes(secret):
        keys = [
            {"name": "", "path": "shop/db/password", "value": secret},
            {"name": "", "path": "shop/secrets/stripe", "value": secret},
            {"name": "", "path": "shop/db/host", "value": "db.internal"},
            {"name": "DB_PASS", "path": "shop/db", "value": secret},
        ]
        return {"key": keys, "password": {"path": "/login", "value": secret}}

    assert shown(thing("consul_keys", attributes("sunny"))) == attributes(MASK)


def test_the_data_of_a_secret_is_masked(shown):
    def body(kind, value):
        return {"kind": kind, "data": {"a": value, "empty": ""}, "stringData": {"url": value}}

    attributes = shown(manifest(body("Secret", "https://a.test"), body("Secret", "true")))
    assert attributes["manifest"]["value"] == body("Secret", MASK)
    assert attributes["object"]["value"] == body("Secret", MASK)


@pytest.mark.variant
@pytest.mark.variant
def test_a_copy_of_a_secrets_password_is_masked(shown):
    def attributes(value):
        return {"body": {"kind": "Secret", "stringData": {"password": value}, "note": value}}

    assert shown(thing("acme_object", attributes("correct-horse-battery"))) == attributes(MASK)


def test_a_secret_is_found_in_json_and_yaml(shown):
    plain = {
        "settings": {"kind": "ConfigMap", "data": {"a": "true"}},
        "reference": "refs:\n- kind: Secret\n  name: tls\n",
    }
    texts = {
        "json": json.dumps({"items": [{"kind": "Secret", "data": {"a": "true"}}]}),
        "yaml": "apiVersion: v1\nkind: Secret\ndata:\n  a: true\n",
        "encoded": '"data":\n  "a": "true"\n"kind": "Secret"\n',
    }
    attributes = shown(thing("acme_bundle", plain | texts))
    assert json.loads(attributes.pop("json"))["items"][0]["data"] == {"a": MASK}
    assert attributes == plain | {"yaml": MASK, "encoded": MASK}


def test_the_url_of_a_slack_webhook_is_masked(shown):
    plain = {"host": "https://hooks.slack.com/services/", "page": "https://slack.com/a/b/c/d"}
    urls = {"url": WEBHOOK, "text": f"to: {WEBHOOK}\n", "escaped": WEBHOOK.replace("/", "\\/")}
    hidden = {"url": MASK, "text": f"to: {MASK}\n", "escaped": MASK}
    assert shown(thing("acme_alert", plain | urls)) == plain | hidden
