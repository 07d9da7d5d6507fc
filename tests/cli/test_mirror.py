"""A repeated import: states that leave the source, comparisons, dry runs and copies."""

import shutil
from pathlib import Path
from uuid import uuid4

import pytest

from tests.support.servers.service import running_server
from tests.support.states.documents import instance, lock_info, remote_state, resource, state
from tests.support.states.mirroring import Mirror

pytestmark = pytest.mark.slow


@pytest.fixture
def mirror(kl, service):
    return Mirror(kl, service, uuid4().hex)


@pytest.fixture
def gone(mirror):
    """A state that has left the source, beside one that is still there."""
    mirror.save("kept.tfstate", state())
    path = mirror.save("gone.tfstate", state(1, resource("a")))
    mirror.update()
    path.unlink()
    return mirror.backend("gone")


@pytest.mark.variant
def test_a_missing_state_is_named_and_deleted_on_request(mirror, gone):
    assert f"{gone.name} has left the source" in mirror.update().err
    assert "would be deleted" in mirror.update("-delete-missing", "-dry-run").err
    assert mirror.names() == ["gone", "kept"]
    assert mirror.update("-delete-missing").lines[0] == "2 states: 1 removed, 1 unchanged"
    assert mirror.names() == ["kept"]
    mirror.command("undelete", gone.name)
    assert gone.get().json() == state(1, resource("a"))


@pytest.mark.parametrize("use", ["write", "plan", "slice", "reader"])
def test_a_state_in_use_is_never_deleted(mirror, gone, use):
    if use == "write":
        gone.post(state(2)).raise_for_status()
    elif use == "plan":
        gone.lock(lock_info("1")).raise_for_status()
        gone.unlock(lock_info("1"))
    elif use == "slice":
        gone.slice("part", "terraform_data.a")
    else:
        mirror.backend("reader").post(state(1, remote_state(gone.name))).raise_for_status()
    assert "it stays, because" in mirror.update("-delete-missing").err
    assert "gone" in mirror.names()


@pytest.mark.usefixtures("gone")
def test_a_listing_without_states_deletes_nothing(mirror):
    shutil.rmtree("source")
    assert "The earlier imports stay" in mirror.update("-delete-missing", exit_code=1).err
    mirror.save("notes.json", {})
    mirror.update("-delete-missing", exit_code=1)
    assert mirror.names() == ["gone", "kept"]


@pytest.mark.usefixtures("gone")
def test_only_selected_states_of_this_source_are_deleted(mirror):
    mirror.save("../source2/other.tfstate", state())
    mirror.command("migrate", "from", "source2", f"-prefix={mirror.prefix}", "-delete-missing")
    mirror.update("-delete-missing", "-exclude=gone.tfstate")
    assert mirror.names() == ["gone", "kept", "other"]
    mirror.update("-delete-missing", "-only=*/gone")
    assert mirror.names() == ["kept", "other"]


def test_a_renamed_file_takes_over_the_name(mirror, gone):
    mirror.save("gone/terraform.tfstate", state(2))
    mirror.update("-delete-missing", "-dry-run")
    mirror.update("-delete-missing")
    assert gone.get().json() == state(2)
    assert "left the source" not in mirror.command("status", gone.name).out.decode()


def test_a_file_with_a_control_character_is_not_missing(mirror):
    mirror.save("a\tb.tfstate", state())
    mirror.update()
    assert mirror.update("-delete-missing").lines[0] == "1 state: 1 unchanged"


def test_status_and_web_ui_show_the_source(mirror, gone):
    mirror.update()
    for text in (
        mirror.command("status", gone.name).out.decode(),
        mirror.page("state", name=gone.name),
    ):
        assert str(Path("source/gone.tfstate").resolve()) in text
        assert "compared" in text
        assert "has left the source" in text


def test_only_a_real_comparison_is_recorded(mirror):
    def compared_at():
        query = "select compared_at from kl.state_sources where state_name = %(name)s"
        return mirror.backend("app").rows(query)

    mirror.save("app.tfstate", state())
    mirror.update()
    first = compared_at()
    mirror.update("-dry-run")
    lock = mirror.save(".app.tfstate.lock.info", lock_info("1"))
    mirror.update(exit_code=1)
    assert compared_at() == first
    lock.unlink()
    mirror.update()
    assert compared_at() > first


def test_a_dry_run_refuses_what_the_import_does(kl, newest_cluster, monkeypatch):
    settings = {"KL_AUTH": "database", "KL_MAX_BODY": "1M"}
    with newest_cluster.clone() as database, running_server(database, **settings) as server:
        mirror = Mirror(kl, server, "m")
        mirror.save("fine.tfstate", state())
        mirror.save("locked.tfstate", state())
        mirror.save("large.tfstate", state(1, resource("a", instance({"id": "x" * 2**20}))))
        server.rows("""select kl.lock_state('m/locked', '{"ID": "1", "Who": "bob"}')""")
        refusals = {
            "{state:read}": {"fine": "state:write"},
            "{state:read,state:write}": {"large": "KL_MAX_BODY", "locked": "by bob"},
        }
        for permissions, reasons in refusals.items():
            ((token,),) = server.rows(
                "select token from kl.create_token('t', %(p)s)", p=permissions
            )
            monkeypatch.setenv("KL_TOKEN", token)
            for name, reason in reasons.items():
                assert reason in mirror.update(f"-only=m/{name}", "-dry-run", exit_code=1).err
                assert reason in mirror.update(f"-only=m/{name}", exit_code=1).err


def with_ids(*ids):
    """Return a state with a lineage of its own."""
    blocks = [resource(f"r{n}", instance({"id": str(each)})) for n, each in enumerate(ids)]
    return state(1, *blocks, lineage=str(uuid4()))


def test_the_older_of_two_equal_states_is_named_as_a_copy(mirror):
    shared = uuid4()
    mirror.save("old.tfstate", with_ids(shared), written_at=1e9)
    mirror.save("new.tfstate", with_ids(shared))
    report = mirror.update().err
    assert f"kl delete {mirror.prefix}/old" in report
    assert f"kl delete {mirror.prefix}/new" not in report


def test_a_copy_is_found_after_most_objects_were_replaced(mirror):
    ids = uuid4(), uuid4(), uuid4()
    mirror.save("old.tfstate", with_ids(*ids), written_at=1e9)
    mirror.save("new.tfstate", with_ids(*ids))
    mirror.update()
    mirror.save("new.tfstate", with_ids(ids[0], uuid4(), uuid4()))
    assert f"kl delete {mirror.prefix}/old" in mirror.update().err


def test_equal_names_or_one_shared_object_make_no_copy(mirror):
    shared = uuid4()
    for environment in ("dev", "prod"):
        mirror.save(f"roles-{environment}.tfstate", with_ids("deployer"))
        mirror.save(f"app-{environment}.tfstate", with_ids(shared, uuid4()))
    assert "copy of" not in mirror.update().err


def test_constant_ids_make_no_copy(mirror):
    shared = resource("shared", instance({"id": str(uuid4())}))
    passwords = [resource(name, instance({"id": "none"}), type="random_password") for name in "ab"]
    for environment in ("dev", "prod"):
        own = resource("own", instance({"id": str(uuid4())}))
        mirror.save(f"{environment}.tfstate", state(1, shared, own, *passwords))
    assert "copy of" not in mirror.update().err


def test_an_export_keeps_the_names_of_gcs_and_azurerm(mirror):
    keys = {
        "default.tfstate",
        "gcs/app/default.tfstate",
        "gcs/app/prod.tfstate",
        "gcs/lock/default.tfstate",
        "az/net.tfstate",
        "az/net.tfstateenv:prod",
        "az/db/terraform.tfstateenv:prod",
        "az/plain",
        "az/plainenv:prod",
    }
    for key in keys:
        mirror.save(key, state())
    mirror.update()
    mirror.backend("az/net@new").post(state()).raise_for_status()
    for _ in range(2):
        mirror.command("migrate", "to", "out", f"-prefix={mirror.prefix}")
        files = {str(path.relative_to("out")) for path in Path("out").rglob("*") if path.is_file()}
        assert files == keys | {"az/net.tfstateenv:new"}
