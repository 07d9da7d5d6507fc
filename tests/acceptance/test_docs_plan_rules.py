"""Run the examples of the pages on scoped plans and on root modules.

The pages have their own configurations. The tests add only the backend blocks, which they assume.
"""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.modules.terraform import programs
from tests.support.project.reader import Reader, reading
from tests.support.servers.clusters import Cluster
from tests.support.servers.service import running_server

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif("terraform" not in programs(), reason="terraform is not on PATH"),
]

BACKEND = """
terraform {
  backend "http" {
    address        = "http://127.0.0.1:8080/v1/states/NAME"
    lock_address   = "http://127.0.0.1:8080/v1/states/NAME"
    unlock_address = "http://127.0.0.1:8080/v1/states/NAME"
  }
}
"""


@pytest.fixture
def reader(tmp_path: Path, newest_cluster: Cluster) -> Iterator[Reader]:
    """A user in an empty git repository, with a server that has no states yet."""
    with (
        newest_cluster.clone() as database,
        running_server(database) as server,
        reading(tmp_path, database, KL_ACTOR="ann@ci") as started,
    ):
        started.here["http://127.0.0.1:8080"] = server.url
        started.run("git init ~/infrastructure; cd ~/infrastructure", must_succeed=True)
        yield started


@pytest.mark.costly
def test_scoped_plans(reader: Reader) -> None:
    reader.write("backend.tf", BACKEND.replace("NAME", "prod"))
    reader.read("docs/plan-and-apply/scoped-plans.md")


@pytest.mark.costly
def test_changed_plans(reader: Reader) -> None:
    reader.write("backend.tf", BACKEND.replace("NAME", "prod"))
    reader.read("docs/plan-and-apply/changed-plans.md")


def _add_roots(reader: Reader) -> None:
    reader.run("export KL_STATE_URL=http://127.0.0.1:8080")
    for root in ("network", "app"):
        reader.run(f"mkdir {root}")
        reader.write(f"{root}/backend.tf", BACKEND.replace("NAME", root))


@pytest.mark.costly
def test_reviews_and_scripting(reader: Reader) -> None:
    _add_roots(reader)
    reader.read("docs/plan-and-apply/reviews.md")
    reader.run("export TF_VAR_tag=v2")
    reader.read("docs/reference/scripting.md")
