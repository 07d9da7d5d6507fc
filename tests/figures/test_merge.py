"""A whole merge: the example workflow beside Terraform in only the directories that git names.

The plans of a pull request and of its merge are the same read-only command, so it runs once and
counts twice. Jobs with ten root modules show what each further root costs.
"""

import json
import shutil
from collections.abc import Callable, Iterator
from itertools import count
from pathlib import Path

import boto3
import pytest

from pyengine.provider.lockfile import LOCK_FILE
from tests.figures.comparison import LATENCY, Comparison, link_to, tuning
from tests.figures.table import Table
from tests.support.clouds.cloud import running_cloud
from tests.support.clouds.live_cloud import LiveCloud
from tests.support.clouds.rest_cloud import running_rest_cloud
from tests.support.estates.measuring import sizes
from tests.support.modules.company import PROVIDER, cloud_variables
from tests.support.modules.scenes import AWS_PARAMETER, AWS_SERVICE, AWS_VPC
from tests.support.modules.scoped_plans import install_providers, mirror_of
from tests.support.modules.switching import block
from tests.support.processes.costs import Spent
from tests.support.servers.clusters import Cluster
from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.teams.merges import WORKFLOW, Pipeline

pytestmark = [pytest.mark.bench, pytest.mark.usefixtures("go_defaults")]

IN_EDITED_ROOTS = """
for root in $(git diff --name-only HEAD~ | cut -d/ -f1 | sort -u); do
    terraform -chdir=$root init
    terraform -chdir=$root %s
done
"""
# The scripts of the plan job and of the apply job.
BASELINE = (
    IN_EDITED_ROOTS % 'plan -lock=false -out "$RUNNER_TEMP/$root.plan"',
    IN_EDITED_ROOTS % 'apply "$RUNNER_TEMP/$root.plan"',
)
WITH_DOWNSTREAM = (
    BASELINE[0],
    BASELINE[1] + "terraform -chdir=app init; terraform -chdir=app apply -auto-approve",
)
IN_ALL_ROOTS = "for root in */; do terraform -chdir=$root init; terraform -chdir=$root %s; done"
# The cache gets a real package, as from a registry, so each root gets a copy. The loop has only
# links to the mirror, and unpacks nothing. The last line checks that.
WITH_COPIES = f"""
unset CI
mkdir -p "$XDG_CACHE_HOME/kilolock/plugins"
host=$(sed -n 's|^provider "\\([^/]*\\)/.*|\\1|p' r0/{LOCK_FILE})
cp -RL "$MIRROR/$host" "$XDG_CACHE_HOME/kilolock/plugins"
({WORKFLOW[0]})
test "$(find */.terraform/providers -type f -name 'terraform-provider-*' | wc -l)" -eq 10
"""
AWS_NETWORK = AWS_VPC + 'output "release" { value = local.release }\n'
RELEASES = (f"release{number}" for number in count())
TEN_ROOTS = [f"r{number}" for number in range(10)]
SERVICES_OF_A_ROOT = 9
S3_BACKEND = {
    "bucket": "states",
    "region": "us-east-1",
    "use_path_style": "true",
    "skip_credentials_validation": "true",
    "skip_requesting_account_id": "true",
}


@pytest.fixture
def pipeline(newest_cluster: Cluster, tmp_path: Path) -> Iterator[Pipeline]:
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        yield Pipeline(tmp_path.resolve() / "work", Guarded(server))


@pytest.mark.parametrize("size", sizes(40, larger=[400]))
def test_merge_with_small_roots(pipeline: Pipeline, size: int) -> None:
    """No root reads dns. Two read network, which Terraform's pipeline does not update."""
    jobs = Comparison(f"6 roots of {size} objects")
    with running_rest_cloud() as cloud, link_to(cloud.url) as link:
        pipeline.create_small_roots(cloud, link.url, size)
        pipeline.run_nightly_job()
        link.latency = LATENCY
        ours = pipeline.run("kl plan -recursive -changed", may_write=False)
        jobs.add("plan of all roots", ours, *_loops(pipeline, "plan -lock=false"))

        def merge_with_kl(root: str) -> Spent:
            release = next(RELEASES)
            spent = _merge(pipeline, WORKFLOW, root, release)
            assert cloud.objects[f"/{root}/release"]["value"] == release
            assert root == "dns" or cloud.objects["/platform/upstream"]["value"] == release
            return spent

        edits = {"dns": "merge without readers", "network": "merge with readers"}
        by_default = {root: merge_with_kl(root) for root in edits}
        pipeline.repository.write(".kl.toml", "skip_unedited = true")
        pipeline.run_nightly_job()
        with_setting = {root: merge_with_kl(root) for root in edits}
        for root, job in edits.items():
            baselines = _baselines(pipeline, BASELINE, root)
            jobs.add(job, by_default[root], *baselines)
            jobs.add(f"{job}, skip_unedited", with_setting[root], *baselines)
    jobs.show()


@pytest.mark.parametrize("size", sizes(300, larger=[3_000]))
def test_merge_with_aws(pipeline: Pipeline, size: int) -> None:
    """The edit changes one of `size` objects, and an output that a root with one object reads."""
    install_providers(pipeline.terraform, "aws")
    services = "".join(map(AWS_SERVICE.format, range(size // 2 - 1)))
    edited = AWS_PARAMETER.format(root="network", value="local.release")
    reader = AWS_PARAMETER.format(root="app", value="O.network.release")
    jobs = Comparison(f"{size:,} AWS objects")
    with running_cloud() as url, link_to(url) as link:
        cloud = LiveCloud(url)
        pipeline.count_requests = cloud.requests
        pipeline.terraform.variables.update(cloud_variables(link.url))
        pipeline.create("network", PROVIDER + AWS_NETWORK + edited + services)
        pipeline.create("app", f"{PROVIDER}READ(network){reader}")
        pipeline.run_nightly_job()
        link.latency = LATENCY
        ours = _merge(pipeline, WORKFLOW, "network", "merged")
        assert cloud.objects("releases") == {"network": "merged", "app": "merged"}
        for job, scripts in (("both roots", WITH_DOWNSTREAM), ("the edited root", BASELINE)):
            jobs.add(f"merge, Terraform in {job}", ours, *_baselines(pipeline, scripts, "network"))
    jobs.show()


def test_plan_of_ten_aws_roots(pipeline: Pipeline) -> None:
    """The edit changes one object and one output in each root."""
    jobs = Comparison("ten AWS roots")
    with running_cloud() as url, link_to(url) as link:
        _create_aws_roots(pipeline, url, pipeline.repository.root)
        pipeline.terraform.variables.update(cloud_variables(link.url))
        pipeline.run("kl apply -recursive -changed -auto-approve", may_write=True)
        pipeline.edit(TEN_ROOTS, "second")
        link.latency = LATENCY
        ours = pipeline.run(WORKFLOW[0], may_write=False)
        review = json.loads((pipeline.terraform.folder / "review.json").read_text())
        assert [len(root["changes"]) for root in review["roots"]] == [2] * len(TEN_ROOTS)
        loops = _loops(pipeline, "plan -lock=false")
        mirror = str(mirror_of(pipeline.terraform))
        with_copies = pipeline.run(WITH_COPIES, may_write=False, MIRROR=mirror)
    jobs.add("plan job", ours, *loops)
    jobs.add("plan job, with copies of the provider", with_copies, *loops)
    jobs.show()


def test_refresh_of_ten_mirrored_aws_roots(pipeline: Pipeline) -> None:
    """The states are in S3. The database has no provider schema yet."""
    repository = pipeline.repository

    def write_root(root: str, text: str) -> None:
        repository.write(f"{root}/main.tf", text)
        repository.write(f"{root}/backend.tf", block(key=f"{root}.tfstate", **S3_BACKEND))

    with running_cloud() as url:
        keys = {"aws_access_key_id": "test", "aws_secret_access_key": "test"}
        boto3.client("s3", "us-east-1", endpoint_url=url, **keys).create_bucket(Bucket="states")
        _create_aws_roots(pipeline, url, write_root)
        pipeline.terraform.variables.update(AWS_REGION="us-east-1")
        # Without the lock file, which is committed, Terraform hashes the provider less often.
        pipeline.run(f"rm */{LOCK_FILE}; {IN_ALL_ROOTS % 'apply -auto-approve'}", may_write=True)
        sign_in = 'export KL_TOKEN="$TF_HTTP_PASSWORD"'  # no backend names the server
        pipeline.run(f"{sign_in}; kl mirror s3://states", may_write=True)
        ours = pipeline.run(f"{sign_in}; kl refresh -recursive", may_write=True)
        loop = pipeline.run(IN_ALL_ROOTS % "plan -refresh-only", may_write=True)
    assert ours.requests >= len(TEN_ROOTS) * (2 * SERVICES_OF_A_ROOT + 2)
    table = Table()
    table.note("loop, CPU s", loop.cpu)
    table.note("kl, CPU s", ours.cpu)
    table.note("kl / loop, CPU", ours.cpu / loop.cpu)
    table.show()


def _create_aws_roots(pipeline: Pipeline, url: str, write_root: Callable[[str, str], None]) -> None:
    """Commit ten roots of 20 objects with their lock files. They are not applied yet."""
    repository = pipeline.repository
    install_providers(pipeline.terraform, "aws")
    pipeline.count_requests = LiveCloud(url).requests
    pipeline.terraform.variables.update(cloud_variables(url))
    for number, root in enumerate(TEN_ROOTS):
        first = number * SERVICES_OF_A_ROOT
        services = "".join(map(AWS_SERVICE.format, range(first, first + SERVICES_OF_A_ROOT)))
        edited = AWS_PARAMETER.format(root=root, value="local.release")
        write_root(root, PROVIDER + AWS_NETWORK + edited + services)
    repository.plain("r0", "init", "-backend=false")
    repository.clean()
    for root in TEN_ROOTS[1:]:
        shutil.copy(repository.top / "r0" / LOCK_FILE, repository.top / root)
    pipeline.edit(TEN_ROOTS, "first")


def _merge(
    pipeline: Pipeline, scripts: tuple[str, str], root: str, release: str, **variables: str
) -> Spent:
    """Merge an edit of one root, and return the total of its three jobs."""
    pipeline.edit([root], release)
    plan = pipeline.run(scripts[0], may_write=False, **variables)
    return plan + plan + pipeline.run(scripts[1], may_write=True, **variables)


def _baselines(pipeline: Pipeline, scripts: tuple[str, str], root: str) -> list[Spent]:
    """Merge an edit with plain Terraform, and another with the tuned one."""
    return [_merge(pipeline, scripts, root, next(RELEASES), **given) for given in ({}, tuning())]


def _loops(pipeline: Pipeline, command: str) -> list[Spent]:
    """Run a command in all roots with plain Terraform, and with the tuned one."""
    script = IN_ALL_ROOTS % command
    return [pipeline.run(script, may_write=False, **given) for given in ({}, tuning())]
