"""Which words show, and which are hidden because they are not plain."""

import base64
import json

import pytest
from psycopg.types.json import Jsonb

MASK = "(sensitive value)"
TOKEN = "k7Qx9Lm2Vb8Rt4Zp6Hn3"
HEX = "4f9a1c7e2b6d80354f9a1c7e2b6d8035"
UUID = "3f0c9a52-7d1e-4b6a-9c38-5e2f8a41d7b0"
CERTIFICATE = f"-----BEGIN CERTIFICATE-----\n{TOKEN}\n{TOKEN}==\n-----END CERTIFICATE-----\n"
SSH_KEY = f"ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI{TOKEN} ann@example.com"


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def shown(conn, attributes):
    query = "select kl_internal.plain_value(%s, 'acme_thing')"
    return conn.execute(query, [Jsonb(attributes)]).fetchone()[0]


@pytest.mark.parametrize(
    "text",
    [
        "@",
        "set -e\r\n\tagent  join\t@ --port 443\r\n\n",
        "export SALT=@ && run --seed=@",
        "routing:\n  - @\n",
        "line\n" * 120 + "last @",
        CERTIFICATE + "then @",
    ],
)
def test_only_the_word_is_hidden(owner_conn, text):
    def places(word):
        value = text.replace("@", word)
        return {
            "a": value,
            "b": [{"c": [1, value]}],
            "d": json.dumps({"e": value, "f": "t3.small"}),
        }

    assert shown(owner_conn, places(TOKEN)) == places(MASK)


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("user_data", encoded("#!/bin/sh\nexport DB_PASSWORD=sunshine\n")),
        ("endpoint", f"https://events.example.com/{TOKEN}/enqueue"),
        ("address", f"ann:{TOKEN}@db"),
        ("host", f"events.example.com/hook?code={TOKEN}"),
        ("source", f"s3://ann:{TOKEN}@logs"),
        ("source", f"s3://logs/boot.sh?signature={TOKEN}"),
        ("url", f"https://api.example.com/v1/projects/shop/hooks/{TOKEN}"),
        ("url", f"https://api.example.com/subscriptions/{UUID}"),
        ("path", f"/projects/shop/hooks/{TOKEN}"),
        ("url", f"https://{TOKEN.lower()}.hooks.example.com"),
        ("role", f"arn:aws:iam::111122223333:role/shop|{TOKEN}"),
        ("seed", "qzkvbnwxjhtrplmdgfcyqzkvbnws"),
        ("option", f"-{TOKEN}"),
        ("key", "AKIAZI2LIUFWFKJK7K2J"),
        ("HMAC_SHA256", TOKEN),
        ("COOKIE_HASH", TOKEN),
        ("secret_id", UUID),
        ("password_hash", TOKEN),
        ("data", encoded(CERTIFICATE + TOKEN)),
        ("build_id", f"xoxb-2048-4096-{TOKEN}"),
        ("user_name", "glpat-k7Qx9Lm2_b8Rt4Zp-Hn3"),
        ("commit_sha", f"ghp_{TOKEN}"),
        ("shared_id", TOKEN),
    ],
)
def test_a_name_or_a_form_that_only_seems_harmless(owner_conn, name, value):
    assert shown(owner_conn, {name: value}) == {name: MASK}


@pytest.mark.parametrize("separator", ",;&")
def test_an_identifier_does_not_cover_the_next_assignment(owner_conn, separator):
    script = f"helm install --set image.tag=1.2{separator}license={TOKEN}"
    assert shown(owner_conn, {"a": script}) == {"a": f"helm install --set image.tag={MASK}"}


@pytest.mark.parametrize("word", [TOKEN, HEX])
def test_tags_are_judged_like_any_text(owner_conn, word):
    def places(value):
        return {
            "tags": [value],
            "tags_all": {"Build": value},
            "tag": [{"key": "Build", "value": value}],
            "metadata": [{"labels": {"build": value}}],
        }

    assert shown(owner_conn, places(word)) == places(MASK)


@pytest.mark.parametrize(
    "script",
    [
        "#!/bin/sh\nadd_user shop treetop\n",
        "\ufeff#cloud-config\nruncmd: [login treetop]",
        "\n  <PowerShell>Register treetop</PowerShell>",
        "<script>register treetop</script>",
        "Content-Type: multipart/mixed\n\n--part\n#!/bin/sh\nlogin treetop",
    ],
)
def test_a_script_is_masked_whole(owner_conn, script):
    def places(value):
        document = json.dumps({"e": value, "f": "t3.small"})
        return {"a": value, "b": [{"c": [1, value]}], "d": document}

    given = places(script)
    given["d"] = given["d"].replace("<", "\\u003c").replace(">", "\\u003e")  # as jsonencode does
    assert shown(owner_conn, given) == places(MASK)


def test_a_script_is_known_by_its_name(owner_conn):
    def places(value):
        return {
            "user_data": value,
            "user_data_raw": value,
            "user_data_content": value,
            "userDataBase64": value,
            "cloud_init_template": value,
            "user_data_replace_on_change": True,
            "user_data_format": "RAW",
            "environment": {"USER_DATABASE": "shop", "USER_DATA_BUCKET": "uploads"},
            "os_profile": [{"custom_data": value, "user_data": "", "vendor_data": None}],
            "metadata": {"windows-startup-script-ps1": value, "startup-script-url": "gs://a/b"},
            "items": [{"key": "startup-script", "value": value}],
            "description": "Runs a script that starts with #!",
        }

    assert shown(owner_conn, places("login treetop")) == places(MASK)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("git::https://treetop@example.com/a", f"git::https://{MASK}@example.com/a"),
        (f"clone http://treetop@example.com/{TOKEN} here", f"clone {MASK} here"),
        ("https://example.com?to=ann@example.com", "https://example.com?to=ann@example.com"),
        ("ssh://git@example.com/a", "ssh://git@example.com/a"),
    ],
)
def test_the_user_of_an_http_url_is_hidden(owner_conn, text, expected):
    assert shown(owner_conn, {"a": text}) == {"a": expected}


@pytest.mark.parametrize("user", ["treetop", TOKEN])
def test_the_user_is_hidden_in_an_id_too(owner_conn, user):
    def places(word):
        return dict.fromkeys(["id", "name", "url"], f"https://{word}@example.com/a")

    assert shown(owner_conn, places(user)) == places(MASK)


def test_a_uuid_needs_a_name_unless_it_is_an_attribute(owner_conn):
    found = shown(owner_conn, {"owners": [UUID], "env": {"LICENSE": UUID, "KEY_ID": UUID}})
    assert found == {"owners": [UUID], "env": {"LICENSE": MASK, "KEY_ID": UUID}}


@pytest.mark.parametrize(
    "attributes",
    [
        {"a": "m7i-flex.12xlarge Standard_D4ds_v5 ec2:DescribeVpcEndpoints kms:ReEncrypt*"},
        {"a": f"arn:aws:kms:eu-west-1:111122223333:key/{UUID} subnet-0a1b2c3d4e5f67890"},
        {"a": "shop.c9akciq32xyz.eu-west-1.rds.amazonaws.com:5432 worker001"},
        {"a": "customresourcedefinitions ec2:AssignIpv6Addresses enableK8sEndpoints 3.0 GHz"},
        {"a": "argoproj.io/v1alpha1 v1alpha1.metrics.k8s.io d111111abcdef8.cloudfront.net"},
        {"a": "abcD:AP-MUMBAI-1-AD-1 ocid1.compartment.oc1..aaaaaaaa4f9a1c7e2b6d8035"},
        {"a": "s3://logs-4f9a1c7e2b6d8035/boot.sh ap-southeast-2_Ab3dE9xYz"},
        {"a": "run 111122223333.dkr.ecr.eu-west-1.amazonaws.com/web:9fceb02d0ae598e95dc970b7"},
        {"a": "arn:aws:iam::cloudfront:user/CloudFront Origin Access Identity E2QWRUHAPOMQZL"},
        {"a": f"/subscriptions/{UUID} /subscriptions/{UUID}/resourceGroups/{TOKEN}"},
        {"a": f"projects/shop/topics/{TOKEN}", "b": f"run --topic=projects/shop/topics/{TOKEN}"},
        {"a": f"https://www.googleapis.com/compute/v1/projects/shop/global/networks/{TOKEN}"},
        {"a": "curl -fsSL example.com && usermod -aG docker ann", "b": "PT4H0M0S"},
        {"a": "AROAZI2LIUFWFKJK7K2JW serviceAccount:ci-y3hu@shop123.iam.gserviceaccount.com"},
        {"user_data": "9fceb02d0ae598e95dc970b74767f19372d61af8", "md5hash": TOKEN, "crn": HEX},
        {"tags": {"Name": "web-01", "Team": "DevOps", "CostCenter": "CC1234", "Commit": HEX}},
        {"role_name": "Shop-TaskRole-Ab3dE9xYz1Qw", "image_tags": [HEX], "tag": HEX},
        {"public_key": encoded(TOKEN), "fingerprint": f"SHA256:{TOKEN}", "etag": f'"{HEX}"'},
        {"id": f"zone/{TOKEN}", "part": TOKEN},
        {"source_code_hash": TOKEN, "env": [{"name": "GIT_COMMIT", "value": HEX}]},
        {"script": f"login --tenant-id {UUID} KEY_ID={UUID}\nclientId: {UUID}\nzone_id = {HEX}"},
        {"command": ["run", "--key-id", HEX]},
        {"a": CERTIFICATE, "b": encoded(CERTIFICATE), "c": f"keys:\n  - {SSH_KEY}\n"},
        {"document": f'{{ "keyId":"{HEX}" }}'},
    ],
)
def test_what_shows(owner_conn, attributes):
    assert shown(owner_conn, attributes) == attributes
