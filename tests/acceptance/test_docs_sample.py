"""The sample company of `make serve`: what it shows, what it leaves alone, and its removal."""

import html
import re

import msgspec
import pglast
import pytest
from psycopg import sql

from examples.sample.recording import FILE, replay
from pyengine.queries.user_sql.flattening import flatten
from pyengine.queries.user_sql.reads import find_reads
from tests.support.estates.questions import QUESTIONS
from tests.support.project.pages import ROOT
from tests.support.project.reader import reading
from tests.support.servers.service import running_server
from tests.support.servers.typed_views import compare_with_documents, renew
from tests.support.states.documents import encoded, resource, state

pytestmark = pytest.mark.slow

SHOP = "sample/shop"
# Each page of the web UI, with a text that only the sample's content puts there.
PAGES = {
    "/ui": "analytics",
    "/ui/inventory": "444455556666",
    f"/ui/state?name={SHOP}": "checkout",
    f"/ui/history?name={SHOP}": "ci@sample",
    "/ui/changes?name=sample/database&to=v3": "db.m7g.large",
    "/ui/resource?state=sample/database&address=aws_db_instance.orders": 'class="mask"',
    "/ui/find?q=aws_vpc": "network",
    "/ui/impact?state=sample/network&address=aws_vpc.main": "6 subnets",
    "/ui/downstream?state=sample/network&address=aws_vpc.main": "database",
    "/ui/runs?only=apply": "5 root modules",
    "/ui/runs?only=refresh": "security",
    "/ui/drift": "0.0.0.0/0",
    "/ui/outputs": "analytics",
    "/ui/versions": "hashicorp/aws",
}


@pytest.fixture(scope="module")
def loaded(newest_cluster):
    with newest_cluster.clone() as database:
        with running_server(database) as server:
            replay(server.url)
        assert "Warning" not in renew(database)
        yield database


@pytest.fixture
def server(newest_cluster, loaded):
    with newest_cluster.clone(loaded) as database, running_server(database) as running:
        yield running


@pytest.fixture
def reader(tmp_path, server):
    with reading(tmp_path, server.database, KL_STATE_URL=server.url) as started:
        yield started


def remove_sample(reader):
    reader.administrate()
    reader.run(f"export KL_QUERY_URL='{reader.database.conninfo('kl_query')}'")
    return reader.run(f"{ROOT}/examples/sample/remove.sh", must_succeed=True)


def views_that_name_the_sample(server):
    views = server.rows("select viewname from pg_views where schemaname = 'kl' order by 1")
    search = sql.SQL("select exists (select from kl.{} as found where found::text ~ 'sample/')")
    return [
        view
        for (view,) in views
        if server.superuser.execute(search.format(sql.Identifier(view))).fetchone()[0]
    ]


def test_the_recording_is_small():
    assert sum(path.stat().st_size for path in FILE.parent.rglob("*.*")) < 500_000


def test_its_page(reader):
    reader.read("docs/start/sample.md")


def test_the_page_on_typed_views(reader):
    reader.administrate()
    reader.run(f"export KL_QUERY_URL='{reader.database.conninfo('kl_query')}'")
    reader.read("docs/query/typed-views.md")


def test_every_column_of_its_typed_views(server):
    assert compare_with_documents(server) > 800


def test_each_page_of_the_web_ui_has_content_and_no_warning(server):
    for path, content in PAGES.items():
        page = html.unescape(server.client.get(path).raise_for_status().text)
        assert content in page, path
        assert not re.findall(r'(?i)<p class="note.*|drift is unknown|no schema', page), path


def test_its_history_ends_today_and_has_no_gap(server):
    ages = "select now() - min(created_at), now() - max(created_at) from kl.state_versions"
    assert [age.days for age in server.rows(ages)[0]] == [330, 0]
    assert server.rows("select state_name, cause from kl.incomplete_states") == []


def test_no_query_or_policy_of_the_project_gets_a_warning_about_names(server):
    files = [*(ROOT / "sql/queries").glob("*.sql"), *(ROOT / "sql/policies").glob("*.sql")]
    statements = [file.read_text() for file in files] + list(QUESTIONS.values())
    for page in (ROOT / "README.md", *(ROOT / "docs").rglob("*.md")):
        blocks = re.findall(r"(?ms)^```sql[^\n]*\n(.*?)^```", page.read_text())
        statements += [block for block in blocks if re.match(r"(--.*\n)*(select|with)\b", block)]
    paths = 0
    for statement in statements:
        tree = pglast.parse_sql(statement)[0].stmt
        flatten(tree, {})
        reads = find_reads(tree)
        paths += len(reads.paths)
        encoded_reads = msgspec.json.encode(reads).decode()
        assert server.rows("select kl.name_notices(%(reads)s)", reads=encoded_reads) == [], (
            statement
        )
    assert paths > 40


def test_no_shipped_query_fails(server):
    for file in (ROOT / "sql/queries").glob("*.sql"):
        response = server.client.post("/v1/query", json={"sql": file.read_text()})
        assert "incomplete" not in response.raise_for_status().json(), file.name


def test_a_mirror_does_not_mention_it(reader):
    (reader.home / "states").mkdir()
    (reader.home / "states/own.tfstate").write_bytes(encoded(state(1, resource("a"))))
    printed = reader.run("kl mirror ~/states -delete-missing", must_succeed=True)
    assert "1 imported" in printed
    assert "sample/" not in printed
    assert "warning" not in printed


def test_a_refresh_of_all_states_says_how_to_remove_it(reader):
    assert "remove it with: kl delete STATE" in reader.run("cd; kl refresh -all")


def test_a_refresh_has_no_account_and_no_bucket_to_contact(server):
    configured = "select state_name from kl.provider_configs where config::text ~ 'NO_AWS_ACCOUNT'"
    assert len(server.rows(configured)) == 5
    assert server.rows("select state_name from kl.state_sources where is_mirrored") == []


@pytest.mark.costly
def test_after_its_removal_only_the_audit_trail_names_it(reader, server):
    assert remove_sample(reader) == "The database has no sample now.\n"

    assert views_that_name_the_sample(server) == ["events", "state_versions"]
    assert server.rows("select source from kl.provider_schemas") == []
    for command in (
        "kl drift -detailed-exitcode",
        "kl refresh -all",
        "kl query 'select * from resource_changes'",
        "kl query \"select * from inventory_at(now() - interval '100 days')\"",
    ):
        assert "sample" not in reader.run(command, must_succeed=True), command
    for path in ("/ui", "/ui/inventory", "/ui/runs", "/ui/drift", "/ui/outputs", "/ui/versions"):
        assert "sample" not in server.client.get(path).raise_for_status().text, path


def test_its_removal_covers_a_deleted_state_and_keeps_those_of_the_user(reader, server):
    for name in ("sample/analytics", SHOP):
        server.call("delete_state", state=name)
    for name in ("sample/own", SHOP):
        for serial in (1, 2):
            server.backend(name).post(state(serial, resource(f"r{serial}"))).raise_for_status()

    remove_sample(reader)

    assert server.rows("select state_name from kl.states order by 1") == [("sample/own",), (SHOP,)]
    assert server.backend(SHOP).get("v1").status_code == 200
    past = "select from kl.inventory_history where state_name = 'sample/analytics'"
    assert server.rows(past) == []
