import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from pyengine.errors import KilolockError
from pyengine.install import tree


def _order(*texts: str) -> list[str]:
    files = {f"functions/{number}.sql": text for number, text in enumerate(texts)}
    return [f"{statement.kind} {statement.name}" for statement in tree.order(files)]


def _refusal(*texts: str) -> str:
    with pytest.raises(KilolockError) as caught:
        _order(*texts)
    assert caught.value.code == "invalid_sql_tree"
    return caught.value.message


def test_objects_come_after_what_they_need() -> None:
    view = "create or replace view kl.a as select kl_internal.f(b.x) as y from kl.b as b;"
    row = "create or replace function kl_internal.g(p_row kl.b) returns setof kl.a"
    assert _order(
        f"{view} comment on view kl.a is 'a'; comment on column kl.a.y is 'y';",
        f"{row} language sql as $$ select kl.unknown() $$;",
        "create or replace view kl.b as select 1 as x;",
        "create or replace function kl_internal.f(integer) returns text language sql as '';",
    ) == [
        "view kl.b",
        "function kl_internal.f",
        "view kl.a",
        "comment kl.a",
        "comment kl.a",
        "function kl_internal.g",
    ]


def test_a_cycle_names_the_files() -> None:
    message = _refusal(
        "create or replace view kl.a as select * from kl.b;",
        "\n-- é\ncreate or replace view kl.b as select * from kl.a;",
    )
    assert "kl.a (functions/0.sql:1)" in message
    assert "kl.b (functions/1.sql:3)" in message


def test_two_files_with_the_same_object_are_refused() -> None:
    view = "create or replace view kl.a as select 1 as x;"
    assert "functions/0.sql:1), kl.a (functions/1.sql:1)" in _refusal(view, view)


def test_a_statement_keeps_its_text_after_other_than_ascii():
    texts = [f"create or replace view kl.{name} as select '日本 😀' as é" for name in "ab"]
    statements = tree.order({"functions/0.sql": f"-- é\n{texts[0]};\n\n{texts[1]}"})
    assert [(each.text, each.line) for each in statements] == [(texts[0], 2), (texts[1], 4)]


def test_postgresql_finds_each_function_by_its_signature(owner_conn):
    """An upgrade would otherwise take a current overload for an old one, and drop it."""
    overloads = "".join(
        f"create or replace function kl.f({parameters}) returns integer return 1;"
        for parameters in ('"char"', "char(3)", "double precision, out int", "variadic bool[]")
    )
    owner_conn.execute(overloads)
    statements = tree.order(tree.load().functions | {"functions/0.sql": overloads})
    signatures = [each.signature for each in statements if each.signature]
    query = "select count(distinct to_regprocedure(signature)) from unnest(%s::text[]) as signature"
    assert owner_conn.execute(query, [signatures]).fetchone() == (len(signatures),)


def test_a_syntax_error_names_file_and_line() -> None:
    assert _refusal("select 1;\n-- é\nselect from from;").startswith("functions/0.sql:3: ")


@pytest.mark.parametrize("text", ["create table kl.t (x integer)", "create view kl.v as select 1"])
def test_only_what_can_be_applied_again_is_accepted(text: str) -> None:
    assert "functions/0.sql:1: expected create or replace" in _refusal(text)


@pytest.mark.parametrize("name", ["0002_x", "1_x", "0001-x", "0001_X"])
def test_migrations_are_numbered_without_gaps(tmp_path: Path, name: str) -> None:
    (tmp_path / "migrations").mkdir()
    (tmp_path / "migrations" / f"{name}.sql").write_text("select 1;")
    with pytest.raises(KilolockError, match=name):
        tree.load(tmp_path)


@pytest.mark.variant
def test_the_package_has_the_same_files(tmp_path: Path) -> None:
    root = Path(__file__).parents[2]
    build = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(tmp_path)]
    subprocess.run(build, check=True, capture_output=True, cwd=root)
    with zipfile.ZipFile(next(tmp_path.glob("*.whl"))) as wheel:
        wheel.extractall(tmp_path)
    assert tree.load(tmp_path / "pyengine" / "_sql") == tree.load()
