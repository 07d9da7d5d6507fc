"""A whole merge: the example workflow beside Terraform in only the directories that git names.

Each job has a fresh clone and an empty home directory, and links its providers from a mirror. The
plans of a pull request and of its merge are the same read-only command, so it runs once and counts
twice. Jobs with ten root modules show what each further root costs.
"""

import json
import shlex
import shutil
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import boto3
import pytest

from cli.output import print_table
from pyengine.provider.lockfile import LOCK_FILE
from tests.figures.table import Table
from tests.support.cloud import running_cloud
from tests.support.clusters import Cluster
from tests.support.company import PROVIDER, cloud_variables
from tests.support.costs import cost
from tests.support.forking import KL
from tests.support.guarded import Guarded
from tests.support.live_cloud import LiveCloud
from tests.support.measuring import sizes
from tests.support.monorepo import Monorepo
from tests.support.rest_cloud import running_rest_cloud
from tests.support.scoped_plans import install_providers, mirror_of, skip_checksums
from tests.support.service import running_server
from tests.support.switching import block
from tests.support.terraform import Terraform, programs

pytestmark = pytest.mark.bench

IN_EDITED_ROOTS = """
for root in $(git diff --name-only HEAD~ | cut -d/ -f1 | sort -u); do
    terraform -chdir=$root init
    terraform -chdir=$root %s
done
"""
# The scripts of the plan job and of the apply job.
BASELINE = (
    IN_EDITED_ROOTS % 'plan -lock=false -out "$ARTIFACTS/$root.plan"',
    IN_EDITED_ROOTS % 'apply "$ARTIFACTS/$root.plan"',
)
WITH_DOWNSTREAM = (
    BASELINE[0],
    BASELINE[1] + "terraform -chdir=app init; terraform -chdir=app apply -auto-approve",
)
IN_ALL_ROOTS = "for root in */; do terraform -chdir=$root init; terraform -chdir=$root %s; done"
WORKFLOW = (
    'kl plan -recursive -changed -values -out "$ARTIFACTS/review.json" -summary "$HOME/plan.md"',
    'kl apply -recursive "$ARTIFACTS/review.json"',
)
# The cache gets a real package, as from a registry, so each root gets a copy. The loop has only
# links to the mirror, and unpacks nothing. The last line checks that.
WITH_COPIES = f"""
unset CI
mkdir -p "$XDG_CACHE_HOME/kilolock/plugins"
host=$(sed -n 's|^provider "\\([^/]*\\)/.*|\\1|p' r0/{LOCK_FILE})
cp -RL "{{mirror}}/$host" "$XDG_CACHE_HOME/kilolock/plugins"
{WORKFLOW[0]}
test "$(find */.terraform/providers -type f -name 'terraform-provider-*' | wc -l)" -eq 10
"""
NIGHTLY = "kl refresh -recursive; kl plan -recursive -changed -verify"
COLUMNS = ("plan job, CPU s", "apply job, CPU s", "merge, CPU s", "requests", "downstream")

# Each small root, and the root that it reads.
SMALL_ROOTS = {
    "network": None,
    "dns": None,
    "database": "network",
    "platform": "network",
    "staging": "platform",
    "prod": "platform",
}
SMALL_ROOT = """
terraform {
  required_providers {
    restapi = { source = "hashicorp/restapi" }
  }
}
provider "restapi" {
  uri                  = "%s"
  write_returns_object = true
}
data "restapi_object" "account" {
  path         = "/accounts"
  search_key   = "id"
  search_value = "own"
}
output "release" { value = local.release }
"""
REST_OBJECT = """
resource "restapi_object" "{name}" {{
  path = "/{root}"
  data = jsonencode({{ id = "{name}", value = {value} }})
}}
"""
AWS_NETWORK = """
resource "aws_vpc" "main" { cidr_block = "10.0.0.0/16" }
output "release" { value = local.release }
"""
AWS_SERVICE = """
resource "aws_security_group" "s{0}" {{
  name   = "s{0}"
  vpc_id = aws_vpc.main.id
}}
resource "aws_sns_topic" "s{0}" {{
  name = "s{0}"
  tags = {{ Network = aws_vpc.main.id }}
}}
"""
AWS_PARAMETER = """
resource "aws_ssm_parameter" "release" {{
  name  = "/releases/{root}"
  type  = "String"
  value = {value}
}}
"""
TEN_ROOTS = [f"r{number}" for number in range(10)]
SERVICES_OF_A_ROOT = 9
S3_BACKEND = {
    "bucket": "states",
    "region": "us-east-1",
    "use_path_style": "true",
    "skip_credentials_validation": "true",
    "skip_requesting_account_id": "true",
}


@dataclass(frozen=True)
class Spent:
    cpu: float
    requests: int


class Pipeline:
    """Runs the jobs of a git repository, and measures them."""

    def __init__(self, directory: Path, guarded: Guarded) -> None:
        self.terraform = Terraform(directory, next(iter(programs().values())), timeout=3600)
        self.repository = Monorepo(self.terraform, guarded.server.url, "merge")
        self.count_requests: Callable[[], int]
        self._reader = guarded.token("state:read")
        self._writer = guarded.token("state:read", "state:write")
        self.terraform.variables.update(TF_HTTP_USERNAME="ci", TF_HTTP_PASSWORD=self._writer)

    def create(self, root: str, text: str) -> None:
        """Write a root with its lock file, and apply it."""
        self.repository.root(root, text)
        self._set_release(root, "first")
        self.repository.plain(root, "init")
        lock_file = self.repository.top / root / ".terraform.lock.hcl"
        with_checksums = lock_file.read_text()
        skip_checksums(replace(self.terraform, folder=lock_file.parent))
        self.repository.plain(root, "apply", "-auto-approve")
        lock_file.write_text(with_checksums)
        self.repository.clean()

    def run_nightly_job(self) -> None:
        self._commit()
        self._job(NIGHTLY, self._writer)

    def merge(self, scripts: tuple[str, str], root: str, release: str) -> list[str]:
        """Merge an edit of one root, and return its figures in the order of COLUMNS."""
        self._set_release(root, release)
        self._commit()
        plan, apply = self._job(scripts[0], self._reader), self._job(scripts[1], self._writer)
        seconds = (plan.cpu, apply.cpu, 2 * plan.cpu + apply.cpu)
        return [*(f"{each:.1f}" for each in seconds), str(2 * plan.requests + apply.requests)]

    def edit_all(self, roots: list[str], release: str) -> None:
        for root in roots:
            self._set_release(root, release)
        self._commit()

    def run(self, script: str, *, may_write: bool) -> Spent:
        token = self._writer if may_write else self._reader
        return self._job(f"export KL_TOKEN={shlex.quote(token)}; {script}", token)

    def _set_release(self, root: str, release: str) -> None:
        self.repository.write(f"{root}/release.tf", f'locals {{ release = "{release}" }}')

    def _commit(self) -> None:
        git = replace(self.terraform, program=("git", "-C", str(self.repository.top)))
        git("init")
        git("add", ".")
        git("-c", "user.name=ci", "-c", "user.email=ci@example.com", "commit", "-m", "Change")

    def _job(self, script: str, token: str) -> Spent:
        home = self.terraform.folder / "job"
        shutil.rmtree(home, ignore_errors=True)
        variables = self.repository.client().variables | {
            "TF_HTTP_PASSWORD": token,
            "XDG_CACHE_HOME": str(home / "cache"),
            "ARTIFACTS": str(self.terraform.folder),
        }
        shell = Terraform(home, ("sh", "-ec"), variables, self.terraform.timeout)
        shutil.copy(self.terraform.folder / "cli.tfrc", home)
        shell("git clone ../repository checkout")
        prelude = f"""
            kl() {{ {shlex.quote(KL)} "$@" >&2; }}
            terraform() {{ {shlex.join(self.terraform.program)} "$@"; }}
            cd checkout
        """
        before = self.count_requests()
        cpu = cost(shell, prelude + script).cpu
        return Spent(cpu, self.count_requests() - before)


@pytest.fixture
def pipeline(newest_cluster: Cluster, tmp_path: Path) -> Iterator[Pipeline]:
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        yield Pipeline(tmp_path.resolve() / "work", Guarded(server))


@pytest.mark.parametrize("size", sizes(40, larger=[400]))
def test_merge_with_small_roots(pipeline: Pipeline, size: int) -> None:
    """Six roots of `size` objects and a data source. No root reads dns, and two read network."""
    install_providers(pipeline.terraform, "restapi")
    rows = []
    with running_rest_cloud() as cloud:
        pipeline.count_requests = lambda: cloud.requests
        cloud.objects["/accounts/own"] = {"id": "own"}
        for root in SMALL_ROOTS:
            pipeline.create(root, _small_root(root, size, cloud.url))

        def merge_both_edits(name: str, scripts: tuple[str, str]) -> None:
            rows.append(
                (f"edit without readers: {name}", *pipeline.merge(scripts, "dns", name), "")
            )
            assert cloud.objects["/dns/release"]["value"] == name
            figures = pipeline.merge(scripts, "network", name)
            assert cloud.objects["/network/release"]["value"] == name
            downstream = _outcome(scripts, cloud.objects["/platform/upstream"]["value"], name)
            rows.append((f"edit with readers: {name}", *figures, downstream))

        pipeline.run_nightly_job()
        merge_both_edits("kl", WORKFLOW)
        pipeline.repository.write(".kl.toml", "skip_unedited = true")
        pipeline.run_nightly_job()
        merge_both_edits("kl, skip_unedited", WORKFLOW)
        merge_both_edits("Terraform", BASELINE)
    print_table((f"merge, 6 roots of {size} objects", *COLUMNS), sorted(rows))


@pytest.mark.parametrize("size", sizes(300, larger=[3_000]))
def test_merge_with_aws(pipeline: Pipeline, size: int) -> None:
    """The edit changes one of `size` objects, and an output that a root with one object reads."""
    install_providers(pipeline.terraform, "aws")
    services = "".join(map(AWS_SERVICE.format, range(size // 2 - 1)))
    edited = AWS_PARAMETER.format(root="network", value="local.release")
    reader = AWS_PARAMETER.format(root="app", value="O.network.release")
    rows = []
    with running_cloud() as url:
        cloud = LiveCloud(url)
        pipeline.count_requests = cloud.requests
        pipeline.terraform.variables.update(cloud_variables(url))
        pipeline.create("network", PROVIDER + AWS_NETWORK + edited + services)
        pipeline.create("app", f"{PROVIDER}READ(network){reader}")
        pipeline.run_nightly_job()
        pipelines = {"kl": WORKFLOW, "both roots": WITH_DOWNSTREAM, "Terraform": BASELINE}
        for name, scripts in pipelines.items():
            figures = pipeline.merge(scripts, "network", name)
            releases = cloud.objects("releases")
            assert releases["network"] == name
            rows.append((name, *figures, _outcome(scripts, releases["app"], name)))
    print_table((f"merge, {size:,} AWS objects", *COLUMNS), sorted(rows))
    seconds = {name: float(merge) for name, _, _, merge, _, _ in rows}
    table = Table()
    table.note("kl / Terraform in both roots, CPU", seconds["kl"] / seconds["both roots"])
    table.note("kl / Terraform in the edited root, CPU", seconds["kl"] / seconds["Terraform"])
    table.show()


def test_plan_of_ten_aws_roots(pipeline: Pipeline) -> None:
    """The edit changes one object and one output in each root."""
    with running_cloud() as url:
        _create_aws_roots(pipeline, url, pipeline.repository.root)
        pipeline.run("kl apply -recursive -changed -auto-approve", may_write=True)
        pipeline.edit_all(TEN_ROOTS, "second")
        ours = pipeline.run(WORKFLOW[0], may_write=False)
        review = json.loads((pipeline.terraform.folder / "review.json").read_text())
        assert [len(root["changes"]) for root in review["roots"]] == [2] * len(TEN_ROOTS)
        loop = pipeline.run(IN_ALL_ROOTS % "plan -lock=false", may_write=False)
        mirror = mirror_of(pipeline.terraform)
        with_copies = pipeline.run(WITH_COPIES.format(mirror=mirror), may_write=False)
    _show_beside_loop(ours, loop, with_copies)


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
        pipeline.terraform.variables.update(KL_STATE_URL=repository.url, AWS_REGION="us-east-1")
        # Without the lock file, which is committed, Terraform hashes the provider less often.
        pipeline.run(f"rm */{LOCK_FILE}; {IN_ALL_ROOTS % 'apply -auto-approve'}", may_write=True)
        pipeline.run("kl mirror s3://states", may_write=True)
        ours = pipeline.run("kl refresh -recursive", may_write=True)
        loop = pipeline.run(IN_ALL_ROOTS % "plan -refresh-only", may_write=True)
    assert ours.requests >= len(TEN_ROOTS) * (2 * SERVICES_OF_A_ROOT + 2)
    _show_beside_loop(ours, loop)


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
    pipeline.edit_all(TEN_ROOTS, "first")


def _show_beside_loop(ours: Spent, loop: Spent, with_copies: Spent | None = None) -> None:
    table = Table()
    table.note("loop, CPU s", loop.cpu)
    table.note("kl, CPU s", ours.cpu)
    table.note("kl / loop, CPU", ours.cpu / loop.cpu)
    if with_copies:
        table.note("kl with copies, CPU s", with_copies.cpu)
        table.note("kl with copies / loop, CPU", with_copies.cpu / loop.cpu)


def _small_root(root: str, size: int, url: str) -> str:
    text = SMALL_ROOT % url
    values = {"release": "local.release", "owner": "data.restapi_object.account.id"}
    if upstream := SMALL_ROOTS[root]:
        text += f"READ({upstream})"
        values["upstream"] = f"O.{upstream}.release"
    for number in range(len(values), size):
        values[f"item{number}"] = "restapi_object.owner.id"
    for name, value in values.items():
        text += REST_OBJECT.format(root=root, name=name, value=value)
    return text


def _outcome(scripts: tuple[str, str], in_the_cloud: str, merged: str) -> str:
    """Say whether the downstream root has the merged release. Only the baseline may miss it."""
    if scripts in (WORKFLOW, WITH_DOWNSTREAM):
        assert in_the_cloud == merged
    return "applied" if in_the_cloud == merged else "missed"
