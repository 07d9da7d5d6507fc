import ast
import re
from pathlib import Path

import pytest

pytestmark = pytest.mark.variant

ROOT = Path(__file__).parents[2]
MAY_IMPORT = {
    "pyengine": {"pyengine"},
    "server": {"pyengine", "server"},
    "cli": {"pyengine", "cli"},
}
WORKFLOWS = ROOT / "pyengine" / "client"
TERMINAL = re.compile(
    r"print|input|exit|quit|SystemExit|getpass\.getpass|traceback\.print_\w+|os\._exit|os\.isatty"
    r"|sys(\.(exit|_*std(in|out|err)_*))?"
)
# These end a forked child, which must not return into its parent's code.
FORKS = {"connections/delegate.py": {"os._exit"}, "roots/running/jobs.py": {"os._exit"}}


@pytest.mark.parametrize("package", MAY_IMPORT)
def test_packages_depend_in_one_direction(package: str) -> None:
    for path in (ROOT / package).rglob("*.py"):
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            modules = [node.module or ""] if isinstance(node, ast.ImportFrom) else []
            modules += [alias.name for alias in node.names] if isinstance(node, ast.Import) else []
            imported = {module.split(".")[0] for module in modules} & MAY_IMPORT.keys()
            assert imported <= MAY_IMPORT[package], f"{path}:{node.lineno}"


@pytest.mark.parametrize("package", MAY_IMPORT)
def test_numbers_never_pass_through_floats(package: str) -> None:
    for path in (ROOT / package).rglob("*.py"):
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(node, ast.Call):
                name = ast.unparse(node.func)
                exact = any(keyword.arg == "parse_float" for keyword in node.keywords) or (
                    node.args and isinstance(node.args[0], ast.JoinedStr)  # a quoted text
                )
                assert name != "float", f"{path}:{node.lineno}"
                assert exact or name not in ("json.load", "json.loads"), f"{path}:{node.lineno}"


def terminal_uses(source):
    """Return the names in a module that print, prompt or exit, or that could hide such a use."""
    nodes = list(ast.walk(ast.parse(source)))
    owners = {node.value for node in nodes if isinstance(node, ast.Attribute)}
    names = set()
    for node in nodes:
        if isinstance(node, ast.ImportFrom):
            names |= {f"{node.module}.{alias.name}" for alias in node.names}
        elif isinstance(node, ast.Name | ast.Attribute) and isinstance(node.ctx, ast.Load):
            is_whole_name = not (isinstance(node, ast.Name) and node in owners)
            names |= {ast.unparse(node)} if is_whole_name else set()
    return set(filter(TERMINAL.fullmatch, names))


@pytest.mark.parametrize(
    "source",
    ["print(1)", "sys.stderr.write('')", "getattr(sys, name)", "from sys import exit", "input()"],
)
def test_a_use_of_the_terminal_is_recognized(source):
    assert terminal_uses(source)


def test_the_workflows_neither_print_nor_prompt_nor_exit():
    found = {}
    for path in WORKFLOWS.rglob("*.py"):
        if uses := terminal_uses(path.read_text(encoding="utf-8")):
            found[path.relative_to(WORKFLOWS).as_posix()] = uses
    assert found == FORKS


@pytest.mark.parametrize("name", ["pyengine", "pyengine/client", "pyengine/client/configuration"])
def test_the_map_of_a_package_has_each_part(name):
    directory = ROOT / name
    listed = re.findall(r"(?m)^    (\w+(?:/|\.py)) ", (directory / "__init__.py").read_text())
    packages = [f"{path.parent.name}/" for path in directory.glob("*/__init__.py")]
    modules = [path.name for path in directory.glob("[!_]*.py")]
    assert sorted(listed) == sorted(packages + modules)
