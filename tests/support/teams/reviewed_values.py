"""The commands and files of a review with -values."""

import base64
import hashlib

PLAN = "-values -out ../review.json -summary ../plan.md"
PLACEHOLDERS = f"{PLAN} -bind-secrets=false"
APPLY = "apply -recursive ../review.json"
TAG = 'variable "tag" { default = "v1" }\n'
VAULT = """
output "host" { value = "db1" }
output "pin" {
  value     = "kiwi"
  sensitive = true
}
"""


def summary(repository):
    return (repository.top.parent / "plan.md").read_text()


def review(repository):
    return (repository.top.parent / "review.json").read_text()


def leaked(repository, secret):
    raw = secret.encode()
    forms = [secret, secret.upper(), secret[::-1], base64.b64encode(raw).decode()]
    for name in ("md5", "sha1", "sha256", "sha512"):
        digest = hashlib.new(name, raw).digest()
        forms += [digest.hex(), base64.b64encode(digest).decode()]
    return [form for form in forms if form in summary(repository) + review(repository)]
