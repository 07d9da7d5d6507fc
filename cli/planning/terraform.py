"""Run the real terraform or tofu for the configuration in the current folder, with its flags."""

import os
import shutil
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, TypeVar

import click

from cli.options import Command
from pyengine.errors import KilolockError

F = TypeVar("F", bound=Callable[..., Any])

# Flags that Terraform gets as they are, with the names of their values.
_FLAGS: Final[Mapping[str, str | None]] = {
    "var": "NAME=VALUE",
    "var-file": "FILE",
    "replace": "ADDRESS",
    "refresh": "false",
    "input": "false",
    "lock": "false",
    "lock-timeout": "DURATION",
    "parallelism": "N",
    "compact-warnings": None,
    "no-color": None,
    "destroy": None,
    "refresh-only": None,
}
_FLAGS_KEY: Final = "kilolock.flags"


@dataclass(frozen=True)
class Program:
    """The program, and where it runs.

    folder: the configuration. started_in: where `kl` was started; -chdir makes the difference.
    """

    path: str
    is_tofu: bool
    folder: Path
    started_in: Path

    @property
    def name(self) -> str:
        """Return the name of the program, for people."""
        return Path(self.path).name

    @property
    def data(self) -> Path:
        """Return the folder `.terraform`."""
        return data_folder(self.folder)

    def run(
        self,
        words: Sequence[str],
        folder: Path | None = None,
        variables: Mapping[str, str | None] | None = None,
        **options: Any,  # noqa: ANN401 - those of Popen
    ) -> int:
        """Run a command for the configuration, or for its copy in another folder.

        Returns the exit code. Ctrl-C and SIGTERM are left to the program, which then ends in order.
        If the terminal is closed, it goes on. variables: None removes one.
        """
        folder = folder or self.folder
        chosen = os.environ | (variables or {})
        before = {
            signal.SIGHUP: signal.signal(signal.SIGHUP, signal.SIG_IGN),  # the program inherits it
            signal.SIGINT: signal.signal(signal.SIGINT, lambda *_: None),  # it gets its own
        }
        try:
            process = subprocess.Popen(
                [self.path, *([] if folder == self.started_in else [f"-chdir={folder}"]), *words],
                cwd=self.started_in,
                env={name: value for name, value in chosen.items() if value is not None},
                **options,
            )
            before[signal.SIGTERM] = signal.signal(
                signal.SIGTERM, lambda number, _: process.send_signal(number)
            )
            return process.wait()
        finally:
            for number, handler in before.items():
                signal.signal(number, handler)


def data_folder(folder: Path) -> Path:
    """Return the folder `.terraform` of a configuration."""
    return folder / os.environ.get("TF_DATA_DIR", ".terraform")


def find_program(ctx: click.Context) -> Program:
    """Return the program of the current folder: KL_IAC_BIN, tofu or terraform."""
    folder = Path.cwd()
    lock_file = folder / ".terraform.lock.hcl"
    is_tofu = any(folder.glob("*.tofu")) or any(folder.glob("*.tofu.json"))
    is_tofu = is_tofu or (
        lock_file.is_file() and "registry.opentofu.org/" in lock_file.read_text(encoding="utf-8")
    )
    name = os.environ.get("KL_IAC_BIN") or ("tofu" if is_tofu else "terraform")
    path = shutil.which(name)
    if path is None:
        raise KilolockError(
            "invalid_configuration", f"{name} is not installed; install it, or set KL_IAC_BIN"
        )
    if os.environ.get("KL_IAC_BIN"):
        is_tofu = "tofu" in Path(path).name
    started_in = Path(ctx.ensure_object(dict).get("started_in", folder))
    return Program(os.path.abspath(path), is_tofu, folder, started_in)  # noqa: PTH100 - not a link


class TerraformCommand(Command):
    """A command that hands flags on to Terraform in their order, since the last value wins."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Keep the flags as -name=value."""
        given = list(args)
        rest = super().parse_args(ctx, args)
        values, _, order = self.make_parser(ctx).parse_args(given)
        left = {name: list(given) for name, given in values.items() if isinstance(given, list)}
        ctx.meta[_FLAGS_KEY] = [
            f"-{name}={left[option.name].pop(0)}" if _FLAGS[name] else f"-{name}"
            for option in order
            if option.name and (name := option.name.replace("_", "-")) in _FLAGS
        ]
        return rest


def terraform_flags(function: F) -> F:
    """Add the flags that Terraform gets as they are."""
    return _add_flags(function, *_FLAGS)


def variable_flags(function: F) -> F:
    """Add only those for variables."""
    return _add_flags(function, "var", "var-file")


def _add_flags(function: F, *names: str) -> F:
    for name in reversed(names):
        value = _FLAGS[name]
        function = click.option(
            f"-{name}",
            multiple=value is not None,
            is_flag=value is None,
            metavar=value,
            help="As in Terraform.",
            expose_value=False,
        )(function)
    return function


def flags_of(ctx: click.Context) -> list[str]:
    """Return the flags for Terraform, as -name=value."""
    flags: list[str] = ctx.meta[_FLAGS_KEY]
    return flags
