"""Run the examples of the pages on sources, switching, guards and findings.

Each test creates the states and files that its page describes. What the page says has happened
elsewhere, such as a change in the cloud, happens when that section begins.
"""

import json
import sys
from pathlib import PurePath
from uuid import uuid4

import pytest

from tests.provider_stub.install import install_program
from tests.support.clouds.buckets import Bucket, aws_variables, use_cloud
from tests.support.clouds.cloud import running_cloud
from tests.support.modules.switching import block, having_read
from tests.support.project.reader import reading
from tests.support.servers.service import running_server
from tests.support.states import sample
from tests.support.states.documents import instance, resource, state
from tests.support.states.findings import ANYWHERE

pytestmark = pytest.mark.slow

SERVER = "https://kilolock.example.com"
BUCKET = "acme-states"


@pytest.fixture
def server(newest_cluster):
    with newest_cluster.clone() as database, running_server(database) as running:
        yield running


@pytest.fixture
def reader(tmp_path, server):
    with reading(tmp_path, server.database, KL_STATE_URL=server.url, KL_ACTOR="ann@ci") as started:
        started.here[SERVER] = server.url
        started.run("mkdir ~/work; cd ~/work")
        yield started


@pytest.fixture
def bucket(reader, monkeypatch):
    with running_cloud() as url:
        use_cloud(monkeypatch, url)
        for name, value in aws_variables(url).items():
            reader.run(f"export {name}={value}")
        yield Bucket(url, name=BUCKET)


@pytest.mark.costly
def test_sources_and_switching(reader, bucket):
    documents = {
        "env:/prod/live/app/terraform.tfstate": _state_with(
            "database", reads={"bucket": BUCKET, "key": "live/network.tfstate"}
        ),
        "live/api/shop-prod.tfstate": _state_with("api"),
        "live/dns.tfstate": _state_with("dns"),
        "live/mail.tfstate": _state_with(
            "mail", reads={"bucket": "acme-finance", "key": "billing.tfstate"}
        ),
        "live/network.tfstate": _state_with("vpc"),
        "live/retired.tfstate": _state_with("retired"),
        "live/web/dev.tfstate": _state_with("web"),
        "live/web/prod.tfstate": _state_with("web"),
    }
    for key, document in documents.items():
        bucket.put(key, document)
    _write_repository_on_s3(reader)

    before = {"results": lambda: bucket.delete("live/retired.tfstate")}
    reader.read("docs/move-in/sources.md", before)
    reader.read("docs/move-in/switching.md")


def _state_with(name, reads=None):
    """Return a state with one resource, which may have read another state from S3."""
    resources = [resource(name, instance({"id": str(uuid4())}))]
    if reads:
        [remote_state_block] = having_read(reads)["resources"]
        resources.append(remote_state_block | {"name": PurePath(reads["key"]).stem})
    return state(1, *resources, lineage=str(uuid4()))


def _write_repository_on_s3(reader):
    reader.run("git init -q; mkdir api app billing envs network web")
    files = {
        "api/backend.tf": block(bucket=BUCKET),
        "api/main.tf": _declare("api"),
        "api/shop-prod.tfbackend": 'key = "live/api/shop-prod.tfstate"',
        "api/variables.tf": 'variable "app" {}\nvariable "replicas" {}\nvariable "state_bucket" {}',
        "app/backend.tf": block(bucket=BUCKET, key="live/app/terraform.tfstate"),
        "app/main.tf": _declare("database", 'input = "db-${terraform.workspace}"'),
        "app/network.tf": _read_from_s3("network", "live/network.tfstate"),
        "app/variables.tf": 'variable "env" { default = "prod" }',
        "app/web.tf": _read_from_s3("web", "live/web/${var.env}.tfstate"),
        "envs/prod.tfvars": "replicas = 3",
        "network/backend.tf": block(bucket=BUCKET, key="live/network.tfstate"),
        "network/main.tf": _declare("vpc"),
        "web/backend.tf": block(bucket=BUCKET, key="live/web/dev.tfstate"),
        "web/main.tf": _declare("web") + 'variable "size" { default = 1 }',
        "web/prod.tfvars": "size = 2",
    }
    for name, text in files.items():
        reader.write(name, text)


def _read_from_s3(name, key):
    return (
        f'data "terraform_remote_state" "{name}" {{\n'
        '  backend = "s3"\n'
        f'  config  = {{ bucket = "{BUCKET}", key = "{key}" }}\n'
        "}"
    )


@pytest.mark.costly
def test_guards(reader, server, tmp_path):
    SimulatedAws(tmp_path).install()
    logs = _aws("aws_s3_bucket.logs", {"id": "acme-logs", "arn": "arn:aws:s3:::acme-logs"})
    for name in ("network", "legacy"):
        server.backend(name).post(state(1, logs))
    _initialize(reader, "legacy", "legacy", 'provider "aws" {}')

    reader.read("docs/plan-and-apply/guards.md")


HTTPS = {"ip_protocol": "tcp", "from_port": 443, "to_port": 443, "cidr_ipv4": ANYWHERE}
GROUP = "aws_security_group.web"
RULE = "aws_vpc_security_group_ingress_rule.https"
# The objects of `prod` before any drift.
PROD = {
    "aws_db_instance.main": {"id": "db-1", "publicly_accessible": False, "allocated_storage": 20},
    "aws_instance.web": {"id": "i-1", "public_ip": "192.0.2.1"},
    "aws_s3_bucket.assets": {"id": "assets", "arn": None, "tags": {"team": "web"}},
    "aws_s3_bucket.logs": {"id": "logs", "arn": None, "tags": None},
    "aws_sqs_queue.orders": {"id": "orders"},
    GROUP: {"id": "sg-1", "ingress": []},
    RULE: {"id": "sgr-1", "security_group_id": "sg-1", **HTTPS},
}


@pytest.mark.costly
def test_findings(reader, server, tmp_path):
    aws = SimulatedAws(tmp_path)
    aws.install()
    _enter_prod(reader, server)

    aws.change("aws_db_instance.main", publicly_accessible=True)
    aws.change("aws_instance.web", public_ip="192.0.2.2")
    aws.delete("aws_s3_bucket.logs")
    tags = {"team": "web", "owner": "finance"}
    before = {
        "settled-drift": lambda: aws.change("aws_s3_bucket.assets", tags=tags),
        "unconfirmed-deletions": lambda: aws.delete("aws_sqs_queue.orders"),
        "shared-arguments": lambda: aws.change(GROUP, ingress=[_open(22), _open(443)]),
        "failures": lambda: aws.deny("aws_db_instance.main"),
    }
    reader.read("docs/drift/findings.md", before)


def _enter_prod(reader, server):
    """Write the state `prod` and its root module, and go there."""
    text = 'variable "region" { default = "eu-west-1" }\nprovider "aws" { region = var.region }\n'
    resources = []
    for address, attributes in PROD.items():
        dependencies = [GROUP] if address == RULE else []
        resources.append(_aws(address, attributes, dependencies=dependencies))
        kind, name = address.split(".")
        text += f'resource "{kind}" "{name}" {{ depends_on = [{", ".join(dependencies)}] }}\n'
    server.backend("prod").post(state(1, *resources))
    _initialize(reader, "prod", "prod", text + _declare("release"))
    reader.run("cd prod; unset KL_STATE_URL")


class SimulatedAws:
    """A stub for hashicorp/aws, which returns each object as stored until a test changes it."""

    def __init__(self, home):
        self._mirror = home / "mirror"
        # The scenario is outside the provider's directory, whose hash is in the lock file.
        self._scenario = home / "aws.json"
        self._responses = {}

    def install(self):
        command = [sys.executable, "-m", "tests.provider_stub", str(self._scenario)]
        install_program(self._mirror, command, source="registry.terraform.io/hashicorp/aws")
        self._save()

    def change(self, address, **attributes):
        self._respond(address, {"new_state_json": PROD[address] | attributes})

    def delete(self, address):
        self._respond(address, {"new_state_json": None})

    def deny(self, address):
        self._respond(address, {"diagnostics": [{"severity": "ERROR", "summary": "AccessDenied"}]})

    def _respond(self, address, response):
        self._responses[PROD[address]["id"]] = response
        self._save()

    def _save(self):
        ports = {"from_port": "number", "to_port": "number"}
        rule = {"protocol": "string", "cidr_blocks": ["list", "string"], **ports}
        schemas = {
            "aws_db_instance": _schema(
                id="string", publicly_accessible="bool", allocated_storage="number"
            ),
            "aws_instance": _schema(id="string", public_ip="string"),
            "aws_s3_bucket": _schema(id="string", arn="string", tags=["map", "string"]),
            "aws_security_group": _schema(id="string", ingress=["set", ["object", rule]]),
            "aws_sqs_queue": _schema(id="string"),
            "aws_vpc_security_group_ingress_rule": _schema(
                id="string",
                security_group_id="string",
                ip_protocol="string",
                cidr_ipv4="string",
                **ports,
            ),
        }
        scenario = {
            "tls": True,
            "provider_schema": _schema(region="string", profile="string"),
            "schemas": schemas,
            "reads_by_id": self._responses,
        }
        self._scenario.write_text(json.dumps(scenario))


def _open(port):
    return {"protocol": "tcp", "from_port": port, "to_port": port, "cidr_blocks": [ANYWHERE]}


def _schema(**types):
    attributes = [
        {
            "name": name,
            "type": kind,
            "optional": name not in ("arn", "public_ip"),
            "computed": name in ("id", "arn", "public_ip", "ingress", "allocated_storage"),
        }
        for name, kind in types.items()
    ]
    return {"block": {"attributes": attributes}}


def _aws(address, attributes, **fields):
    kind, name = address.split(".")
    return resource(name, instance(attributes, **fields), type=kind, provider=sample.AWS)


def _declare(name, argument=""):
    return f'resource "terraform_data" "{name}" {{\n  {argument}\n}}\n'


def _initialize(reader, directory, state_name, text):
    """Create a root module whose backend is Kilolock."""
    url = f"{SERVER}/v1/states/{state_name}"
    backend = block("http", address=url, lock_address=url, unlock_address=url)
    reader.run(f"mkdir {directory}")
    reader.write(f"{directory}/main.tf", backend + text)
    reader.run(f"terraform -chdir={directory} init", must_succeed=True)
