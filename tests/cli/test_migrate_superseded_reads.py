"""`-changed` stores no data sources, so a state keeps its old ones after a switch."""

from tests.support.states.documents import instance, resource, state


def with_readers(serial, key):
    values = instance({"backend": "s3", "config": {"value": {"bucket": "b", "key": key}}})
    return state(
        serial, *(resource(n, values, mode="data", type="terraform_remote_state") for n in "ab")
    )


def record(backend, names, **options):
    blocks = [f"data.terraform_remote_state.{name}" for name in names]
    reads = [{"block": b, "outputs": None, "instances": {b: "elsewhere"}} for b in blocks]
    backend.server.call(
        "record_state_reads", state=backend.name, reads=reads, complete=True, **options
    )


def external(backend):
    rows = backend.server.call("external_state_reads")
    return "".join(row["address"][-1] for row in rows if row["state"] == backend.name)


def test_a_recorded_read_supersedes_an_older_data_source(backend):
    backend.post(with_readers(1, "old")).raise_for_status()
    record(backend, "a")
    assert external(backend) == "b"
    record(backend, "")
    assert external(backend) == "ab"
    record(backend, "ab")
    assert external(backend) == ""
    backend.post(with_readers(2, "new")).raise_for_status()
    assert external(backend) == "ab"


def test_a_slice_supersedes_only_its_own_data_sources(backend):
    backend.post(with_readers(1, "old")).raise_for_status()
    writes = ["data.terraform_remote_state.a"]
    backend.server.call(
        "create_slice", state=backend.name, slice="s", writes=writes, permanent=True
    )
    record(backend, "ab", slice="rest")
    assert external(backend) == "a"
    record(backend, "", slice="rest")
    record(backend, "ab", slice="s")
    assert external(backend) == "b"
