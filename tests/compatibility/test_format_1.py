"""What is special about the upgrade from format 1: drift, refusals, privileges and concurrency."""

import asyncio
import json

import pytest
from click.testing import CliRunner

from pyengine import db, install, statefile
from pyengine.embedded import embedded
from pyengine.errors import KilolockError
from server.commands import kld
from tests.support.project import releases
from tests.support.project.releases import FORMAT_1, FORMAT_2, record, rows
from tests.support.servers.clusters import short_folder
from tests.support.servers.service import running_server
from tests.support.states.documents import instance, resource, state

pytestmark = pytest.mark.slow

RESERVE = """
    select from kl.begin_apply_run('native', 'ann', null, '{}') as r,
        kl.acquire_reservations(
            'native', r.id, 'ann', '1 h', '[{"address_glob": "*", "mode": "write"}]', '{}'
        )
"""
# Today's drift under the column names that format 1 has recorded.
FINDINGS = """
    select
        drift.state_id, drift.state_name, drift.address, drift.deposed_key, drift.type,
        drift.drift_kind, drift.refresh_run_id, drift.previous_attributes, drift.settled_version_no,
        found.version_no as found_version_no, found.version_id as found_version_id,
        drift.detected_at_serial as found_serial, drift.detected_at as found_at,
        found.actor as found_by, drift.current_attributes as found_attributes,
        replace(drift.settled_by, 'accepted', 'acknowledgement') as cleared_by,
        drift.settled_at as cleared_at, drift.reason as acknowledged_reason,
        case drift.settled_by when 'accepted' then drift.settled_actor end as acknowledged_by,
        case drift.settled_by when 'accepted' then drift.settled_at end as acknowledged_at,
        settled.source as settled_by, settled.actor as settled_actor,
        settled.run_id as settled_run_id
    from kl.drift_history as drift
    join kl.state_versions as found on found.version_id = drift.detected_at_version_id
    left join kl.state_versions as settled
        on settled.state_id = drift.state_id and settled.version_no = drift.settled_version_no
"""


@pytest.fixture
def old(cluster, old_database):
    with cluster.clone(old_database(cluster, FORMAT_1)) as database:
        yield database


@pytest.fixture
def conn(old):
    with old.connect("postgres") as session:
        yield session


def migrate(database, user="postgres", **options):
    return asyncio.run(install.migrate(database.conninfo(user), **options))


def test_kld_serve_upgrades_without_a_superuser_and_keeps_drift(old, conn, capfd):
    conn.execute("create role upgrader login in role kl_owner, kl_server")
    conn.execute(f"grant create on database {old.name} to kl_owner")
    try:
        with running_server(old, KL_DATABASE_URL=old.conninfo("upgrader")) as server:
            listed = server.call("list_drift", state="prod")
    finally:
        conn.execute("drop role upgrader")
    total = len(record(FORMAT_1)["documents"]) + 1  # and the deleted state
    assert f"upgrading from format 1: {total} of {total} versions" in capfd.readouterr().err
    assert [row["address"][-1] for row in listed] == ["a", "c"]
    schemas = rows(conn, "select nspname from pg_namespace where nspname like 'kl%' order by 1")
    assert [row["nspname"] for row in schemas] == ["kl", "kl_internal"]

    found = {row["address"]: row for row in rows(conn, FINDINGS)}
    assert len(found) == len(record(FORMAT_1)["findings"]) == 7
    for before in record(FORMAT_1)["findings"]:
        expected = before | {"drift_kind": before["drift_kind"].replace("upgraded", "normalized")}
        for column in before.keys() - {"path", "changes"}:
            assert found[before["address"]][column] == expected[column], (before["address"], column)


@pytest.mark.parametrize(
    ("statement", "message"),
    [
        ("create view public.report as select serial from kl.states", "again: view public.report$"),
        ("create table public.copies (state kl.states)", "column state of table public.copies"),
        ("create table kl.notes (note text)", "table kl.notes"),
        (RESERVE, 'apply runs hold reservations.* on state "native"'),
        ("delete from kl_internal.opaque_chunks", 'state "encrypted", v2: '),
        ("delete from kl_internal.migrations where name > '0025'", "commit before 6c6b1b9"),
    ],
    ids=["view", "column", "table", "reservation", "unreadable", "earlier"],
)
def test_a_failure_says_why_and_changes_nothing(old, conn, statement, message):
    conn.execute(statement)
    queries = ("table kl.installation", "table kl.state_versions", "select kl.read_state('prod')")
    before = [rows(conn, query) for query in queries]
    with pytest.raises(KilolockError, match=message):
        migrate(old)
    assert [rows(conn, query) for query in queries] == before


@pytest.mark.parametrize("has_release", [True, False])
def test_a_commit_between_the_formats_is_named(cluster, old_database, has_release):
    with cluster.clone(old_database(cluster, FORMAT_2)) as database:
        with database.connect("postgres") as conn:
            conn.execute("update kl_internal.migrations set checksum = 'edited since'")
            if not has_release:
                conn.execute("alter table kl_internal.deployed_functions drop release cascade")
        with pytest.raises(KilolockError, match=r"between 6c6b1b9 and 1be1d32.*kl state push"):
            migrate(database)


def test_what_cannot_be_kept_as_it_is_gets_reported(old, conn, capsys):
    conn.execute(RESERVE)
    conn.execute("""
        update kl_internal.resource_reservations set expires_at = now();
        select kl.begin_refresh('widgets');
        update kl_internal.states set name = 'app/lock' where name = 'case-01';
        update kl_internal.resources set attributes = '{}' where state_id = kl.state_id('widgets');
    """)
    migrate(old)
    printed = capsys.readouterr().err
    assert 'warning: state "widgets" was corrupt before the upgrade' in printed
    assert 'the state is now "app/lock-' in printed
    warned = rows(conn, "select distinct state_name from kl.events where kind = 'upgrade_warning'")
    assert len(warned) == 2
    runs = rows(conn, "select status from kl.apply_runs union select status from kl.refresh_runs")
    assert {run["status"] for run in runs} == {"committed", "expired", "succeeded", "failed"}


def test_moved_objects_of_terraform_before_1_8_stay_untrusted(old, conn):
    conn.execute(
        "update kl_internal.state_versions set terraform_version = '1.5.7' where version_no = 1"
    )
    migrate(old)
    # No view shows the flag here, because the catalog knows every attribute of this object.
    query = (
        "select address, unmarked from kl_internal.objects"
        " where state_id = kl.state_id('native') and closed_no is null"
    )
    assert rows(conn, query) == [{"address": "terraform_data.c", "unmarked": True}]


def test_installers_wait_for_an_old_writer_and_for_each_other(old, conn):
    with conn.transaction():
        conn.execute("select kl.set_tag('prod', 'late', 'v1')")
        with pytest.raises(KilolockError, match="other sessions"):
            migrate(old, wait_seconds=0, lock_timeout_ms=10)

    async def twice():
        return await asyncio.gather(*(install.migrate(old.conninfo("postgres")) for _ in range(2)))

    assert sorted(bool(outcome.applied) for outcome in asyncio.run(twice())) == [False, True]
    assert rows(conn, "select kl.version_no('prod', 'late')") == [{"version_no": 1}]


def test_kld_backup_writes_no_file_that_would_not_restore(old, tmp_path):
    words = ["backup", "--database-url", old.conninfo("postgres"), str(tmp_path / "file")]
    with pytest.raises(KilolockError, match="format 1; use pg_dump"):
        CliRunner().invoke(kld, words, catch_exceptions=False)
    assert not list(tmp_path.iterdir())


def test_an_embedded_database_upgrades_when_it_is_opened(kl):
    async def fill(directory):
        async with embedded(directory) as server:
            async with await db.connect(server.conninfo("postgres")) as conn:
                await install.prepare(conn)
            releases.load(FORMAT_1, server.conninfo("postgres"))

    with short_folder() as directory:
        asyncio.run(fill(directory))
        done = kl("tag", "list", "prod", f"-data-dir={directory}")
    assert "upgrading from format 1" in done.err
    assert done.lines[-1].split()[:2] == ["good", "v3"]


def test_versions_of_any_date_style_are_not_corrupt(old, conn, capsys):
    for number, style in enumerate(("German", "SQL, DMY", "Postgres, MDY"), 1):
        conn.execute("select set_config('datestyle', %s, false)", [style])
        conn.execute(
            "update kl_internal.state_versions as v set row_hash = kl_internal.version_hash(v)"
            " where version_no = %s",
            [number],
        )
    conn.execute(
        "update kl_internal.state_versions set actor = 'x' where state_id = kl.state_id('widgets')"
    )
    migrate(old)
    warnings = [line for line in capsys.readouterr().err.splitlines() if "corrupt" in line]
    assert {line.split('"')[1] for line in warnings} == {"widgets"}


def test_outputs_and_sensitive_paths_are_spelled_as_terraform_does(old, conn):
    steps = ({"value": 'a&"}', "type": "string"}, {"value": 0, "type": "number"})
    marks = [[{"type": "get_attr", "value": "<"}, *({"type": "index", "value": s} for s in steps)]]
    output = {
        "value": {"Zz": ["<&>\u2028é", 1.5, {}, [], None], "aa": "\\", "b": True},
        "type": ["object", {"Zz": "dynamic", "aa": "string", "b": "bool"}],
    }
    conn.execute("update kl_internal.resources set sensitive_attributes = %s", [json.dumps(marks)])
    conn.execute(
        "update kl_internal.outputs set value = %s, type = %s, sensitive = null, extra = null",
        [json.dumps(each) for each in output.values()],
    )
    migrate(old)

    document = state(1, resource("a", instance(sensitive_attributes=marks)), outputs={"o": output})
    escapes = {ord(each): f"\\u{ord(each):04x}" for each in "<&>\u2028"}
    written = json.dumps(document, ensure_ascii=False).translate(escapes).encode()
    marked, expected = (row.body.decode() for row in statefile.split(written).objects.rows)
    query = "select distinct body::text from kl_internal.objects where address like 'output.%'"
    assert conn.execute(query).fetchall() == [(expected,)]
    ((stored,),) = conn.execute(
        "select distinct body ->> 'sensitive_attributes' from kl_internal.objects"
        " where state_id = kl.state_id('native') and address not like 'output.%'"
    )
    assert stored in marked


def test_commands_name_the_old_format(old, kl, monkeypatch):
    monkeypatch.setenv("KL_DATABASE_URL", old.conninfo("postgres"))
    errors = [kl("list").err, kl("state", "pull", "prod").err]
    for error in (*errors, str(CliRunner().invoke(kld, ["token", "list"]).exception)):
        assert "format 1" in error
        assert "docs/operate/upgrade-format-1.md" in error
