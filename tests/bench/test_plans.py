"""The counts of scoped plans and applies."""

import json
from itertools import product

import pytest

from tests.bench.results import CONSTANT, LINEAR, LOADED_OBJECTS, PLANNED_INSTANCES
from tests.support.clouds.rest_cloud import PROVIDER
from tests.support.estates.measuring import settle
from tests.support.modules import big_state, loops, rest_root
from tests.support.modules.scoped_plans import install_providers, run
from tests.support.teams.monorepo import Monorepo

pytestmark = pytest.mark.bench

_ONE_UPDATE = "0 to add, 1 to change, 0 to destroy"
_NO_ENTRIES = """
from pyengine.client.planning.caching.entries import probe
probe._MIN_OBJECTS = 1_000_000
"""
_GRANTS = """
resource "restapi_object" "repo" {
  for_each = toset(jsondecode(file("repos.json")))
  path     = "/repos"
  data     = jsonencode({ id = each.key })
}
resource "restapi_object" "grant" {
  for_each = jsondecode(file("grants.json"))
  path     = "/grants"
  data     = jsonencode({ id = restapi_object.repo[each.key].id, level = each.value })
}
"""
_NOISY = """
locals { data = jsondecode(file("organization.json")) }
resource "restapi_object" "repo" {
  for_each          = local.data.repos
  path              = "/repos"
  data              = jsonencode({ id = each.key, topic = each.value })
  ignore_changes_to = ["etag"]
}
resource "restapi_object" "grant" {
  for_each          = restapi_object.repo
  path              = "/grants"
  data              = jsonencode({ id = each.value.id, level = local.data.grants[each.key] })
  ignore_changes_to = ["etag"]
}
resource "restapi_object" "guest" {
  for_each          = local.data.guests
  path              = "/guests"
  data              = jsonencode({ id = each.key, level = each.value })
  ignore_changes_to = ["etag"]
  depends_on        = [restapi_object.repo]
}
"""
_ONE_FILE_EACH = """
resource "restapi_object" "repo" {
  for_each = fileset("${path.module}/repos", "*")
  path     = "/repos"
  data     = jsonencode({ id = each.key, topic = file("${path.module}/repos/${each.key}") })
}
"""


def _run_without_entries(terraform, line):
    """Let both sizes take the same steps. Only the larger one would cache the entries of loops."""
    return run(terraform, line, fault=_NO_ENTRIES).out


def test_one_edited_block(meter):
    """The size is the number of blocks."""
    for size in (100, 1000):
        terraform = meter.folder()
        big_state.create(terraform, meter.server.backend(), size // 10, resources_per_file=10)
        settle(meter.server.superuser)
        with meter.counting("kl plan -changed, first run", size, growth=CONSTANT):
            run(terraform, "plan -changed")
        with meter.counting("kl plan -changed, no edit", size, growth=CONSTANT):
            run(terraform, "plan -changed")

        big_state.edit(terraform, *big_state.ONE_BLOCK)
        for line in (f"plan -f {big_state.FILE}", "plan -changed", "apply -changed -auto-approve"):
            with meter.counting(f"kl {line}", size, growth=CONSTANT):
                assert _ONE_UPDATE in run(terraform, line).out


def test_one_edited_key(meter):
    """The size is the number of keys. An apply must not read those of earlier applies again."""
    for size in (10, 100):
        terraform = meter.folder(meter.server.backend())
        rest_root.create(terraform, meter.cloud, size)
        run(terraform, "plan -changed -refresh")
        settle(meter.server.superuser)
        for number in (1, 2, 3):
            rest_root.set_topic(terraform, f"r{number}", "new")
            with meter.counting(f"kl apply -changed, edit {number}", size, growth=CONSTANT):
                run(terraform, "apply -changed -auto-approve")
            assert meter.cloud.objects[f"/repos/r{number}"]["topic"] == "new"


def test_one_edited_grant(meter):
    """The size is the number of repositories. Each has a grant that reads it by key."""
    for size in (40, 400):
        terraform = meter.folder(meter.server.backend())
        install_providers(terraform, "restapi")
        terraform.write(PROVIDER % meter.cloud.url, "provider.tf")
        terraform.write(_GRANTS)
        levels = {f"r{number}": "pull" for number in range(size)}
        terraform.write(json.dumps(list(levels)), "repos.json")
        terraform.write(json.dumps(levels), "grants.json")
        terraform("init")
        terraform.apply()
        _run_without_entries(terraform, "plan -changed -refresh")
        settle(meter.server.superuser)

        terraform.write(json.dumps(levels | {"r3": "push"}), "grants.json")
        meter.cloud.take_reads()
        with meter.counting("kl apply -changed", size, growth=CONSTANT):
            assert _ONE_UPDATE in _run_without_entries(terraform, "apply -changed -auto-approve")
        assert meter.cloud.take_reads() == ["/grants/r3", "/repos/r3"]


def test_one_edit_with_changing_etags(meter):
    """The size is the number of repositories, each of which has a grant. One has a guest."""
    meter.cloud.has_etags = True
    for size in (20, 200):
        terraform = meter.folder(meter.server.backend())
        install_providers(terraform, "restapi")
        terraform.write(PROVIDER % meter.cloud.url, "provider.tf")
        terraform.write(_NOISY)
        names = [f"r{number}" for number in range(size)]
        data = {kind: dict.fromkeys(names, "old") for kind in ("repos", "grants")}
        data["guests"] = {"r4": "old"}
        terraform.write(json.dumps(data), "organization.json")
        terraform("init")
        terraform.apply()
        _run_without_entries(terraform, "plan -changed -refresh")
        settle(meter.server.superuser)

        data["grants"]["r3"] = data["guests"]["r4"] = "new"
        terraform.write(json.dumps(data), "organization.json")
        meter.cloud.take_reads()
        with meter.counting("kl apply -changed", size, growth=CONSTANT):
            printed = _run_without_entries(terraform, "apply -changed -auto-approve")
        assert "0 to add, 2 to change" in printed
        assert meter.cloud.take_reads() == ["/grants/r3", "/guests/r4", "/repos/r3"]


def test_one_edited_entry(meter, results):
    """The size is the number of objects. The limits are lowered, so that both sizes are huge."""
    for shape, size in product(("one module", "ten blocks"), (200, 2000)):
        backend = meter.server.backend()
        terraform = meter.folder(backend)
        loops.create_monolith(terraform, backend, shape, size // 10)
        settle(meter.server.superuser)
        with meter.counting(f"{shape}, first run", size, growth=CONSTANT):
            loops.cache_entries(terraform)

        loops.resize(terraform, "s3")
        with meter.counting(f"{shape}, kl apply -changed", size, growth=CONSTANT):
            printed = run(
                terraform, loops.APPLY, fault=loops.LOW_LIMITS + loops.COUNT_INSTANCES
            ).out
        assert _ONE_UPDATE in printed
        planned = loops.planned_instances(printed)
        results.add(f"{shape}, kl apply -changed", PLANNED_INSTANCES, size, planned, 1)
        loaded = loops.loaded_objects(printed)
        growth = CONSTANT if shape == "one module" else LINEAR  # nine blocks read the tenth
        results.add(f"{shape}, kl apply -changed", LOADED_OBJECTS, size, loaded, growth)


def test_one_edited_file_of_a_fileset(meter):
    """The size is the number of files, each of which describes one object."""
    for size in (30, 300):
        terraform = meter.folder(meter.server.backend())
        install_providers(terraform, "restapi")
        terraform.write(PROVIDER % meter.cloud.url, "provider.tf")
        terraform.write(_ONE_FILE_EACH)
        (terraform.folder / "repos").mkdir()
        for number in range(size):
            terraform.write("old", f"repos/r{number}")
        terraform("init")
        terraform.apply()
        _run_without_entries(terraform, "plan -changed -refresh")
        settle(meter.server.superuser)

        terraform.write("new", "repos/r1")
        with meter.counting("kl plan -changed -refresh", size, growth=CONSTANT):
            assert _ONE_UPDATE in _run_without_entries(terraform, "plan -changed -refresh")


def test_one_edited_root_module(meter):
    """The size is the number of root modules. One of them reads the edited one."""
    for size in (2, 20):
        repository = Monorepo(meter.folder(), meter.server.url, f"roots{size}")
        repository.root("network", 'R "a" { input = "old" }\noutput "name" { value = T.a.input }')
        repository.root("app", 'READ(network)\nR "a" { input = O.network.name }')
        for number in range(2, size):
            repository.root(f"other{number}", 'R "a" {}')
        repository.settle()
        repository.clean()
        settle(meter.server.superuser)
        with meter.counting("kl plan -recursive, no edit", size):
            assert repository.plan().planned == set()

        repository.edit("network/main.tf", "old", "new")
        with meter.counting("kl plan -recursive -values", size):
            assert repository.plan("-values -out ../review.json").planned == {"network", "app"}
        with meter.counting("kl apply -recursive with a review file", size):
            done = repository.kl("apply -recursive ../review.json")
        assert done.results == {"network": "applied", "app": "applied"}
