"""Random secrets in the formats of vendors and generators, in places without a telling name."""

import base64
import json
import random
import re
import string
import uuid

from tests.support.states.documents import instance, resource, state

_ALPHABETS = {
    "any": string.ascii_letters + string.digits,
    "url": string.ascii_letters + string.digits + "-_",
    "base64": string.ascii_letters + string.digits + "+/",
    "base32": string.ascii_uppercase + "234567",
    "lower": string.ascii_lowercase + string.digits,
    "letters": string.ascii_letters,
    "hex": "0123456789abcdef",
    "digits": string.digits,
    "special": string.ascii_letters + string.digits + "!@#$%&*()-_=+[]{}<>:?",
}

# {hex:32} stands for 32 random characters of that alphabet, and {uuid} for a UUID.
TOKENS = {
    "AWS": "{base64:40}",
    "Azure storage": "{base64:86}==",
    "Entra ID": "{any:3}8Q~{url:34}",
    "Google API": "AIza{url:35}",
    "Google OAuth": "GOCSPX-{url:28}",
    "GitHub": "ghp_{any:36}",
    "GitHub, fine-grained": "github_pat_{any:22}_{any:59}",
    "GitLab": "glpat-{url:20}",
    "Slack": "xoxb-{digits:12}-{digits:13}-{any:24}",
    "Stripe": "sk_live_{any:24}",
    "SendGrid": "SG.{url:22}.{url:43}",
    "Mailgun": "key-{hex:32}",
    "Mailchimp": "{hex:32}-us14",
    "Twilio": "SK{hex:32}",
    "Datadog": "{hex:32}",
    "New Relic": "NRAK-{base32:27}",
    "Grafana": "glsa_{any:32}_{hex:8}",
    "PagerDuty": "u+{url:18}",
    "Cloudflare": "{url:40}",
    "DigitalOcean": "dop_v1_{hex:64}",
    "Docker Hub": "dckr_pat_{url:27}",
    "npm": "npm_{any:36}",
    "Vault": "hvs.{any:24}",
    "HCP Terraform": "{any:14}.atlasv1.{any:67}",
    "Tailscale": "tskey-auth-{any:12}-{any:32}",
    "Databricks": "dapi{hex:32}",
    "Shopify": "shpat_{hex:32}",
    "Telegram": "{digits:10}:AA{url:33}",
    "Hugging Face": "hf_{letters:34}",
    "kubeadm": "{lower:6}.{lower:16}",
    "JSON Web Token": "eyJ{url:33}.eyJ{url:80}.{url:43}",
    "Heroku": "{uuid}",
}
GENERATED = {
    "random_password, 16": "{special:16}",
    "random_password, 32": "{special:32}",
    "letters and digits, 12": "{any:12}",
    "letters and digits, 16": "{any:16}",
    "letters and digits, 32": "{any:32}",
    "letters, 20": "{letters:20}",
    "small letters and digits, 16": "{lower:16}",
    "hex, 32": "{hex:32}",
    "base64, 32": "{base64:32}",
    "base64 for URLs, 43": "{url:43}",
}


def _script(secret):
    return f"#!/bin/sh\nset -e\n/opt/agent/install --site eu '{secret}'\n"


def _encoded_script(secret):
    return base64.b64encode(_script(secret).encode()).decode()


def _policy(secret):
    condition = {"StringEquals": {"aws:Referer": secret}}
    return json.dumps({"Statement": [{"Effect": "Allow", "Condition": condition}]})


PLACES = {
    "script": lambda secret: {"user_data": _script(secret)},
    "encoded script": lambda secret: {"user_data": _encoded_script(secret)},
    "cloud-init": lambda secret: {"custom_data": f"runcmd:\n  - echo LICENSE={secret} >>.env\n"},
    "variable": lambda secret: {"environment": [{"variables": {"UPSTREAM": secret}}]},
    "container": lambda secret: {
        "container_definitions": json.dumps([{"environment": [{"name": "SALT", "value": secret}]}])
    },
    "argument": lambda secret: {"args": ["serve", "--join", secret]},
    "URL path": lambda secret: {"endpoint": f"https://events.example.com/in/{secret}/send"},
    "URL query": lambda secret: {"uri": f"https://jobs.example.com/run?code={secret}"},
    "header": lambda secret: {"custom_header": [{"name": "X-Origin-Verify", "value": secret}]},
    "Helm values": lambda secret: {"values": [f"agent:\n  site: eu\n  license: {secret}\n"]},
    "tag": lambda secret: {"tags": {"Registration": secret}},
    "policy": lambda secret: {"policy": _policy(secret)},
}


def plant(formats, *, seed, rounds):
    """Return secrets of each format for each place, as rows of (format, place, secret)."""
    generator = random.Random(seed)

    def fill(match):
        if match[1] == "uuid":
            return str(uuid.UUID(bytes=generator.randbytes(16), version=4))
        return "".join(generator.choices(_ALPHABETS[match[1]], k=int(match[2])))

    return [
        (name, place, re.sub(r"\{(\w+):?(\d*)\}", fill, template))
        for name, template in formats.items()
        for place in PLACES
        for _ in range(rounds)
    ]


def document(planted):
    """Return a state with one instance for each secret, whose index is the secret's position."""
    instances = [
        instance(PLACES[place](secret), index_key=position)
        for position, (_, place, secret) in enumerate(planted)
    ]
    return state(1, resource("a", *instances, type="acme_app"))


def is_shown(secret, attributes):
    """Return whether the attributes have either end of a secret, or its encoded script."""
    text = json.dumps(attributes)
    return any(part in text for part in (secret[:12], secret[-12:], _encoded_script(secret)))
