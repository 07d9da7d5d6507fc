"""Credentials in module sources and git remotes never leave the client."""

import pytest

from pyengine.client.configuration.syntax.installed import InstalledModule
from pyengine.client.planning.records.inventory import (
    ModuleVersion,
    describe_module,
    repository_name,
)


@pytest.mark.parametrize(
    ("given", "source", "version"),
    [
        ("git::https://ann:KEY@h/r.git//m?ref=v1", "git::https://h/r.git//m?ref=v1", "v1"),
        ("git::https://KEY@h:8443/r.git", "git::https://h:8443/r.git", None),
        ("git::https://a@b:K@EY@h/r.git", "git::https://h/r.git", None),
        ("git::https://ann:K/EY@h/r.git", "git::https://h/r.git", None),
        ("git::ssh://git@h/r?sshkey=KEY&ref=a%2Fv1&depth=1", "git::ssh://h/r?ref=a%2Fv1", "a/v1"),
        ("git::git@h:acme/r.git?ref=vpc@1.2", "git::h:acme/r.git?ref=vpc@1.2", "vpc@1.2"),
        ("s3::https://h/m.zip?aws_access_key_secret=KEY", "s3::https://h/m.zip", None),
        ("https://h?token=a@KEY#KEY", "https://h", None),
        ("https://h:8443/m@1.0.zip?xref=KEY", "https://h:8443/m@1.0.zip", None),
        ("git::https://h/@acme/r", "git::https://h/@acme/r", None),
        ("../modules/a@b", "../modules/a@b", None),
    ],
)
def test_sources(given, source, version):
    assert describe_module(InstalledModule("m", given, "")) == ModuleVersion(source, version)


def test_a_registry_module_has_its_installed_version():
    module = InstalledModule("m", "example.com/acme/vpc/aws", "", "5.1.2")
    assert describe_module(module) == ModuleVersion("example.com/acme/vpc/aws", "5.1.2")


@pytest.mark.parametrize(
    "url",
    [
        "https://gitlab-ci-token:KEY@example.com/acme/infra.git",
        "https://example.com/acme/infra/?token=KEY",
        "ssh://git@example.com:2222/acme/infra.git",
        "git@example.com:acme/infra.git",
    ],
)
def test_all_clones_name_one_repository(url):
    assert repository_name(url) == "example.com/acme/infra"
