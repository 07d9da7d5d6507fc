"""Secrets that only their name or form gives away, and their harmless neighbours."""

import json
from uuid import uuid4

from tests.support.states.documents import instance, resource, state

MASK = "(sensitive value)"
# Each planted secret starts with this. They are plain words, which only the name can give away.
PLANTED = "Quokka"
ARN = "arn:aws:secretsmanager:eu-west-1:111111111111:secret:db-AbCdEf"

_NAMES = (
    *("DB_PASSWORD", "DB_PASS", "dbPass", "MYSQL_PWD", "admin_pw", "passwd", "DB_PASSWORD_PROD"),
    *("GITHUB_TOKEN", "token", "JWT_SECRET", "secret", "SECRET_KEY_BASE", "API_KEY_2"),
    *("ENCRYPTION_KEY", "STRIPE_KEY", "spring.datasource.password"),
    *("DB_PASSWORD_QA", "API_KEY_V2", "STATUSPAGE_TOKEN", "GIT_SYNC_TOKEN", "tokens"),
)
# The whole string is masked. {} is the secret.
_TEXTS = (
    "#!/bin/sh\nset -e\nexport DB_PASSWORD={}\n",
    "docker run -e 'GITHUB_TOKEN={}' shop",
    'export JWT_SECRET="{} and more"',
    "mysql --password={} shop",
    "TOKEN=$FROM_VAULT;DB_PASS={}",
    "DB_PASS=${{DB_PASS:-{}}}",
    '$env:API_KEY = "{}"',
    "auth:\n  adminPassword: {}\n  enabled: true\n",
    '"auth":\n  "password": "{}"\n',
    "password: |\n  {}\n",
    "env:\n  - name: DB_PASS\n    value: {}\n",
    'curl -d "{{\\"token\\":\\"{}\\"}}" example.com',
    '{{"password": "{}", broken',
    "Server=db;User Id=app;Password={};",
    "AccountName=shop;AccountKey={}==;EndpointSuffix=core.windows.net",
    "jdbc:postgresql://db/shop?user=app&password={}",
    "postgres://app:{}@db.example.com/app",
    "postgres://app@server:{}@db.example.com/app",
    'export DB_DSN="host=db user=app password={}"',
    "password: &shared {}\n",
    "DB_PASS:\n  value: {}\n",
    "- name: DB_PASS # of the shop\n  value: {}\n",
    "redis://:{}/with/slashes@cache:6379",
)
HARMLESS = {
    "settings": {
        "LOG_LEVEL": "verbose",
        "REQUIRE_TOKEN": "true",
        "TOKEN_URL": "https://login.example.com/token",
        "SECRET_NAME": "shop-database",
        "PARTITION_KEY": "customer_identifier",
        "http_tokens": "required",
        "bypass": "AzureServices",
        "access_token": 60,
        "DB_PASSWORD": "",
    },
    "idempotency": {"creation_token": "shop-files", "client_token": f"terraform-2024{'1' * 22}"},
    "references": {
        "JWT_SECRET": "/prod/api/signing",
        "DB_PASS": "prod/db/app",
        "GITHUB_TOKEN": "$GITHUB_TOKEN",
        "NPM_TOKEN": "/CodeBuild/npmLoginToken",
        "COOKIE_SECRET": "/k8s/oauth2-proxy/cookie",
        "DEPLOY_TOKEN": "$deployToken",
        "SLACK_TOKEN": "arn:aws:s3:::shop/token",
    },
    "pairs": [{"name": "DB_PASSWORD", "value": ARN}, {"name": "API_KEY", "value": "${API_KEY}"}],
    "structure": {"secret": {"secretName": "shop-tls"}, "imagePullSecrets": ["registry"]},
    "task": json.dumps([{"secrets": [{"name": "DB_PASSWORD", "valueFrom": ARN}]}], indent=1),
    "script": 'DB_PASSWORD=$(cat /run/db)\nTOKEN="$1"\nAPI_KEY=$API_KEY\n[ $TOKEN == x ]\nPWD=/srv',
    "login_rules": "sudo: ALL=(ALL) NOPASSWD: ALL\nlock_passwd: false\npassword:\n  length: 12",
    "helm": 'existingSecret: shop-db\npassword: ""\ntoken: {{ .Values.token }}\nsecret: {}',
    "comment": "password: # set by the pipeline\n",
    "urls": [
        "https://api.example.com:8443/users/ann@example.com",
        "ssh://git@example.com:22/shop.git",
        "postgres://app:${DB_PASSWORD}@db/app",
        ARN,
    ],
}


def attributes(secret):
    """Return the table as attributes. `secret` turns the label of a place into its secret."""
    container = {
        "image": "postgres:15",
        "environment": [
            {"name": "DB_PASS", "value": secret("container")},
            {"name": "URL", "value": _text(secret, "pg://app:{}@db", "inner")},
        ],
        "options": {"splunk-token": secret("option")},
        "command": ["--login", secret("container")],
    }
    return HARMLESS | {
        "id": "shop",
        "variables": {name: secret(name) for name in _NAMES},
        "env": [{"name": "JWT_SECRET", "value": secret("pair")}, {"name": "MODE", "value": "fast"}],
        "parameters": [{"Key": "db_password", "Value": secret("parameter")}],
        "passwords": {"ann": secret("ann"), "sendgrid": secret("sendgrid")},
        "api_keys": [secret("listed")],
        "webhook_url": _text(secret, "https://hooks.example.com/{}", "hook"),
        "containers": json.dumps([container]),
        "twice": json.dumps({"body": json.dumps({"password": secret("twice")})}),
        "texts": [_text(secret, text, f"text{no}") for no, text in enumerate(_TEXTS)],
    }


def _text(secret, text, label):
    return MASK if secret(label) == MASK else text.format(secret(label))


def planted(version):
    return attributes(lambda label: f"{PLANTED}-{label}-{version}-long")


def decoded(value):
    """Return a value in which the JSON strings with a mask are parsed, and so comparable."""
    if isinstance(value, dict):
        return {key: decoded(each) for key, each in value.items()}
    if isinstance(value, list):
        return [decoded(each) for each in value]
    if isinstance(value, str) and value.startswith(("[", "{")) and MASK in value:
        return {"JSON": decoded(json.loads(value))}
    return value


SHOWN = decoded(attributes(lambda _: MASK))


def _type_of(value):
    if isinstance(value, dict):
        return ["object", {key: _type_of(each) for key, each in value.items()}]
    if isinstance(value, list):
        return ["tuple", [_type_of(each) for each in value]]
    return "string" if isinstance(value, str) else "number"


def document(serial):
    """Return a state with the table in a resource and in an output."""
    values = planted(serial)
    outputs = {
        "all": {"value": values, "type": _type_of(values)},
        "db_password": {"value": f"{PLANTED}-output-{serial}", "type": "string"},
        "db_password_arn": {"value": ARN, "type": "string"},
    }
    return state(serial, resource("a", instance(values), type="acme_app"), outputs=outputs)


def unique_plain_secret():
    """Return a new secret of words and numbers, which the last step of masking does not hide."""
    return "-".join(["treetop", *(str(byte) for byte in uuid4().bytes[:6])])
