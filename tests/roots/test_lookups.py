"""A data source makes its root incomplete only if it could find a changed object."""

import pytest

from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.conflicts.excerpts import Excerpt
from pyengine.client.roots.reviewing.effects import Effects, subtype_of
from pyengine.client.roots.reviewing.lookup_matching import Lookup
from tests.support.modules.scoped_plans import install_providers

VPC = Excerpt.of("aws_vpc.a", {"id": "vpc-1", "name": "main"})


def sees(data_type, values, *, updated=(), created=()):
    effects = Effects([], [], [], {}, list(updated), set(created))
    return Lookup.of(Node("", f"data.{data_type}.a"), values).sees(effects)


@pytest.mark.parametrize(
    ("data_type", "values", "expected"),
    [
        ("aws_vpc", {"id": "vpc-1"}, True),
        ("aws_vpc", {"id": "vpc-2"}, False),
        ("aws_vpc", {"name": "main"}, True),
        ("aws_vpcs", {"id": "eu-west-1", "ids": ["vpc-0", "vpc-1"]}, True),
        ("aws_subnet", {"id": "subnet-1", "vpc_id": "vpc-1"}, False),
        ("aws_ami", {"id": "ami-1", "name": "main"}, False),
        ("external", {"query": {"vpc": "vpc-1"}}, True),
        ("archive_file", {"id": "0a1b", "source_dir": "main"}, False),
    ],
)
def test_an_update_counts_by_the_values(data_type, values, expected):
    assert sees(data_type, values, updated=[VPC]) is expected


@pytest.mark.parametrize(
    ("data_type", "created", "expected"),
    [
        ("aws_subnets", "aws_subnet", True),
        ("aws_instances", "aws_instance", True),
        ("aws_ecr_repositories", "aws_ecr_repository", True),
        ("aws_ssm_parameters_by_path", "aws_ssm_parameter", True),
        ("aws_lb", "aws_alb", True),
        ("google_compute_addresses", "google_compute_address", True),
        ("azurerm_virtual_machine", "azurerm_linux_virtual_machine", True),
        ("aws_ami", "aws_subnet", False),
        ("google_project", "google_project_iam_member", False),
    ],
)
def test_a_creation_counts_by_the_type(data_type, created, expected):
    assert sees(data_type, {"id": "other"}, created=[(created, None)]) is expected


@pytest.mark.parametrize(("path", "expected"), [("/images/", True), (None, True), ("/nets", False)])
def test_a_generic_type_counts_by_its_kind_of_object(path, expected):
    created = ("restapi_object", subtype_of("restapi_object", {"path": path}))
    assert sees("restapi_object", {"path": "/images"}, created=[created]) is expected


@pytest.mark.costly
def test_a_failed_lookup_names_the_root_that_creates_such_an_object(repository):
    install_providers(repository.terraform, "local")
    repository.root("net", 'resource "local_file" "a" {\nfilename = "../a"\ncontent = 1\n}')
    repository.root("dns", 'R "a" {}')
    repository.root("app", 'data "local_file" "a" { filename = "../a" }')
    assert 'add after = ["net"] to a [[root]] table for app' in repository.plan(code=1).err
    repository.write(".kl.toml", '[[root]]\ndirectory = "app"\nafter = ["net"]')
    done = repository.plan("-exclude dns")
    assert done.results == {"net": "changes", "app": "incomplete"}
    assert "add after" not in done.err
