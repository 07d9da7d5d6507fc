"""The help is complete, and its examples are valid command lines."""

import re
import shlex
from importlib import import_module
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from cli.main import TASKS
from cli.main import kl as root
from server.commands import kld

# These work on the root module's backend, on all states, or on none.
WITHOUT_STATE = {
    *("unmanaged list", "unmanaged ignore"),
    *("plan", "apply", "show", "env", "abort", "recover", "list", "find", "query"),
    *("login", "token", "version", "migrate from", "migrate switch", "migrate to", "mirror"),
    *("provider import", "lock", "logout"),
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
    for command in (root, *COMMANDS.values())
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


def test_every_help_has_examples_before_its_options(kl):
    for path in COMMANDS:
        text = kl(*path.split(), "-help").out.decode()
        start, _, rest = text.partition("\n\nExamples:\n")
        examples = rest.partition("\n\n")[0].splitlines()
        assert any(line.startswith(f"  kl {path}") for line in examples), path
        assert all(len(line) <= 90 for line in examples), path
        assert "Show this message" not in start, path
        assert "x>=" not in text, path


def test_the_help_of_kld_has_the_same_layout():
    def help_of(path):
        return CliRunner().invoke(kld, [*path.split(), "--help"], prog_name="kld").output

    for path, _ in _walk(kld):
        start, _, rest = help_of(path).partition("\n\nExamples:\n")
        assert f"  kld {path}" in rest.partition("\n\n")[0], path
        assert "Show this message" not in start, path
        assert "[KL_DATA_DIR]" not in rest, path
    assert "[KL_DATA_DIR]" in help_of("")
    assert help_of("doctor").endswith("See kld --help for --database-url, --data-dir.\n")
    assert "The destination database." in help_of("environment place")


def test_only_the_overview_describes_the_connection_options(kl):
    assert "[KL_DATABASE_URL]" in kl("-help").out.decode()
    text = kl("refresh", "-help").out.decode()
    assert "[KL_DATABASE_URL]" not in text
    assert text.endswith("See kl -help for -state-url, -database-url, -data-dir, -actor.\n")
    assert "  -refresh[=false]  " in kl("plan", "-help").out.decode()


@pytest.mark.variant
@pytest.mark.parametrize("example", EXAMPLES)
def test_an_example_parses(kl, monkeypatch, example):
    reached = []
    for command in LEAVES.values():
        monkeypatch.setattr(command, "callback", lambda **params: reached.append(params))
    for name in (
        "report.sql",
        "draft.sql",
        "terraform.tfstate",
        "schemas.json",
        "network.plan",
        "review.json",
    ):
        Path(name).touch()
    words = shlex.split(example, comments=True)[1:]
    done = kl(*(word for word in words if not word.startswith("<")))  # the shell reads "<file"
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
