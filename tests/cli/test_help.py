"""The help is complete, and its examples are valid command lines."""

import re
import shlex
from importlib import import_module
from pathlib import Path

import click
import pytest

from cli.main import TASKS
from cli.main import kl as root

MAIN_COMMANDS = (
    "apply diff drift find history migrate output plan prune query refresh rollback scrub slice"
    " state unlock"
)
# These work on the root module's backend, on all states, or on none.
WITHOUT_STATE = {
    *("unmanaged list", "unmanaged ignore"),
    *("plan", "apply", "show", "env", "abort", "recover", "list", "find", "query"),
    *("login", "token", "version", "migrate from", "migrate switch", "migrate to", "mirror"),
    "provider import",
}


def _walk(group, prefix=""):
    ctx = click.Context(group)
    for name in group.list_commands(ctx):
        command = group.get_command(ctx, name)
        yield prefix + name, command
        if isinstance(command, click.Group):
            yield from _walk(command, f"{prefix}{name} ")


COMMANDS = dict(_walk(root))
LEAVES = {path: each for path, each in COMMANDS.items() if not isinstance(each, click.Group)}
EXAMPLES = [
    line.strip()
    for command in COMMANDS.values()
    for line in (command.epilog or "").splitlines()[1:]
]


def test_the_overview_lists_every_command_once(kl):
    modules = {module for task in TASKS.values() for module, _ in task.values()}
    defined = [
        command.name
        for module in modules
        for command in import_module(f"cli.commands.{module}").COMMANDS
    ]
    overview = kl("-help").out.decode().partition(f"\n{next(iter(TASKS))}:\n")[2]
    assert sorted(re.findall(r"(?m)^  ([a-z]+)  ", overview)) == sorted(defined)


@pytest.mark.parametrize("name", MAIN_COMMANDS.split())
def test_a_main_command_ends_its_help_with_examples(kl, name):
    examples = kl(name, "-help").out.decode().partition("\n\nExamples:\n")[2].splitlines()
    assert any(line.startswith(f"  kl {name}") for line in examples)
    assert all(line.startswith("  kl ") and len(line) <= 80 for line in examples)


@pytest.mark.parametrize("example", EXAMPLES)
def test_an_example_parses(kl, monkeypatch, example):
    reached = []
    for command in LEAVES.values():
        monkeypatch.setattr(command, "callback", lambda **params: reached.append(params))
    for name in ("report.sql", "draft.sql", "terraform.tfstate", "schemas.json"):
        Path(name).touch()
    done = kl(*shlex.split(example, comments=True)[1:])
    assert (done.exit_code, done.err, len(reached)) == (0, "", 1)


def test_every_command_for_one_state_takes_the_state_option():
    lacking = {
        path
        for path, command in LEAVES.items()
        if not any("-state" in param.opts for param in command.params)
    }
    assert lacking == WITHOUT_STATE


def test_refresh_all_rejects_the_state_option(kl):
    done = kl("refresh", "-all", "-state", "prod")
    assert done.exit_code == 2
    assert "either -all or the name of a state" in done.err
