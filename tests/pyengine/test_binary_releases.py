"""A release outside the tested ones takes the slower paths."""

import pytest

from pyengine.client.terraform.releases import has_known_init, has_known_plan_file


@pytest.mark.parametrize(
    ("release", "plan_file", "init"),
    [
        ("Terraform v1.4.7", False, False),
        ("Terraform v1.6.6", True, True),
        ("Terraform v1.16.0", True, True),
        ("Terraform v1.17.0", True, False),
        ("Terraform v1.18.0", False, False),
        ("Terraform v1.16.0-rc2", False, False),
        ("Terraform v2.15.0", False, False),
        ("OpenTofu v1.8.11", False, False),
        ("OpenTofu v1.12.6", True, True),
        ("OpenTofu v1.13.0", True, False),
        ("OpenTofu v1.14.0", False, False),
    ],
)
def test_the_limits(release, plan_file, init):
    assert (has_known_plan_file(release), has_known_init(release)) == (plan_file, init)
