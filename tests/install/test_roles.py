import asyncio

import httpx
import psycopg
import pytest
from click.testing import CliRunner

from pyengine import install
from pyengine.errors import KilolockError
from server.commands import kld
from tests.support.project.pages import PAGES, blocks
from tests.support.servers.clusters import Cluster, Database
from tests.support.servers.service import serving

pytestmark = pytest.mark.slow

ROLES = {("kl_owner", False), ("kl_server", False), ("kl_analyst", False), ("kl_secrets", False)}


def _migrate(database: Database, user: str) -> install.Outcome:
    return asyncio.run(install.migrate(database.conninfo(user)))


def _roles(database: Database) -> set[tuple[str, bool]]:
    with database.connect("postgres") as conn:
        query = "select rolname, rolcanlogin from pg_roles where starts_with(rolname, 'kl_')"
        return {(name, login) for name, login in conn.execute(query)}


def _owners(database: Database) -> set[str]:
    with database.connect("postgres") as conn:
        query = """
            select nspowner::regrole::text from pg_namespace where starts_with(nspname, 'kl')
            union select relowner::regrole::text from pg_class
            where relnamespace in ('kl'::regnamespace, 'kl_internal'::regnamespace)
            union select proowner::regrole::text from pg_proc
            where pronamespace in ('kl'::regnamespace, 'kl_internal'::regnamespace)
                and prolang <> (select oid from pg_language where lanname = 'internal')
        """
        return {owner for (owner,) in conn.execute(query)}


@pytest.mark.parametrize("options", ["superuser", "createrole"])
def test_who_may_create_roles_needs_no_help(bare_cluster: Cluster, options: str) -> None:
    bare_cluster.execute(f"create role deployer login {options}")
    with bare_cluster.empty_database(owner="deployer") as database:
        assert _migrate(database, "deployer").advice == ()
        assert _roles(database) == {*ROLES, ("kl_query", True)}
        assert _owners(database) == {"kl_owner"}
        assert _migrate(database, "deployer").applied == ()
        with serving(KL_DATABASE_URL=database.conninfo("deployer")) as (_, url):
            assert httpx.get(f"{url}/v1/states/a").status_code == 404
        with database.connect("kl_query") as conn:
            settings = conn.execute(
                "select current_setting('search_path'), current_setting('statement_timeout')"
            )
            assert settings.fetchone() == ('"$user", public, kl', "10s")


@pytest.mark.costly
def test_the_deployment_page_needs_no_superuser(bare_cluster: Cluster) -> None:
    """The administrator of a managed service, such as RDS, has only these two attributes."""
    bare_cluster.execute("create role administrator login createrole createdb")
    setup = next(
        b for b in blocks(PAGES["docs/operate/deployment.md"]) if "create database" in b.text
    )
    # The embedded cluster already has a database with the page's name.
    statements = setup.text.replace("database kilolock", "database deployed").splitlines()
    url = bare_cluster.conninfo("kilolock", "deployed")
    try:
        with psycopg.connect(
            bare_cluster.conninfo("administrator", "postgres"), autocommit=True
        ) as conn:
            for statement in statements:
                conn.execute(statement.encode())
        assert asyncio.run(install.migrate(url)).advice == ()
        words = ["token", "create", "ci", "--permission", "state:read"]
        token = CliRunner().invoke(kld, words, env={"KL_DATABASE_URL": url}).stdout.strip()
        with serving(KL_DATABASE_URL=url, KL_AUTH="database") as (_, server):
            assert httpx.get(f"{server}/v1/states/a", auth=("ci", token)).status_code == 404
    finally:
        bare_cluster.execute("drop database if exists deployed with (force)")


@pytest.mark.costly
def test_the_step_for_dbt_needs_no_superuser(bare_cluster: Cluster) -> None:
    bare_cluster.execute("create role kilolock login createrole")
    page = [block.text for block in blocks(PAGES["docs/query/analyst-roles.md"])]
    create_role = page[0].splitlines()[0]
    step = next(text for text in page if "create schema" in text)
    with bare_cluster.empty_database(owner="kilolock") as database:
        _migrate(database, "kilolock")
        with database.connect("kilolock") as conn:
            conn.execute(create_role.encode())
            conn.execute(step.replace("database kilolock", f"database {database.name}").encode())
        with database.connect("ann") as conn:
            conn.execute("create temporary table staged as select address from kl.inventory")
            conn.execute("create table analytics.model as table staged")
            assert conn.execute("select count(*) from analytics.model").fetchone() == (0,)


@pytest.mark.costly
@pytest.mark.parametrize("options", ["", "createrole"])
def test_without_rights_the_printed_statements_are_enough(
    bare_cluster: Cluster, options: str
) -> None:
    bare_cluster.execute(f'create role "the deployer" login {options}')
    with bare_cluster.empty_database() as database:
        with pytest.raises(KilolockError) as caught:
            _migrate(database, "the deployer")
        assert caught.value.code == "not_permitted_to_install"
        assert _roles(database) == set()
        statements = caught.value.details["statements"]
        assert all(statement in caught.value.message for statement in statements)
        bare_cluster.execute(*statements)
        assert _migrate(database, "the deployer").advice == ()
        assert _owners(database) == {"kl_owner"}


@pytest.mark.costly
def test_optional_statements_are_advice(bare_cluster: Cluster) -> None:
    with bare_cluster.empty_database() as database:
        _migrate(database, "postgres")
        bare_cluster.execute(
            "create role deployer login",
            "grant kl_owner to deployer",
            f"alter database {database.name} set search_path = app, public",
            f"alter database {database.name} set jit = on",
            f"grant temporary on database {database.name} to public",
        )
        assert _migrate(database, "deployer").advice == (
            f"revoke temporary on database {database.name} from public;",
            f"alter database {database.name} set jit = off;",
            f"alter database {database.name} set search_path = app, public, kl;",
        )


@pytest.mark.costly
def test_an_analysts_own_session_compiles_no_queries(bare_cluster: Cluster) -> None:
    with bare_cluster.empty_database() as database:
        bare_cluster.execute(f"alter database {database.name} set jit = on")
        _migrate(database, "postgres")
        bare_cluster.execute("create role ann login in role kl_analyst")
        with database.connect("ann") as conn:
            assert conn.execute("show jit").fetchone() == ("off",)
