"""A refresh outside the root module, or of one slice, draws no conclusion that it cannot prove."""

import msgpack
import pytest

from tests.support.clouds.refreshing import PROVIDER, Refreshing, changes, error, thing, widget
from tests.support.states.documents import instance

pytestmark = pytest.mark.slow

GONE = {"new_state_json": None}
ARN = "arn:aws:s3:::one"
REGION = {"block": {"attributes": [{"name": "region", "type": "string", "optional": True}]}}


def _schema(*names):
    attributes = [{"name": name, "type": "string", "optional": True} for name in ("id", *names)]
    return {"version": 0, "block": {"attributes": attributes, "block_types": []}}


def _kept(result):
    return {change.address: change.is_kept for change in result.changes}


def _unique(name, **more):
    return {"id": name, "uid": f"{name}-in-prod"} | more


@pytest.mark.variant
def test_an_empty_configuration_needs_evidence_of_the_place(at: Refreshing) -> None:
    changed = {"new_state_json": {"id": "a", "uid": "", "size": "2"}}
    at.provider(provider_schema=REGION, schema=_schema("uid", "size"), reads_by_id={"a": changed})
    plain = widget("a", instance({"id": "a", "uid": "", "size": "1"}))
    at.put(plain)
    [failure] = at.refresh(accept_deletions=True).failures
    assert failure.code == "provider_unconfigured"
    assert "kl provider configure -from ." in failure.message
    assert (at.last_run()["status"], len(at.versions()), at.drift()) == ("failed", 1, {})

    at.put(plain, widget("b", instance(_unique("b"))), serial=2)
    result = at.refresh()
    assert (changes(result), result.warnings) == ({"widget_thing.a": "changed"}, [])


def test_an_empty_configuration_confirms_no_deletion(at: Refreshing) -> None:
    at.provider(provider_schema=REGION, schema=_schema("uid"), reads_by_id={"b": GONE})
    at.put(*(widget(name, instance(_unique(name))) for name in "ab"))
    result = at.refresh()
    assert (_kept(result), at.instances().keys()) == ({"widget_thing.b": True}, {"a", "b"})
    [warning] = result.warnings
    assert (warning.provider, warning.code) == (PROVIDER, "provider_unconfigured")
    assert "in a root module whose backend is this state" in warning.message
    at.configure(PROVIDER, {})
    assert (at.refresh().warnings, at.instances().keys()) == ([], {"a"})


def test_an_empty_configuration_replaces_no_open_drift(at: Refreshing) -> None:
    changed, schema = {"new_state_json": _unique("a", size="2")}, _schema("uid", "size")
    at.provider(provider_schema=REGION, schema=schema, reads_by_id={"a": changed})
    at.put(*(widget(name, instance(_unique(name, size="1"))) for name in "abc"))
    at.refresh()
    at.provider(provider_schema=REGION, schema=schema, reads_by_id={"a": GONE, "b": GONE})
    at.refresh()
    assert at.drift() == {"widget_thing.a": ["size"], "widget_thing.b": "deleted"}
    at.configure(PROVIDER, {})
    at.refresh()
    assert at.drift() == {"widget_thing.a": "deleted", "widget_thing.b": "deleted"}


def test_an_empty_configuration_changes_no_identity(at: Refreshing) -> None:
    def answer(name, account="1", **changed):
        identity = msgpack.packb({"account": account}).hex()
        values = {"id": name, "arn": ARN} | changed
        return {"new_state_json": values, "identity_msgpack_hex": identity}

    def stored(name, account="1", arn=ARN):
        identity = {"identity": {"account": account}, "identity_schema_version": 0}
        return widget(name, instance({"id": name, "arn": arn}, **identity))

    fields = {"version": 0, "attributes": [{"name": "account", "type": "string"}]}
    at.provider(
        provider_schema=REGION,
        schema=_schema("arn"),
        identity_schemas={"widget_thing": fields},
        reads_by_id={
            "id": answer("id", id="other"),
            "arn": answer("arn", arn="arn:2"),
            "identity": answer("identity", account="2"),
            "filled": answer("filled"),
            "denied": error("access denied"),
        },
    )
    at.put(*map(stored, ("id", "arn", "identity", "denied", "same")), stored("filled", None, ""))
    failures = {each.address.partition(".")[2]: each.message for each in at.refresh().failures}
    assert failures.keys() == {"id", "arn", "identity", "denied"}
    for name, message in failures.items():
        assert f"another {name}," in message or name == "denied"
        assert "kl provider configure -from ." in message
    at.configure(PROVIDER, {})
    assert [failure.address for failure in at.refresh().failures] == ["widget_thing.denied"]


def test_relative_paths(at: Refreshing) -> None:
    paths = {"relative": "out/a.txt", "absolute": "/srv/b.txt", "found": "/srv/c.txt"}
    files = [widget(name, instance({"id": name, "filename": paths[name]})) for name in paths]
    at.provider(schema=_schema("filename"), reads_by_id={"relative": GONE, "absolute": GONE})
    at.put(*files[:2])
    result = at.refresh(skip_relative_paths=True)
    assert _kept(result) == {"widget_thing.absolute": True}  # a skipped file confirms nothing
    assert [(each.address, each.code) for each in result.warnings] == [
        ("widget_thing.relative", "relative_path")
    ]
    at.put(*files, serial=2)
    assert _kept(at.refresh()) == {"widget_thing.absolute": False, "widget_thing.relative": True}
    # What was listed is neither reported again nor taken as found.
    assert at.refresh(skip_relative_paths=True).changes == []
    assert at.drift()["widget_thing.relative"] == "deleted"


def test_a_cloud_object_with_a_relative_path_can_be_deleted(at: Refreshing) -> None:
    at.provider(provider_schema=REGION, schema=_schema("filename"), reads_by_id={"f": GONE})
    at.put(widget("f", instance({"id": "f", "filename": "function.zip"})))
    at.configure(PROVIDER, {})
    assert changes(at.refresh(skip_relative_paths=True)) == {"widget_thing.f": "deleted"}


def test_slices(at: Refreshing) -> None:
    """Slices have their own provider blocks, so one confirms no deletion in another."""
    at.provider(reads_by_id={"a": GONE, "c": {"new_state_json": thing("c", size=2)}})
    at.put(widget("a"), widget("b"), widget("c"))
    at.rows("select kl.create_slice(%(name)s, 'one', '{widget_thing.a}')")
    result = at.refresh(slice="one")
    assert (result.resources_checked, _kept(result)) == (1, {"widget_thing.a": True})
    assert changes(at.refresh(slice="rest")) == {"widget_thing.c": "changed"}
    assert at.drift() == {"widget_thing.a": "deleted", "widget_thing.c": ["size"]}
    assert at.last_run()["slice"] == "rest"
    is_due = "select from kl.stale_states('1h') as s where s.name = %(name)s"
    last = (
        "select kl.state_status(%(name)s) #>> '{last_refresh,to_version_no}' as status,"
        " f.last_refresh_version_no from kl.freshness as f where f.state_name = %(name)s"
    )
    assert not at.rows(is_due)
    assert at.rows(last) == [{"status": "2", "last_refresh_version_no": 2}]
    assert _kept(at.refresh()) == {"widget_thing.a": True}
    assert not at.rows(is_due)
    at.refresh(slice="one")
    assert at.rows(last) == [{"status": "4", "last_refresh_version_no": 4}]
