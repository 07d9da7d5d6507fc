"""A repository moves in from S3 and switches. A pull request then shows its effects downstream."""

import re
from dataclasses import replace

import pytest

from tests.support.clouds.buckets import Bucket, aws_variables, use_cloud
from tests.support.clouds.cloud import running_cloud
from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.teams.monorepo import Monorepo, summarized

pytestmark = pytest.mark.slow

# Each root module, in order, with the outputs that it reads.
READS = {
    "global/dns": [],
    "global/iam": [],
    "apps/net": [],
    "apps/queue": ["global/iam:id"],
    "apps/db": ["apps/net:id"],
    "apps/cache": ["apps/net:name"],
    "apps/api": ["apps/db:id", "global/iam:id"],
    "apps/worker": ["apps/db:name", "apps/queue:id"],
    "apps/web": ["apps/api:name", "global/dns:id"],
    "apps/docs": ["global/dns:name"],
}


def configuration(bucket, name):
    text, values = bucket.backend_block(f"live/team/{name}/terraform.tfstate"), ['"one"']
    for number, (upstream, output) in enumerate(read.split(":") for read in READS[name]):
        config = bucket.backend_arguments(f"live/team/{upstream}/terraform.tfstate")
        text += (
            f'data "terraform_remote_state" "r{number}" {{\nbackend = "s3"\nconfig = {config}\n}}\n'
        )
        values.append(f"O.r{number}.{output}")
    return f"""{text}
        R "a" {{ triggers_replace = [{", ".join(values)}] }}
        output "id" {{ value = T.a.id }}
        output "name" {{ value = "{name}" }}"""


def move_in(repository, monkeypatch, token):
    """Apply every root module on S3, and import the bucket. S3 is gone afterwards."""
    with running_cloud() as url:
        use_cloud(monkeypatch, url)
        bucket, aws = Bucket(url), aws_variables(url)
        terraform = replace(repository.terraform, variables=aws)
        for name in READS:
            repository.write(f"{name}/main.tf", configuration(bucket, name))
            terraform(f"-chdir={repository.top / name}", "init")
            terraform(f"-chdir={repository.top / name}", "apply", "-auto-approve")
        done = repository.kl(f"migrate from {bucket.url}/live", KL_TOKEN=token, **aws)
    assert "10 states: 10 imported" in done.out


@pytest.mark.costly
def test_from_s3_to_a_pull_request(repository, newest_cluster, monkeypatch):
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        guarded = Guarded(server)
        server.client.headers["Authorization"] = f"Bearer {guarded.token('admin')}"
        repository = Monorepo(repository.terraform, server.url, "team")
        repository.terraform.variables.update(KL_STATE_URL=server.url)
        writer = guarded.token("state:read", "state:write")
        grants = [
            {"permissions": ["state:read"], "state_prefix": "team/apps/"},
            {"permissions": ["outputs:read"], "state_prefix": "team/global/"},
        ]
        reader = server.call("create_token", name="pull requests", grants=grants)[0]["token"]
        move_in(repository, monkeypatch, writer)

        # The restricted token cannot tell where the global states came from.
        done = repository.kl("migrate switch . -dry-run", KL_TOKEN=reader)
        assert "Switched 8 root modules and 6 readers" in done.out
        repository.kl("migrate switch global", 1, KL_TOKEN=writer)
        done = repository.kl("migrate switch apps", 1, KL_TOKEN=reader)
        stale = re.findall(r"apps/(\w+)/main.tf", done.out.partition("STALE")[2])
        assert sorted(stale) == ["api", "docs", "queue", "web"]
        assert "Not rewritten" not in repository.kl("migrate switch .", KL_TOKEN=writer).out

        done = repository.plan("-detailed-exitcode", KL_TOKEN=writer)
        assert (done.table, done.planned) == ({}, set(READS))

        repository.clean()
        repository.edit("apps/net/main.tf", '"one"', '"two"')
        summary, before = repository.terraform.folder / "plan.md", server.call("list_states")
        flags = "-only apps -detailed-exitcode"
        done = repository.plan(f"{flags} -summary {summary}", 2, KL_TOKEN=reader)
        replaced = {"terraform_data.a": "replace", "output.id": "update"}
        assert summarized(summary) == dict.fromkeys(["apps/net", "apps/db", "apps/api"], replaced)
        assert "preview after apps/db" in done.table["apps/api"][1]
        assert done.planned == {"apps/net", "apps/db", "apps/api"}

        repository.edit("apps/net/main.tf", 'output "name"', 'output "title"')
        done = repository.plan(flags, 1, KL_TOKEN=reader)
        assert done.results["apps/cache"] == "failed"
        assert "r0.outputs.name" in done.out
        assert server.call("list_states") == before
