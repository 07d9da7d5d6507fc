"""What a query says about states whose source is elsewhere."""

from uuid import uuid4

import pytest

from tests.support.clouds.buckets import Bucket, use_cloud
from tests.support.states.documents import resource, state
from tests.support.states.mirroring import Mirror

pytestmark = pytest.mark.variant


@pytest.fixture
def mirror(kl, service):
    return Mirror(kl, service, uuid4().hex)


@pytest.fixture
def bucket(cloud, monkeypatch):
    use_cloud(monkeypatch, cloud)
    return Bucket(cloud)


def warnings_of(mirror, name, sql):
    """Run a query that is limited to one state of the mirror."""
    sql += f" state_name = '{mirror.prefix}/{name}'"
    response = mirror.server.client.post("/v1/query", json={"sql": sql}).raise_for_status()
    return " ".join(response.json().get("warnings", []))


def test_the_runs_of_a_mirrored_state_are_unknown(mirror):
    mirror.save("app.tfstate", state(1, resource("a")))
    mirror.run("source")
    unknown = f"the runs of {mirror.prefix}/app are unknown"
    assert unknown in warnings_of(mirror, "app", "select from failed_applies where")
    assert unknown in warnings_of(mirror, "app", "select run_id from state_versions where")
    assert warnings_of(mirror, "app", "select created_at from state_versions where") == ""
    assert warnings_of(mirror, "other", "select from apply_runs where") == ""


def test_current_objects_name_a_state_that_has_left_or_stopped(mirror):
    objects = "select count(*) from inventory where"
    mirror.save("kept.tfstate", state(1, resource("a")))
    gone = mirror.save("gone.tfstate", state(1, resource("b")))
    mirror.run("source")
    gone.unlink()
    mirror.run("source")
    assert "/gone, which left the source" in warnings_of(mirror, "gone", objects)
    assert warnings_of(mirror, "gone", f"{objects} type = 'aws_vpc' and") == ""
    assert warnings_of(mirror, "kept", objects) == ""

    mirror.as_owner(
        "kept",
        "update kl_internal.source_comparisons set compared_at = now() - interval '2 days'"
        " where state_id = kl.state_id(%(name)s) returning 1",
    )
    assert "/kept has stopped" in warnings_of(mirror, "kept", objects)
    mirror.run("source", "-delete-missing")
    assert warnings_of(mirror, "kept", objects) == ""


@pytest.mark.costly
def test_a_state_that_was_deleted_before_the_first_mirror_is_missing_history(mirror, bucket):
    for key in ("app.tfstate", "retired.tfstate", "app.tfstate.tflock"):
        bucket.put(key, state(1))
    bucket.delete("retired.tfstate")
    bucket.delete("app.tfstate.tflock")
    for _ in range(2):
        mirror.run(bucket.url)
        assert mirror.findings() == {"retired": "missing history"}
    assert mirror.names() == ["app"]
    assert "missing history" in warnings_of(mirror, "retired", "select from resource_changes where")
    assert "missing history" not in warnings_of(mirror, "retired", "select from inventory where")

    mirror.run(bucket.url, "-exclude=retired.tfstate")
    assert mirror.findings() == {}
