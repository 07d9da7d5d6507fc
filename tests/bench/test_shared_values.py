"""The comparison of shared values, which an apply's lock runs while it holds the state's row."""

import msgspec
import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.planning.reverts.shared_values import Hasher, hash_values
from tests.bench.results import CONSTANT
from tests.support.estates.measuring import settle
from tests.support.servers.plans import begin_apply, call, create_plan
from tests.support.states.documents import instance, lock_info, resource, state

pytestmark = pytest.mark.bench

CONFIGURATION = """
locals { cfg = yamldecode(file("cfg.yml")) }
resource "t" "bucket" {
  for_each = { for name, own in local.cfg.buckets : name => merge({ acl = local.cfg.acl }, own) }
  settings = each.value
}
"""


def begin_new_key(backend, directory, size, key):
    """Begin the apply of a new key, with the hashes that kl computes for it."""
    rows = "".join(f"  {name}: {{size: 1}}\n" for name in (*map("b{}".format, range(size)), key))
    (directory / "cfg.yml").write_text(f"acl: private\nbuckets:\n{rows}")
    (directory / "main.tf").write_text(CONFIGURATION)
    checkout, address = Checkout(directory), f't.bucket["{key}"]'
    hashes = hash_values(checkout, checkout.variables, Hasher(b"key"), written=[address])
    assert len(hashes.values) < 20

    plan = create_plan(backend, key, "t.bucket")
    call(plan, "narrow_slice", writes=[address], reads=[])
    begin_apply(plan, blocks=["t.bucket"], shared_values=msgspec.to_builtins(hashes))
    return plan


def test_shared_values(meter, tmp_path):
    for size in (1000, 10_000):
        backend = meter.server.backend()
        buckets = [instance({"id": f"b{no}"}, index_key=f"b{no}") for no in range(size)]
        backend.post(state(1, resource("bucket", *buckets, type="t"))).raise_for_status()
        own = begin_new_key(backend, tmp_path, size, "ann")
        begin_new_key(backend, tmp_path, size, "bob").lock(lock_info("bob")).raise_for_status()
        settle(meter.server.superuser)

        operation = "lock for a new key, beside the apply of another"
        with meter.counting(operation, size, growth=CONSTANT, sql_growth=CONSTANT):
            own.lock(lock_info("ann")).raise_for_status()
        assert own.get().json()["serial"] == 1
