"""The tests' shortcuts apply where they should, and nowhere else."""

import gzip
import json

import pytest

from pyengine.install import provider_catalog, tree
from tests.support.modules.scoped_plans import install_providers, mirror_of
from tests.support.modules.terraform import Terraform
from tests.support.project.releases import FORMAT_2, LATEST
from tests.support.servers.catalogs import with_small_catalog

pytestmark = pytest.mark.variant

WHOLE_CATALOG = tree.directory() / "catalog.json.gz"


def types_in(catalog):
    return {each["type"] for each in json.loads(gzip.decompress(catalog.read_bytes()))}


def test_the_small_catalog_has_the_types_that_tests_name():
    small = types_in(provider_catalog.path())
    assert "aws_db_instance" in small
    assert len(small) < len(types_in(WHOLE_CATALOG)) / 5


def test_the_migrated_databases_have_the_whole_catalog(owner_conn):
    stored = owner_conn.execute("select type from kl_internal.type_shapes")
    assert {name for (name,) in stored} == types_in(WHOLE_CATALOG)


@pytest.mark.parametrize(("commit", "is_whole"), [(LATEST, True), (FORMAT_2, False)])
def test_the_latest_release_is_upgraded_with_the_whole_catalog(commit, is_whole):
    assert (provider_catalog.path() == WHOLE_CATALOG) == is_whole, commit


def test_a_dump_loses_only_rows_of_the_catalog():
    unnamed = b"no_such" + b"_type\tmanaged\n"  # the whole name must not appear in this file
    shapes = b"COPY kl_internal.type_shapes (type, mode) FROM stdin;\n"
    blocks = b"COPY kl_internal.blocks (type, mode) FROM stdin;\n"
    rest = b"aws_db_instance\tmanaged\n\\.\n" + blocks + unnamed + b"\\.\n"
    assert with_small_catalog(shapes + unnamed + rest) == shapes + rest


@pytest.mark.parametrize("is_real", [False, pytest.param(True, marks=pytest.mark.real_executables)])
def test_real_executables_have_the_providers_binary_and_tls(tmp_path, is_real):
    terraform = Terraform(tmp_path / "root", ())
    install_providers(terraform, "null")
    plugin = next(mirror_of(terraform).rglob("terraform-provider-*"))
    assert plugin.is_symlink() == is_real
    assert ("TF_DISABLE_PLUGIN_TLS" not in terraform.variables) == is_real
