"""The jobs of a merge, each in a fresh clone with an empty home directory.

kl's jobs run the scripts of examples/ci/github.yml itself, so a measurement shows what its users
get. Providers are linked from a mirror.
"""

import os
import shutil
from collections.abc import Callable
from pathlib import Path

import yaml

from tests.support.clouds import rest_cloud
from tests.support.modules.scenes import apply_without_checksums
from tests.support.modules.scoped_plans import install_providers
from tests.support.modules.terraform import Terraform, programs
from tests.support.processes.costs import Spent, spend
from tests.support.processes.forking import KL
from tests.support.project.pages import ROOT
from tests.support.servers.guarded import Guarded
from tests.support.teams.branches import shell
from tests.support.teams.monorepo import Monorepo

_JOBS = yaml.safe_load((ROOT / "examples/ci/github.yml").read_text())["jobs"]


def _script(job: str, name: str) -> str:
    (step,) = (step for step in _JOBS[job]["steps"] if step.get("name") == name)
    return step["run"]


_FLAGS = _script("plan", "Turn the inputs into flags")
# The workflow's step succeeds even if its apply stops.
_REQUIRE_APPLIED = 'grep -q applied=true "$GITHUB_OUTPUT"'
# The scripts of the plan job and of the apply job.
WORKFLOW = (
    f"({_FLAGS})\n{_script('plan', 'Plan')}",
    f"({_FLAGS})\n{_script('apply', 'Apply')}{_REQUIRE_APPLIED}",
)
# Each step gets a shell of its own, which its `exec` replaces.
NIGHTLY = "\n".join(
    f"({step['run']})"
    for step in _JOBS["plan"]["steps"]
    if "event_name == 'schedule'" in step.get("if", "")
)

# Each small root, and the root that it reads.
SMALL_ROOTS = {
    "network": None,
    "dns": None,
    "database": "network",
    "platform": "network",
    "staging": "platform",
    "prod": "platform",
}
_SMALL_ROOT = """
data "restapi_object" "account" {
  path         = "/accounts"
  search_key   = "id"
  search_value = "own"
}
output "release" { value = local.release }
"""
_REST_OBJECT = """
resource "restapi_object" "{name}" {{
  path = "/{root}"
  data = jsonencode({{ id = "{name}", value = {value} }})
}}
"""


class Pipeline:
    """Runs the jobs of a git repository, and measures them."""

    def __init__(self, directory: Path, guarded: Guarded) -> None:
        self.terraform = Terraform(directory, next(iter(programs().values())), timeout=3600)
        self.repository = Monorepo(self.terraform, guarded.server.url, directory.name)
        self.count_requests: Callable[[], int]
        self._reader = guarded.token("state:read")
        self._writer = guarded.token("state:read", "state:write")
        self.terraform.variables.update(TF_HTTP_USERNAME="ci", TF_HTTP_PASSWORD=self._writer)

    def create(self, root: str, text: str) -> None:
        """Write a root with its lock file, and apply it."""
        self.repository.root(root, text)
        self._set_release(root, "first")
        self.repository.plain(root, "init")
        apply_without_checksums(self.terraform, self.repository.top / root)
        self.repository.clean()

    def create_small_roots(self, cloud: rest_cloud.RestCloud, url: str, size: int) -> None:
        """Create six roots of `size` objects and a data source, which reach the cloud at `url`."""
        install_providers(self.terraform, "restapi")
        self.count_requests = lambda: cloud.requests
        cloud.objects["/accounts/own"] = {"id": "own"}
        for root in SMALL_ROOTS:
            self.create(root, _small_root(root, size, url))

    def edit(self, roots: list[str], release: str) -> None:
        """Commit a new release for some roots."""
        for root in roots:
            self._set_release(root, release)
        self._commit()

    def run_nightly_job(self) -> None:
        self._commit()
        self.run(NIGHTLY, may_write=True)

    def run(self, script: str, *, may_write: bool, **variables: str) -> Spent:
        """Run a job. RUNNER_TEMP keeps its files for the next one."""
        home = self.terraform.folder / "job"
        shutil.rmtree(home, ignore_errors=True)
        binaries = [str(Path(each).parent) for each in (KL, self.terraform.program[0])]
        variables |= self.repository.client().variables | {
            "PATH": os.pathsep.join([*binaries, os.environ["PATH"]]),
            "CI": "true",
            "KL_STATE_URL": self.repository.url,
            "TF_HTTP_PASSWORD": self._writer if may_write else self._reader,
            "XDG_CACHE_HOME": str(home / "cache"),
            "RUNNER_TEMP": str(self.terraform.folder),
            "GITHUB_STEP_SUMMARY": str(home / "summary.md"),
            "GITHUB_OUTPUT": str(home / "output"),
        }
        bash = Terraform(home, ("bash", "-ec"), variables, self.terraform.timeout)
        shutil.copy(self.terraform.folder / "cli.tfrc", home)
        bash("git clone ../repository checkout")
        return spend(self.count_requests, bash, f"exec >&2; cd checkout\n{script}")

    def initialized_roots(self) -> set[str]:
        """Return the roots in which the last job has run Terraform."""
        found = self.terraform.folder.glob("job/checkout/*/.terraform")
        return {path.parent.name for path in found}

    def _commit(self) -> None:
        shell(self.repository.top, "git -c init.defaultBranch=main init -q; commit edit")

    def _set_release(self, root: str, release: str) -> None:
        self.repository.write(f"{root}/release.tf", f'locals {{ release = "{release}" }}')


def _small_root(root: str, size: int, url: str) -> str:
    text = rest_cloud.PROVIDER % url + _SMALL_ROOT
    values = {"release": "local.release", "owner": "data.restapi_object.account.id"}
    if upstream := SMALL_ROOTS[root]:
        text += f"READ({upstream})"
        values["upstream"] = f"O.{upstream}.release"
    for number in range(len(values), size):
        values[f"item{number}"] = "restapi_object.owner.id"
    for name, value in values.items():
        text += _REST_OBJECT.format(root=root, name=name, value=value)
    return text
