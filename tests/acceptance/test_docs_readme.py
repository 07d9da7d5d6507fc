"""The examples of the README. The first use the sample. The others simulate AWS and a bucket."""

import pytest

from tests.provider_stub.install import install_stub
from tests.support.clouds.buckets import Bucket, aws_variables, use_cloud
from tests.support.clouds.cloud import running_cloud
from tests.support.modules.terraform import programs
from tests.support.processes.waiting import wait_for
from tests.support.project.pages import ROOT
from tests.support.project.reader import reading
from tests.support.servers.service import running_server
from tests.support.states import sample
from tests.support.states.documents import instance, resource, state
from tests.support.teams.monorepo import with_a_replaced_network

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif("terraform" not in programs(), reason="terraform is not on PATH"),
]

# Its apply lasts until the test writes to the named pipe `finish`.
SLOW_DATABASE = """
resource "terraform_data" "database" {
  provisioner "local-exec" { command = "touch ~/started; cat ~/finish" }
}
"""
# The account, the region and the number of topics of each state in the bucket.
MIRRORED = {
    "shop": ("111122223333", "eu-west-1", 42),
    "search": ("444455556666", "us-east-1", 17),
}
GROUP = {"id": "sg-1", "arn": "arn:aws:ec2:eu-west-1:111122223333:security-group/sg-1"}


@pytest.fixture
def server(newest_cluster):
    with newest_cluster.clone() as database, running_server(database) as running:
        yield running


@pytest.fixture
def reader(tmp_path, server):
    with reading(tmp_path, server.database) as started:
        started.here["http://127.0.0.1:8080"] = server.url
        yield started


@pytest.fixture
def bucket(reader, monkeypatch):
    with running_cloud() as url:
        use_cloud(monkeypatch, url)
        reader.run("export " + " ".join(map("=".join, aws_variables(url).items())))
        yield Bucket(url, name="acme-states")


def test_readme(reader, server, bucket):
    def serve_sample():
        reader.run("export KL_DATA_DIR=~/data; python -m examples.sample.load", must_succeed=True)
        reader.run("cd")

    def enter_old_repository():
        risky = reader.run('kl query "$(cat risky-databases.sql)"')
        assert "sample/database  orders" in risky
        assert "warning" not in risky
        _install_provider(reader)
        _fill_bucket(reader, bucket)

    def enter_prod():
        # This reader has not removed the sample yet, which must not disturb a refresh.
        assert "sample/" not in reader.run("kl refresh -recursive", must_succeed=True)
        reader.run(f"{ROOT}/examples/sample/remove.sh", must_succeed=True)
        checked = reader.run("kl query 'select sum(resources_checked) from refresh_runs'")
        assert checked.split() == ["SUM", "120"]
        assert "ingress + tcp 22 0.0.0.0/0" in reader.run("kl drift shop")
        reader.run("unset KL_DATA_DIR; mkdir ~/prod; cd ~/prod")
        sample.add_buckets(server, "prod")

    def meet_colleague():
        reader.write("providers.tf", 'provider "aws" {}')
        reader.write("dns.tf", 'resource "terraform_data" "dns" {}')
        reader.write("database.tf", SLOW_DATABASE)
        reader.run("terraform init", must_succeed=True)
        _start_colleague(reader)

    def enter_new_repository():
        reader.run("echo >~/finish; wait $!", must_succeed=True)
        addresses = reader.run("kl state list")
        assert "terraform_data.dns" in addresses
        assert "terraform_data.database" in addresses
        repository = with_a_replaced_network(reader.home, server.url, "live")
        # These variables are inputs of a plan, and the repository was applied without them.
        reader.run("unset AWS_DEFAULT_REGION AWS_ENDPOINT_URL")
        reader.run(f"cd {repository.top}; export KL_STATE_URL={server.url}")

    before = {
        "kilolock": serve_sample,
        "try-it-on-your-bucket": enter_old_repository,
        "use-it-as-a-backend": enter_prod,
        "apply-concurrently": meet_colleague,
        "review-a-whole-repository": enter_new_repository,
    }
    reader.read("README.md", before)
    assert "triggers_replace = 1 -> 2" in reader.run("cat plan.md")

    reader.administrate()
    query_url = server.database.conninfo("kl_query")
    add = f"kld policy add private private-databases.sql --query-url '{query_url}'"
    reader.run(add, must_succeed=True)
    assert "a database must not be public" in reader.run("unset KL_DATABASE_URL; kl check")


def _install_provider(reader):
    """Simulate an account in which somebody has opened a port."""
    cloud = sample.CHANGED_CLOUD
    fields = {"protocol": "string", "from_port": "number", "to_port": "number"}
    rules = ["set", ["object", fields | {"cidr_blocks": ["list", "string"]}]]
    group = sample.schema(id="string", arn="string", ingress=rules)
    group["block"]["attributes"][-1]["computed"] = True
    ssh = {"protocol": "tcp", "from_port": 22, "to_port": 22, "cidr_blocks": ["0.0.0.0/0"]}
    topic = sample.schema(id="string", arn="string")
    scenario = cloud | {
        "schemas": cloud["schemas"] | {"aws_sns_topic": topic, "aws_security_group": group},
        "reads_by_id": {GROUP["id"]: {"new_state_json": GROUP | {"ingress": [ssh]}}},
    }
    source = "registry.terraform.io/hashicorp/aws"
    install_stub(reader.home / "mirror", scenario, source=source, version="5.100.0")


def _start_colleague(reader):
    """Start an apply in another checkout, and wait until it holds its lock."""
    reader.run("mkfifo ~/finish; cp -R ~/prod ~/colleague")
    reader.run("kl -chdir=$HOME/colleague apply -f database.tf -auto-approve >~/log 2>&1 &")
    wait_for((reader.home / "started").exists)


def _fill_bucket(reader, bucket):
    """Write the states, and enter a repository whose backends name them."""
    reader.run("mkdir ~/old; cd ~/old")
    for name, (account, region, count) in MIRRORED.items():
        arns = [f"arn:aws:sns:{region}:{account}:{name}-{number}" for number in range(count)]
        topics = [instance({"id": arn, "arn": arn}, index_key=key) for key, arn in enumerate(arns)]
        stored = [resource("events", *topics, type="aws_sns_topic", provider=sample.AWS)]
        blocks = f'resource "aws_sns_topic" "events" {{ count = {count} }}\n'
        if name == "shop":
            group = instance(GROUP | {"ingress": []})
            stored.append(resource("web", group, type="aws_security_group", provider=sample.AWS))
            blocks += 'resource "aws_security_group" "web" {}'
        bucket.put(f"{name}.tfstate", state(1, *stored))
        reader.run(f"mkdir {name}")
        reader.write(f"{name}/backend.tf", bucket.backend_block(f"{name}.tfstate"))
        reader.write(f"{name}/main.tf", blocks)
