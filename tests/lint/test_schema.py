"""Rules for the whole schema. Each is a query that returns what breaks the rule."""

import psycopg
import pytest

from docs.generators import catalog
from pyengine.install import tree
from tests.support.servers.clusters import Cluster, Database

pytestmark = pytest.mark.variant

_OURS = "in ('kl'::regnamespace, 'kl_internal'::regnamespace)"

RULES = {
    "names are snake_case, and parameters start with p_": f"""
        select p.oid::regprocedure::text
        from pg_proc as p
        where p.pronamespace {_OURS} and p.prolang <> 12 and (
            p.proname || array_to_string(p.proargnames, '') !~ '^[a-z0-9_]+$'
            or exists (
                select from unnest(p.proargnames, p.proargmodes::text[]) as a (name, mode)
                where coalesce(a.mode, 'i') in ('i', 'b', 'v') and not starts_with(a.name, 'p_')
            )
        )
        union all
        select a.attrelid::regclass || '.' || a.attname
        from pg_attribute as a
        join pg_class as c on c.oid = a.attrelid
        where c.relnamespace {_OURS} and a.attnum > 0 and not a.attisdropped
            and c.relname || a.attname !~ '^[a-z0-9_]+$'
    """,
    "security definer functions have a fixed search_path": f"""
        select p.oid::regprocedure
        from pg_proc as p
        where p.pronamespace {_OURS} and p.prosecdef
            and 'search_path=pg_catalog, pg_temp' <> all (coalesce(p.proconfig, '{{}}'))
    """,
    "no function repeats the database's setting jit": f"""
        select p.oid::regprocedure
        from pg_proc as p
        where p.pronamespace {_OURS} and 'jit=off' = any (p.proconfig)
    """,
    "functions and views of kl have a comment": """
        select p.oid::regprocedure::text
        from pg_proc as p
        where p.pronamespace = 'kl'::regnamespace and obj_description(p.oid, 'pg_proc') is null
        union all
        select c.oid::regclass::text
        from pg_class as c
        where c.relnamespace = 'kl'::regnamespace and obj_description(c.oid, 'pg_class') is null
    """,
    "the comment of a function of kl ends with its audience, and other known tags": r"""
        select p.oid::regprocedure
        from pg_proc as p
        where p.pronamespace = 'kl'::regnamespace and obj_description(p.oid, 'pg_proc')
            !~ '\nTags: (private|public|analysts|secrets)(, (direct|report|repeatable))*\.$'
    """,
    # The manual shows these comments, and leaves the private functions out.
    "the comment of a view or a public function names no private function": r"""
        with shown as (
            select p.proname as name, obj_description(p.oid, 'pg_proc') as comment
            from pg_proc as p
            join kl_internal.function_tags as tagged on tagged.id = p.oid and tagged.is_public
            union all
            select c.relname, d.description
            from pg_class as c
            join pg_description as d on d.objoid = c.oid and d.classoid = 'pg_class'::regclass
            where c.relnamespace = 'kl'::regnamespace
        )
        select shown.name || ' names ' || p.proname
        from shown
        cross join regexp_matches(shown.comment, '\mkl\.(\w+)', 'g') as named (parts)
        join pg_proc as p on p.pronamespace = 'kl'::regnamespace and p.proname = named.parts[1]
        join kl_internal.function_tags as tagged on tagged.id = p.oid and not tagged.is_public
    """,
    "a report only reads": """
        select f.name from kl.functions as f where f.is_report and not f.read_only
    """,
    # KL999 never leaves the function that raises it.
    "error codes exist, and the comment names those that a function of kl raises": f"""
        select p.oid::regprocedure || ' ' || c.code
        from pg_proc as p
        cross join coalesce(obj_description(p.oid, 'pg_proc'), '') as d (comment)
        cross join lateral (
            select (regexp_matches(p.prosrc || d.comment, 'KL(?!999)[0-9]{{3}}', 'g'))[1]
        ) as c (code)
        where p.pronamespace {_OURS} and (
            c.code not in (select e.sqlstate from kl.error_codes as e)
            or p.pronamespace = 'kl'::regnamespace and strpos(d.comment, c.code) = 0
        )
    """,
    # An environment can then live in a database of its own.
    "state_id comes first in keys, and foreign keys stay inside a state": f"""
        select i.indexrelid::regclass::text
        from pg_index as i
        join pg_attribute as s on s.attrelid = i.indrelid and s.attname = 'state_id'
        join pg_class as c on c.oid = i.indrelid
        where c.relnamespace {_OURS} and i.indisunique and i.indkey[0] <> s.attnum
        union all
        select f.conrelid::regclass || ' ' || f.conname
        from pg_constraint as f
        join pg_attribute as s on s.attrelid = f.conrelid and s.attname = 'state_id'
        left join pg_attribute as t on t.attrelid = f.confrelid and t.attname = 'state_id'
        where f.contype = 'f' and f.connamespace {_OURS} and (
            f.conkey[1] <> s.attnum
            or f.confrelid <> 'kl_internal.states'::regclass
                and t.attnum is distinct from f.confkey[1]
        )
    """,
    # Otherwise its rows cannot be updated or deleted during an upgrade by logical replication.
    "every logged table has a replica identity": f"""
        select c.oid::regclass
        from pg_class as c
        where c.relnamespace {_OURS} and c.relkind = 'r' and c.relpersistence = 'p'
            and c.relreplident <> 'f' and pg_get_replica_identity_index(c.oid) is null
    """,
    # Some run once for each object.
    "constructors are declared so that PostgreSQL can inline them": f"""
        select p.oid::regprocedure
        from pg_proc as p
        join pg_type as t on t.oid = p.prorettype and p.proname = 'new_' || t.typname
        join pg_language as l on l.oid = p.prolang
        where p.pronamespace {_OURS} and t.typtype = 'c'
            and (l.lanname <> 'sql' or p.proisstrict or p.proconfig is not null)
    """,
    "no extension is needed": """
        select e.extname from pg_extension as e where e.extname <> 'plpgsql'
    """,
}


@pytest.mark.parametrize("rule", RULES)
def test_rule(newest_cluster: Cluster, rule: str) -> None:
    with newest_cluster.shared_database.rolled_back("postgres") as conn:
        conn.execute("set local search_path = pg_catalog")
        broken = [name for (name,) in conn.execute(RULES[rule].encode())]
    assert not broken, "\n".join(broken)


def test_lines_have_at_most_100_columns() -> None:
    files = tree.load()
    long = [
        f"{file}:{number}"
        for file, text in (files.migrations | files.functions).items()
        for number, line in enumerate(text.splitlines(), start=1)
        if len(line) > 100
    ]
    assert not long, "\n".join(long)


def test_the_generated_catalog_is_current(newest_cluster: Cluster) -> None:
    expected = catalog.module(newest_cluster.shared_database)
    assert catalog.MODULE.read_text(encoding="utf-8") == expected, "run make docs"


def test_bodies_of_sql_functions_are_valid(newest_cluster: Cluster) -> None:
    """The installer does not check them, since they may name what comes later."""
    broken = []
    with newest_cluster.shared_database.rolled_back("postgres") as conn:
        definitions = conn.execute(
            f"select pg_get_functiondef(p.oid) from pg_proc as p where p.pronamespace {_OURS}"
            " and p.prolang = (select l.oid from pg_language as l where l.lanname = 'sql')".encode()
        ).fetchall()
        for (definition,) in definitions:
            try:
                with conn.transaction():
                    conn.execute(definition)
            except psycopg.Error as exc:
                broken.append(f"{definition.splitlines()[0]}: {exc}")
    assert not broken, "\n".join(broken)


def test_plpgsql_check_finds_nothing(shared_database: Database) -> None:
    with shared_database.rolled_back("postgres") as conn:
        available = "select from pg_available_extensions where name = 'plpgsql_check'"
        if not conn.execute(available).fetchall():
            pytest.skip("plpgsql_check is not installed for this PostgreSQL")
        conn.execute("create extension plpgsql_check")
        remarks = conn.execute(
            f"""
            select format('%s:%s: %s', p.oid::regprocedure, c.lineno, c.message)
            from pg_proc as p
            cross join lateral plpgsql_check_function_tb(
                p.oid, fatal_errors => false, other_warnings => false, extra_warnings => false
            ) as c
            where p.pronamespace {_OURS}
                and p.prolang = (select l.oid from pg_language as l where l.lanname = 'plpgsql')
            order by 1
            """.encode()
        ).fetchall()
    assert not remarks, "\n".join(remark for (remark,) in remarks)
