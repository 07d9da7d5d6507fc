"""Rules for the calls between the directories of sql/functions. sql/README.md explains them."""

import re
from collections.abc import Mapping
from pathlib import Path

from pyengine.install import tree

KNOWN_PAIRS = Path(__file__).with_name("mutual_directories.txt")

_DEFINITION = re.compile(r"(?m)^create or replace (?:function|view) ([\w.]+)")
_COMMENT_OR_STRING = re.compile(r"--.*|'[^']*'")
_NAME = re.compile(r"\bkl(?:_internal)?\.\w+")

# For a calling and a called directory, the functions and views that the first uses.
Calls = dict[tuple[str, str], set[str]]


def test_core_calls_no_other_directory() -> None:
    calls = _calls(tree.load().functions)
    assert not {called: names for (caller, called), names in calls.items() if caller == "core"}


def test_no_new_pair_of_directories_call_each_other() -> None:
    pairs = _mutual_pairs(_calls(tree.load().functions))
    new = {pair: pairs[pair] for pair in pairs.keys() - _known_pairs()}
    assert not new, f"call in one direction only, or move the shared helper to core/: {new}"


def test_each_known_pair_still_exists() -> None:
    gone = _known_pairs() - _mutual_pairs(_calls(tree.load().functions)).keys()
    assert not gone, f"delete these lines from {KNOWN_PAIRS.name}"


def test_code_makes_a_pair_but_comments_and_strings_do_not() -> None:
    files = {
        "functions/a/a.sql": "create or replace view kl.a as select from kl.b, kl.c;",
        "functions/b/b.sql": "create or replace view kl.b as select from kl.a;",
        "functions/c/c.sql": "create or replace view kl.c as select 'kl.a';  -- see kl.a",
    }
    assert _mutual_pairs(_calls(files)) == {"a b": {"kl.a", "kl.b"}}


def test_the_map_lists_every_directory() -> None:
    text = (tree.directory() / "README.md").read_text(encoding="utf-8")
    listed = re.findall(r"(?m)^\| \[`(\w+)`\]\(functions/\1\)", text)
    assert set(listed) == _code_by_directory(tree.load().functions).keys()


def _known_pairs() -> set[str]:
    return set(KNOWN_PAIRS.read_text(encoding="utf-8").splitlines())


def _mutual_pairs(calls: Calls) -> dict[str, set[str]]:
    """Return the pairs of directories that call each other, with the names that they use."""
    return {
        f"{caller} {called}": names | calls[called, caller]
        for (caller, called), names in calls.items()
        if caller < called and (called, caller) in calls
    }


def _calls(files: Mapping[str, str]) -> Calls:
    """Find calls by name. This misses those in strings, such as dynamic SQL."""
    code = _code_by_directory(files)
    defined = {directory: set(_DEFINITION.findall(text)) for directory, text in code.items()}
    calls: Calls = {}
    for caller, text in code.items():
        foreign = set(_NAME.findall(text)) - defined[caller]
        for called, names in defined.items():
            if used := foreign & names:
                calls[caller, called] = used
    return calls


def _code_by_directory(files: Mapping[str, str]) -> dict[str, str]:
    code: dict[str, str] = {}
    for file, text in files.items():
        match file.split("/"):
            case ["functions", directory, _, *_]:
                code[directory] = code.get(directory, "") + _COMMENT_OR_STRING.sub("", text)
    return code
