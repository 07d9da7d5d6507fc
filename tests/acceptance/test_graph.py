"""Our reference graph has every dependency that `terraform graph -type=plan` shows."""

import os

import pytest

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node
from tests.support.modules import configurations
from tests.support.modules.constructs import TERRAFORM
from tests.support.modules.constructs_opentofu import OPENTOFU
from tests.support.modules.graphs import Comparison, compare_graphs
from tests.support.modules.scoped_plans import write_version
from tests.support.modules.terraform import Folders, Terraform

pytestmark = [pytest.mark.slow, pytest.mark.opentofu]

_CHAIN = """
provider "terraform" { alias = "west" }
R "a" { provider = terraform.west }
locals { id = T.a.id }
R "b" { input = local.id }
R "c" { input = T.b.id }
"""


def _is_opentofu(terraform: Terraform) -> bool:
    return "tofu" in terraform.program[0]


def _compare(terraform: Terraform) -> Comparison:
    directory = terraform.folder
    ours = Configuration(directory, directory / ".terraform", tofu=_is_opentofu(terraform))
    return compare_graphs(terraform("graph", "-type=plan"), ours)


def test_constructs(folder: Folders) -> None:
    constructs = TERRAFORM | (OPENTOFU if _is_opentofu(folder()) else {})
    results = {}
    for name, construct in constructs.items():
        terraform = folder()
        terraform.variables.update(construct.variables)
        write_version(terraform, construct.text, 2)
        results[name] = _compare(terraform)
    assert {name: each.missing for name, each in results.items() if each.missing} == {}
    assert sum(each.dependencies for each in results.values()) >= 25


def test_random_configurations(folder: Folders) -> None:
    first = int(os.environ.get("KL_TEST_SEED", "0"))
    results = {}
    for seed in range(first, first + int(os.environ.get("KL_TEST_CONFIGURATIONS", "8"))):
        terraform = folder()
        made = configurations.Configuration(
            seed, opentofu=_is_opentofu(terraform), sparse=seed % 2 > 0
        )
        made.write(terraform.folder)
        results[seed] = _compare(terraform)
    assert {seed: each.missing for seed, each in results.items() if each.missing} == {}
    assert sum(each.dependencies for each in results.values()) >= 20 * len(results)


@pytest.mark.parametrize(
    ("removed", "names", "absent"),
    [
        ("local.id", "bc", ["provider.terraform.west", "terraform_data.a"]),
        ("provider.terraform.west", "abc", ["provider.terraform.west"]),
    ],
    ids=["reference", "provider"],
)
def test_a_missing_edge_is_reported(folder, monkeypatch, removed, names, absent):
    terraform = folder()
    write_version(terraform, _CHAIN, 1)
    assert _compare(terraform) == Comparison(blocks=3, dependencies=6, missing={})
    edges = Configuration.edges

    def fewer_edges(self, node, **options):
        return [edge for edge in edges(self, node, **options) if edge[0] != Node("", removed)]

    monkeypatch.setattr(Configuration, "edges", fewer_edges)
    expected = {f"terraform_data.{name}": absent for name in names}
    assert _compare(terraform).missing == expected
