"""Click keeps only the last value of an option. That must never drop a grant or a selection."""

from collections.abc import Iterator

import click
import pytest

from cli.main import kl
from server.commands import kld

# Options with room for one value: a setting, a limit, or the one thing that the command works on.
# They apply to a command and its subcommands. Give any other option multiple=True.
SCALARS = {
    "kl": "-actor -chdir -data-dir -database-url -format -root -state -state-url",
    "kl abort": "-reason",
    "kl apply": "-jobs -plan-spec -summary",
    "kl check": "-environment -summary",
    "kl diff": "-from -to",
    "kl drift": "-n -reason",
    "kl history": "-n",
    "kl lock": "-lock-timeout -reason",
    "kl login": "-rule",
    "kl migrate": "-endpoint",
    "kl mirror": "-endpoint -webhook",
    "kl output": "-slice",
    "kl plan": "-bind-secrets -jobs -out -plan-json -summary",
    "kl provider": "-alias -concurrency -from -from-json",
    "kl prune": "-keep",
    "kl query": "-f -query-url",
    "kl refresh": "-concurrency -jobs -lock-timeout -older-than -parallelism -timeout -webhook",
    "kl rollback": "-to -undo",
    "kl slice add": "-name",
    "kl slice create": "-name",
    "kl state edit": "-patch",
    "kl state mv": "-to-state",
    "kl state pull": "-o -slice -version",
    "kl state push": "-slice -source",
    "kl state show": "-version",
    "kl token": "-id-token-file",
    "kl undelete": "-id",
    "kl unmanaged": "-environment -reason -tag",
    "kld": "--data-dir --database-url",
    "kld policy add": "--query-url",
    "kld rule create": "--audience --client-id --client-secret-file --expires --issuer --keys",
    "kld serve": (
        "--auth --listen --log-format --public-url --query-url --read-url --sql-port --tls-cert"
        " --tls-key"
    ),
    "kld token create": "--expires",
}


def _single_valued(path: str, command: click.Command) -> Iterator[tuple[str, str]]:
    for option in command.params:
        if isinstance(option, click.Option) and not (option.is_flag or option.multiple):
            yield path, option.opts[0]
    if isinstance(command, click.Group):
        ctx = click.Context(command)
        for name in command.list_commands(ctx):
            subcommand = command.get_command(ctx, name)
            assert subcommand is not None
            yield from _single_valued(f"{path} {name}", subcommand)


@pytest.mark.parametrize(("program", "command"), [("kl", kl), ("kld", kld)])
def test_an_option_is_repeatable_or_listed_as_scalar(program: str, command: click.Command) -> None:
    unlisted = [
        f"{path} {option}"
        for path, option in _single_valued(program, command)
        if not any(
            f"{path} ".startswith(f"{parent} ") and option in names.split()
            for parent, names in SCALARS.items()
        )
    ]
    assert unlisted == []


def test_the_last_value_of_a_scalar_wins(here, backend) -> None:
    backend.post({"version": 4, "serial": 7, "lineage": "a"})
    assert here("state", "pull", "-state", "missing", "--state", backend.name).json["serial"] == 7
