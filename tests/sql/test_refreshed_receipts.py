"""For a plan that refreshes, a receipt must rest on a provider's reading of its objects."""

from uuid import uuid4

import pytest

from tests.support.states.documents import instance, resource, state

BLOCK = {"address": "t.a", "digest": "block", "reads": ["t.a "]}
ROOT = {"address": "root::4", "digest": "root", "reads": []}


class Receipts:
    """A state with the resources t.a and t.b, and one built-in resource."""

    def __init__(self, backend):
        self.backend, self.serial = backend, 0

    def call(self, function, **arguments):
        return self.backend.server.call(function, state=self.backend.name, **arguments)

    def write(self, value):
        self.serial += 1
        resources = [
            resource("a", instance({"id": "a", "value": value}), type="t"),
            resource("b", instance({"id": "b"}), type="t"),
            resource("own", instance({"id": "c"}), type="terraform_data"),
        ]
        assert self.backend.post(state(self.serial, *resources)).is_success

    def record(self, *receipts, refreshed):
        version_no = self.call("state_outline")["version_no"]
        for receipt in receipts or (BLOCK, ROOT):
            assert self.call(
                "record_receipts", version_no=version_no, receipts=[receipt], refreshed=refreshed
            )

    def refresh(self, slice_name="", resources=(), **results):
        """Commit a refresh that finds `resources`, and the others unchanged.

        Each keyword in `results` names a list that will hold t.a, except `dry_run`, which is set to
        true.
        """
        ids = self.backend.server.rows(
            "select id from kl_internal.objects"
            " where state_id = kl.state_id(%(name)s) and address = 't.a' and closed_no is null",
            name=self.backend.name,
        )
        arguments = {"gone": [], "upgraded": [], "checked": 2, "resources": list(resources)}
        arguments |= {name: list(ids[0]) if name != "dry_run" else True for name in results}
        run_id = self.call("begin_refresh", slice=slice_name)["run_id"]
        self.call("commit_refresh", run_id=run_id, **arguments)

    def counting(self, *, refresh=True):
        """Return the digests of the receipts that count."""
        found = set()
        if not self.call("unmatched_receipts", digests=["block"], refresh=refresh):
            found.add("block")
        asked = {"states": [self.backend.name], "digests": ["root"], "refresh": refresh}
        if self.backend.server.call("match_root_receipts", **asked) == [True]:
            found.add("root")
        return found


@pytest.fixture
def receipts(each_service):
    made = Receipts(each_service.backend())
    made.write("first")
    return made


def test_a_receipt_needs_a_refresh_of_its_own(receipts):
    receipts.record(refreshed=False)
    assert receipts.counting(refresh=False) == {"block", "root"}
    assert receipts.counting() == set()
    unmatched = receipts.call("unmatched_receipts", digests=["block"], refresh=True)
    assert unmatched == [{"no": 1, "reason": "unread"}]
    receipts.record(refreshed=True)
    receipts.record(refreshed=False)
    assert receipts.counting() == {"block", "root"}


def test_kl_refresh_counts_until_the_next_write(receipts):
    receipts.record(refreshed=False)
    receipts.refresh()
    assert receipts.counting() == {"block", "root"}
    receipts.write("second")
    receipts.record(refreshed=False)
    assert receipts.counting() == set()


@pytest.mark.variant
def test_old_values_that_are_written_again_are_unread(receipts):
    receipts.record(refreshed=True)
    receipts.write("second")
    receipts.write("first")
    assert "block" in receipts.counting(refresh=False)
    assert receipts.counting() == set()


@pytest.mark.variant
@pytest.mark.parametrize("result", ["skipped", "dry_run", "doubtful"])
def test_a_refresh_confirms_only_what_it_has_read_and_stored(receipts, result):
    receipts.record(refreshed=False)
    results = {"gone": True, "doubtful": True} if result == "doubtful" else {result: True}
    receipts.refresh(**results)
    assert receipts.counting() == set()


def test_no_receipt_counts_while_the_state_lacks_the_drift_of_an_object(receipts):
    receipts.record(refreshed=True)
    drifted = resource("a", instance({"id": "a", "value": "by hand"}), type="t")
    receipts.refresh(resources=[drifted], unsteady=True)
    assert receipts.counting() == set()
    receipts.refresh()
    assert receipts.counting() == {"block", "root"}


@pytest.mark.variant
def test_the_refresh_of_a_slice_confirms_only_that_slice(receipts):
    receipts.record(refreshed=False)
    receipts.backend.slice("b", "t.b")
    receipts.refresh("b")
    assert receipts.counting() == set()
    receipts.refresh("rest")
    assert receipts.counting() == {"block", "root"}


@pytest.mark.variant
def test_built_in_resources_need_no_reading(receipts):
    own = {"address": "terraform_data.own", "digest": "block", "reads": ["terraform_data.own "]}
    receipts.record(own, refreshed=False)
    assert receipts.counting() == {"block"}


@pytest.mark.variant
def test_a_receipt_with_drift_counts_only_for_plans_that_refresh(receipts):
    receipts.record(BLOCK | {"has_drift": True}, ROOT, refreshed=True)
    assert receipts.counting() == {"block", "root"}
    assert receipts.counting(refresh=False) == set()
    receipts.record(refreshed=False)
    assert receipts.counting(refresh=False) == {"block", "root"}
    assert receipts.counting() == {"block", "root"}


@pytest.mark.variant
def test_an_apply_that_never_saves_ends_the_readings_of_its_blocks(receipts):
    receipts.refresh()
    receipts.record(refreshed=True)
    run = {"lane": "full-trunk-fallback", "slice": "", "actor": "ann"}
    receipts.call("begin_scoped_apply", apply_id=str(uuid4()), blocks=["t.b"], **run)
    assert receipts.counting() == {"block"}
    receipts.call("begin_scoped_apply", apply_id=str(uuid4()), blocks=["t.a"], **run)
    assert receipts.counting() == set()


@pytest.mark.variant
def test_drift_ends_the_readings_of_a_block_with_other_inputs(receipts):
    receipts.record(refreshed=True)
    receipts.record(BLOCK | {"digest": "edited", "has_drift": True}, refreshed=True)
    assert receipts.counting() == set()
    assert receipts.call("unmatched_receipts", digests=["edited"], refresh=True) == []
