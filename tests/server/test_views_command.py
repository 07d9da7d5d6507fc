"""kld views: where columns come from, and what the views survive."""

import asyncio
import json

import psycopg
import pytest

from pyengine import install
from pyengine.install import tree
from pyengine.install.generate_catalog import RELEASES
from server.commands import main
from tests.support.project.pages import PAGES
from tests.support.servers.clusters import running_cluster
from tests.support.servers.placing import move_environment, run_kld
from tests.support.servers.replicas import following
from tests.support.servers.service import running_server
from tests.support.servers.typed_views import ACME, attributes, columns_of, import_schemas, renew
from tests.support.servers.writing import put
from tests.support.states.documents import state
from tests.support.states.masked_readers import rows
from tests.support.states.old_states import block

pytestmark = pytest.mark.slow

BOX = state(1, block("acme_box", {"size": 7, "private_key_name": "x"}, source=ACME))
SIZES = "select size from types.acme_box"
RULE_VERSION = "select xmin::text from pg_rewrite where ev_class = 'types.acme_box'::regclass"


@pytest.fixture
def database(newest_cluster):
    with newest_cluster.clone() as database:
        put(database, "s", BOX)
        yield database


@pytest.fixture
def viewed(database):
    release(database, size="number")
    assert "1 created" in renew(database)
    return database


def release(database, **types):
    import_schemas(database, {"acme_box": attributes(**types)})


def administrate(database, statements):
    with database.connect("postgres") as conn:
        conn.execute(statements)


def exit_status(database, user="postgres"):
    with pytest.raises(SystemExit) as stopped:
        main(["views", "--database-url", database.conninfo(user)])
    return stopped.value.code


def cache_schema(database, schema, state_name=None):
    query = "select kl.cache_provider_schema(%s, 'h1:x', '{}', %s, null, %s)"
    rows(database, query, ACME, json.dumps({"acme_box": {"block": schema}}), state_name)


@pytest.mark.variant
def test_columns_are_only_added_and_keep_their_types(viewed):
    administrate(viewed, f"create view public.own as {SIZES}")
    release(viewed, size="string", age="number", colour="string")
    release(viewed, age="string")

    assert "disagree on the type of size. The column stays numeric" in renew(viewed)
    columns = list(columns_of(viewed, "acme_box").items())
    assert columns == [("size", "numeric"), ("age", "jsonb"), ("colour", "text")]
    assert rows(viewed, "table public.own", role="postgres") == [(7,)]


def test_one_condition_finds_the_objects_of_releases_that_disagree(database):
    values = {"old": False, "new": "false", "safe": "true", "other": "007"}
    clusters = [block("aws_redshift_cluster", {"encrypted": values[name]}, name) for name in values]
    put(database, "data", state(1, *clusters))
    assert "disagree on the type of encrypted, so the column is jsonb" in renew(database)
    query = "select count(*) from types.aws_redshift_cluster where encrypted = 'false'"
    assert rows(database, query, role="kl_query") == [(2,)]


def test_an_unchanged_view_is_not_replaced(viewed):
    before = rows(viewed, RULE_VERSION)
    assert "1 unchanged" in renew(viewed)
    assert rows(viewed, RULE_VERSION) == before


def test_a_busy_view_is_skipped_and_the_others_go_on(viewed, capsys):
    release(viewed, age="number")
    put(viewed, "network", state(1, block("aws_vpc", {"id": "v"})))
    with viewed.connect("kl_query", autocommit=False) as analyst:
        analyst.execute(SIZES)
        assert exit_status(viewed) == 1
    assert "acme_box: the view is busy" in capsys.readouterr().out
    assert "1 extended, 1 unchanged" in renew(viewed)


def test_only_the_schemas_of_the_whole_installation_count(database):
    fields = {"attributes": [{"name": "port", "type": "number"}]}
    schema = {
        "attributes": [
            {"name": "zones", "type": ["set", "string"]},
            {"name": "owner", "type": ["object", {"active": "bool"}]},
            {"name": "spec", "nested_type": {"nesting": "SINGLE"} | fields},
        ],
        "block_types": [
            {"type_name": "lid", "nesting": "LIST", "max_items": 1, "block": fields},
            {"type_name": "rule", "nesting": "LIST", "block": fields},
        ],
    }
    cache_schema(database, {"attributes": [{"name": "planted", "type": "string"}]}, "s")
    assert "no view for acme_box" in renew(database)
    assert rows(database, "select to_regnamespace('types')") == [(None,)]

    cache_schema(database, schema)
    renew(database)
    assert columns_of(database, "acme_box") == {
        **dict.fromkeys(("lid", "owner", "rule", "spec"), "jsonb"),
        "zones": "text[]",
        "lid__port": "numeric",
        "owner__active": "boolean",
        "spec__port": "numeric",
    }


def test_an_import_without_types_must_be_repeated(database):
    blocks = {"acme_box": attributes(size="number"), "aws_vpc": attributes(novel="bool")}
    import_schemas(database, blocks, with_types=False)
    assert "kl provider import -" in renew(database)
    assert "no column for novel, because the stored schema has no types" in renew(
        database, "aws_vpc"
    )
    import_schemas(database, blocks)
    assert renew(database).startswith("Views in schema types: 1 created, 1 extended")


def test_a_pattern_covers_unused_types(database):
    assert "4 created" in renew(database, "aws_sqs_queue*")
    assert rows(database, "select from types.aws_sqs_queue_policy", role="kl_query") == []
    assert "no state and no known schema" in renew(database, "aws_vp_")


def test_hostile_and_long_names(database):
    hostile = ['a"; drop table x; --', "it's", "%I", "", "é" * 40, "_type", "x\x1b[2J"]
    long = ["head_" * 8 + middle + "_tail" * 8 for middle in "12"]
    usable = ["select", "Upper-case", "xmin", "tags", "tags_", "null", *long]
    types = dict.fromkeys(hostile + usable, "string")
    odd = attributes(**types, a__b="bool", a=["object", {"b": "number"}])
    wide = attributes(**{f"c{number}": "bool" for number in range(1700)})
    long_type = "acme_" + "y" * 100
    import_schemas(database, {long_type: odd, "acme_wide": wide, 'acme_"; --': odd})
    put(database, "odd", state(1, block(long_type, {name: name for name in types}, source=ACME)))

    output = renew(database, "acme_*")

    assert "2 created, 0 extended, 0 unchanged, 1 skipped" in output
    assert output.count("no column for") == 2
    assert len(columns_of(database, "acme_wide")) == 1500
    [(view,)] = rows(database, "select kl.typed_view(%s)", long_type)
    [row] = rows(database, f"table {view}", role="kl_query")
    assert {name for name in types if name in row} == set(usable) - {"tags_"}
    assert "2 unchanged" in renew(database, "acme_*")


def test_the_schema_of_another_owner_is_refused(database):
    administrate(database, "create schema types")
    assert "belongs to the role postgres" in renew(database, "aws_vpc")


def test_a_missing_privilege_is_named(database):
    assert "grant create on database" in run_kld(database, "views", "aws_vpc")


def test_the_view_of_another_owner_stays(viewed):
    administrate(viewed, "create view types.aws_vpc as select 1")
    assert "kld views did not create it" in renew(viewed, "aws_vpc")


def test_views_survive_a_release_that_reorders_inventory(viewed):
    administrate(viewed, f"create view public.own as {SIZES}")
    before = rows(viewed, RULE_VERSION)
    later, file = tree.load(), "functions/inventory/inventory.sql"
    later.functions[file] = later.functions[file].replace("select\n", "select 1 as first,\n", 2)

    asyncio.run(install.migrate(viewed.conninfo("postgres"), sql=later))

    assert rows(viewed, "select first from kl.inventory") == [(1,)]
    assert rows(viewed, SIZES, role="kl_query") == [(7,)]
    assert rows(viewed, RULE_VERSION) == before


@pytest.mark.costly
def test_a_restore_has_the_same_columns(viewed, newest_cluster, tmp_path):
    release(viewed, size="string", age="number")
    renew(viewed)
    run_kld(viewed, "backup", str(tmp_path / "dump"))
    with newest_cluster.empty_database() as restored:
        assert "warning" not in run_kld(restored, "restore", str(tmp_path / "dump"))
        assert list(columns_of(restored, "acme_box")) == ["size", "age"]
        assert rows(restored, SIZES, role="kl_query") == [(7,)]


@pytest.mark.costly
def test_another_database_and_a_limited_analyst(viewed, newest_cluster):
    rows(viewed, "select kl.create_workspace('acme'), kl.create_environment('acme', 'far')")
    query = "select state_prefix from kl_internal.named_environments where name = 'acme/far'"
    [(prefix,)] = rows(viewed, query, role="postgres")
    far = (block("acme_box", {"size": 9}, source=ACME), block("aws_vpc", {"id": "v"}))
    put(viewed, f"{prefix}s", state(1, *far))
    with newest_cluster.clone() as other:
        move_environment(viewed, "acme/far", other)
        assert rows(other, "select count(*) from kl.inventory", role="postgres") == [(2,)]
        assert "1 created, 0 extended, 1 unchanged" in renew(viewed)
        assert sorted(rows(viewed, SIZES, role="kl_query")) == [(7,), (9,)]
        administrate(viewed, "select kl.limit_analyst('kl_query', '{acme/far}')")
        assert rows(viewed, SIZES, role="kl_query") == [(9,)]


@pytest.mark.costly
def test_without_a_superuser_and_on_a_replica(capsys):
    with running_cluster(durable=True) as cluster:
        cluster.execute("create role deployer login createrole")
        with cluster.empty_database(owner="deployer") as database:
            assert exit_status(database, "deployer") != 0
            assert "kld migrate" in capsys.readouterr().err
            asyncio.run(install.migrate(database.conninfo("deployer")))
            put(database, "s", state(1, block("aws_vpc", {"id": "v"})), login="postgres")
            assert exit_status(database, "kl_query") == 1
            assert exit_status(database, "deployer") == 0
            with (
                following(database) as replica,
                psycopg.connect(replica.conninfo("kl_query"), dbname=database.name) as analyst,
            ):
                found = analyst.execute("select id, _unreadable from types.aws_vpc").fetchall()
    assert found == [("v", [])]


def test_an_existing_view_is_described_and_keeps_the_comments_of_users(viewed):
    strings = ["list", "string"]
    release(viewed, ports=strings, tags=strings, zones=strings)
    renew(viewed)
    administrate(
        viewed,
        """
        comment on column types.acme_box.ports is null;
        comment on column types.acme_box.tags_ is 'The attribute tags.';
        comment on column types.acme_box.zones is 'Ours.';
        comment on view types.acme_box is 'Our boxes.';
        """,
    )
    query = """
        select coalesce(attname, 'view'), description
        from pg_description left join pg_attribute on (objoid, objsubid) = (attrelid, attnum)
        where objoid = 'types.acme_box'::regclass
    """
    with viewed.connect("kl_query") as analyst, analyst.transaction():
        analyst.execute(SIZES)
        assert "1 unchanged" in renew(viewed)
    comments = dict(rows(viewed, query))
    assert comments["ports"].startswith("An empty list is null")
    assert comments["tags_"].startswith("The attribute tags. An empty list is null")

    release(viewed, age="number")
    assert "1 extended" in renew(viewed)
    comments = dict(rows(viewed, query))
    assert (comments["zones"], comments["view"]) == ("Ours.", "Our boxes.")


def test_attributes_without_a_column_are_named_until_their_schema_is_imported(viewed):
    cluster = {"tags": {"team": "a"}, "vpc_config": [{"vpc_id": "v", "later": True}]}
    lookup = block("aws_eks_cluster", {"only_in_data": 1}, mode="data")
    put(viewed, "k8s", state(1, block("aws_eks_cluster", cluster), lookup))
    said = renew(viewed)
    assert "acme_box: its objects have attributes without a column: private_key_name." in said
    assert "cluster: its objects have attributes without a column: vpc_config.later." in said
    assert "kl provider import" in said

    release(viewed, private_key_name="string")
    assert "acme_box" not in renew(viewed)


def test_only_tags_and_regions_that_our_columns_lack_get_a_warning(database):
    vpc = {"region": "eu-west-1", "tags": {"a": "1"}, "tags_all": {"a": "1", "b": "2"}}
    machine = block("google_compute_instance", {"tags": ["ssh"], "labels": {"a": "1"}})
    put(database, "clouds", state(1, block("aws_vpc", vpc), machine))
    renew(database)
    query = """
        select region, tags from types.aws_vpc
        union all select region, tags from types.google_compute_instance
    """
    with running_server(database) as server:
        (warning,) = server.client.post("/v1/query", json={"sql": query}).json()["warnings"]
    assert "in types.google_compute_instance, tags is" in warning


def test_the_manual_has_the_newest_included_release_of_each_provider():
    page = PAGES["docs/operate/masking.md"].read_text(encoding="utf-8")
    for provider, releases in RELEASES.items():
        assert f"| `{provider}` | {releases[0]} |" in page
