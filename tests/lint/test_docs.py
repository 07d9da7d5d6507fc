"""The generated pages, links, the table of pages, and the site."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from docs.generators import commands, functions, sql, tables
from tests.support.project.pages import PAGES, ROOT, anchor, blocks
from tests.support.servers.clusters import Cluster

pytestmark = pytest.mark.variant

OTHER_PAGES = ("CHANGELOG.md", "SECURITY.md", "sql/README.md", "tests/SPECIFICATIONS.md")


def test_the_lists_of_views_and_functions_are_up_to_date(newest_cluster: Cluster) -> None:
    for page, expected in sql.pages(newest_cluster.shared_database).items():
        assert page.read_text(encoding="utf-8") == expected, "run: make docs"


def test_the_comment_of_the_schema_lists_the_functions_of_an_analyst(cluster: Cluster) -> None:
    with cluster.shared_database.connect("kl_query") as conn:
        [(comment,)] = conn.execute("select obj_description('kl'::regnamespace, 'pg_namespace')")
        listed = [name for name, _, _ in conn.execute(comment.split("\n\n", 2)[2])]
    with cluster.shared_database.connect("postgres") as conn:
        documented = [each.name for each in functions.read_functions(conn) if each.is_for_analysts]
    assert listed == documented
    assert "diff_versions" in listed
    assert "commit_delta" not in listed


def test_a_directory_without_a_task_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(functions.TASKS, "Check policies")
    function = functions.Function("list_policies", [], [], "json", False, "", True)
    with pytest.raises(LookupError, match=r"add the directory of sql/functions/policies/\w+\.sql"):
        functions.group_by_task([function])


def test_the_tests_named_for_the_specifications_exist() -> None:
    """On that page, the names of tests follow the link to their file."""
    page = ROOT / "tests/SPECIFICATIONS.md"
    named = []
    for line in page.read_text(encoding="utf-8").splitlines():
        file = None
        for path, name in re.findall(r"\]\(([^)]+\.py)\)|`(test_\w+)`", line):
            if path:
                file = page.parent / path
            else:
                assert file, f"link the file of {name} before it"
                named.append((file, name))
    assert named
    missing = [
        f"{file.name}: {name}"
        for file, name in named
        if f"def {name}(" not in file.read_text(encoding="utf-8")
    ]
    assert missing == []


def test_the_file_of_tables_is_up_to_date(cluster: Cluster) -> None:
    """Each PostgreSQL version must give the same file."""
    expected = tables.contents(cluster.shared_database)
    assert tables.FILE.read_text(encoding="utf-8") == expected, "run: make docs"


def test_the_list_of_commands_is_up_to_date() -> None:
    assert commands.PAGE.read_text(encoding="utf-8") == commands.page(), "run: make docs"


@pytest.mark.parametrize("name", PAGES)
def test_blocks_are_run_or_say_why_not(name: str) -> None:
    unknown = [block.text for block in blocks(PAGES[name]) if block.kind == "unknown"]
    assert not unknown, "write ```text above what is only to read"


@pytest.mark.parametrize("name", [*PAGES, *OTHER_PAGES])
def test_links_lead_somewhere_on_github(name: str) -> None:
    page = ROOT / name
    for target in re.findall(r"\]\(([^)\s]+)\)", page.read_text(encoding="utf-8")):
        path, _, section = target.partition("#")
        if not path.startswith("https://"):
            found = page.parent / path if path else page
            assert found.exists(), target
            assert not section or section in _anchors(found), target


def test_the_pages_that_messages_and_comments_name_exist():
    named = {
        target
        for directory in ("cli", "server", "pyengine", "sql/functions", "deploy", "examples")
        for path in (ROOT / directory).rglob("*")
        if path.is_file() and path.suffix != ".pyc"
        for target in re.findall(rb"(?<![\w/])docs/[\w/-]+\.md(?:#[\w-]+)?", path.read_bytes())
    }
    assert named
    for target in named:
        name, _, section = target.decode().partition("#")
        assert name in PAGES
        assert not section or section in _anchors(PAGES[name]), target


def _anchors(page: Path) -> list[str]:
    text = page.read_text(encoding="utf-8")
    return [anchor(heading) for heading in re.findall(r"^#+ (.+)$", text, re.MULTILINE)]


@pytest.mark.parametrize("name", PAGES)
def test_every_table_column_has_a_header(name):
    headers = re.findall(r"(?m)^\|.*(?=\n\|---)", PAGES[name].read_text(encoding="utf-8"))
    assert not [header for header in headers if re.search(r"\| *\|", header)]


def test_the_tables_of_the_start_page_list_every_page() -> None:
    """The site's navigation is made from these tables."""
    table = "".join(re.findall(r"(?m)^\|.*", PAGES["docs/README.md"].read_text(encoding="utf-8")))
    listed = [f"docs/{path}" for path in re.findall(r"\]\(([^)#]+)", table)]
    unlisted = [name for name in PAGES if name.startswith("docs/") and name not in listed]
    assert unlisted == ["docs/README.md", "docs/operate/upgrade-format-1.md"]


def test_the_configuration_page_lists_exactly_the_variables_in_use():
    used = {
        variable
        for package in ("cli", "server", "pyengine")
        for path in (ROOT / package).rglob("*.py")
        for variable in re.findall(r'"(KL_[A-Z_]+)"', path.read_text(encoding="utf-8"))
    }
    page = PAGES["docs/reference/configuration.md"].read_text(encoding="utf-8")
    assert set(re.findall(r"`(KL_[A-Z_]+)`", page)) == used


@pytest.mark.slow
def test_the_site_has_no_broken_links(tmp_path: Path) -> None:
    done = subprocess.run(
        [sys.executable, "-m", "mkdocs", "build", "--strict", "--site-dir", tmp_path],
        check=False,
        capture_output=True,
        text=True,
        cwd=ROOT,
        env=os.environ | {"NO_MKDOCS_2_WARNING": "1"},
    )
    assert done.returncode == 0, done.stderr
    assert '<td><a href="' in (tmp_path / "index.html").read_text(encoding="utf-8")
    texts = [path.read_text(encoding="utf-8") for path in tmp_path.rglob("*.html")]
    loaded = re.findall(
        r"<(?:script|img|link)[^>]+(?:src|href)=\"?(https?:[^\" >]+)", "".join(texts)
    )
    assert not loaded, "the site must work without the Internet"
