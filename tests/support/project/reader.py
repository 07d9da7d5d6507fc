"""Somebody who follows a page of the documentation, with a terminal."""

import json
import os
import pwd
import re
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import httpx
import psutil
import pytest

from tests.support.modules.terraform import environment, programs
from tests.support.project.pages import PAGES, ROOT, blocks
from tests.support.servers.clusters import Database

_BIN: Final = Path(sys.executable).parent
_DONE: Final = "-- done --"
# A server runs beside what follows on the page. Its port is free, and its database new.
_START: Final = f"""
set -m
trap 'for job in $(jobs -p); do kill -- -$job; done; wait' EXIT
serving() {{
    KL_DATA_DIR=${{KL_DATA_DIR-$HOME/data}} KL_LISTEN_ADDR=127.0.0.1:0 "$@" >"$HOME/served" 2>&1 &
    until grep -q 'listening on' "$HOME/served"; do
        kill -0 $! || {{ cat "$HOME/served"; return 1; }}
        sleep 0.05
    done
}}
cd {ROOT}
"""
_MIRROR: Final = 'provider_installation {{\n  filesystem_mirror {{\n    path = "{}"\n  }}\n}}\n'
# What is different each time: times, ages, IDs, tokens.
_CHANGING: Final = re.compile(
    r"\b[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}\b"  # first: 1234567d is also a duration
    r"|\d{4}-\d\d-\d\d(?:[ T]\d\d:\d\d(?::\d\d)?(?:\.\d+Z)?)?"
    r"|\b\d+(?:ms|[smhd])\b(?: \d+(?:ms|[smhd])\b)*"
    r"|\b\d+(?:\.\d+)? [KMG]i?B\b|(?<=PostgreSQL )\d+\.\d+"
    r"|\b(?:kl|ws|env)_[0-9a-f]{12,}\b"
)


@dataclass
class Reader:
    """A shell that stays. `here` has what words of the page are on this machine."""

    home: Path
    shell: subprocess.Popen[str]
    database: Database | None
    here: dict[str, str] = field(default_factory=dict)

    def read(self, page: str, before: Mapping[str, Callable[[], object]] | None = None) -> None:
        """Do what a page says. `before` has what happens when a section begins, by its anchor."""
        coming = dict(before or {})
        missing = coming.keys() - {block.section for block in blocks(PAGES[page])}
        assert not missing, f"{page} has no block under the headings {sorted(missing)}"
        for block in blocks(PAGES[page]):
            coming.pop(block.section, lambda: None)()
            match block.kind:
                case "sh":
                    self.run(block.text, must_succeed=True)
                case "file" if block.file:
                    self.write(block.file, block.text)
                case "transcript":
                    for command, expected in _split(block.text):
                        self._compare(command, expected, self.run(command))
                case "request":
                    self._send(block.text, block.answer)
                case "sql" if block.answer:
                    (self.home / "question.sql").write_text(block.text, encoding="utf-8")
                    printed = self.run("kl query -f ~/question.sql")
                    self._compare(block.text, block.answer, printed)
                case "sql":
                    self._execute(block.text)
                case "unknown":
                    raise AssertionError(f"write ```text, if this is only to read:\n{block.text}")

    def run(self, commands: str, *, must_succeed: bool = False) -> str:
        """Run commands; return what they print."""
        commands = re.sub(r"(?m)^(?=kld serve\b)", "serving ", self.put(commands))
        assert self.shell.stdin
        assert self.shell.stdout
        self.shell.stdin.write(
            f"set {'-' if must_succeed else '+'}e\n{{ {commands}\n}} <~/answers 2>&1\n"
            f"echo; echo '{_DONE}'\n"
        )
        self.shell.stdin.flush()
        printed = ""
        for line in self.shell.stdout:
            if line == f"{_DONE}\n":
                break
            printed += line
        else:
            raise AssertionError(f"{commands}\n{printed}")
        if "serving " in commands:
            found = re.search(r"listening on (\S+)", (self.home / "served").read_text("utf-8"))
            assert found
            self.here["http://127.0.0.1:8080"] = found[1]
        return printed.removesuffix("\n")

    def administrate(self) -> None:
        """Let `kld` use the database as its administrator."""
        assert self.database
        self.run(f"export KL_DATABASE_URL='{self.database.conninfo('postgres')}'")

    def write(self, name: str, text: str) -> None:
        """Write a file in the folder of the shell."""
        self.run(f"cat >{name} <<'END OF FILE'\n{text.rstrip()}\nEND OF FILE", must_succeed=True)

    def put(self, text: str) -> str:
        """Say what a page says in the words of this machine."""
        for word, ours in self.here.items():
            text = text.replace(word, ours)
        return text

    def _compare(self, command: str, expected: str, printed: str) -> None:
        assert _fits(self.put(expected), printed), f"$ {command}\n{printed}"

    def _send(self, request: str, answer: str | None) -> None:
        """Send a request, and compare the answer. `…` in an answer stands for the rest."""
        first, _, body = self.put(request).partition("\n")
        sent = httpx.post(
            self.put("http://127.0.0.1:8080") + first.removeprefix("POST "), content=body
        )
        found = sent.json()
        assert answer is None or self._same(json.loads(answer), found), sent.text

    def _same(self, expected: Any, found: Any) -> bool:  # noqa: ANN401 - any JSON
        if isinstance(expected, dict) and isinstance(found, dict):
            same = [self._same(value, found.get(name)) for name, value in expected.items()]
            return expected.keys() <= found.keys() and all(same)
        if isinstance(expected, list) and isinstance(found, list) and expected != ["…"]:
            return len(expected) == len(found) and all(map(self._same, expected, found))
        if "…" in str(expected):
            self.here[str(expected)] = str(found)
            return True
        return _CHANGING.sub("*", str(expected)) == _CHANGING.sub("*", str(found))

    def _execute(self, statements: str) -> None:
        """Run statements as an analyst, or as an administrator if they need one."""
        if self.database is None:
            (self.home / "question.sql").write_text(statements, encoding="utf-8")
            words = "-v ON_ERROR_STOP=1 -c begin -f ~/question.sql -c rollback"
            self.run(f"kld psql {words}", must_succeed=True)
            return
        needs_more = re.search(r"(?m)^(create|alter|revoke)\b|\bkl\.", statements)
        with self.database.rolled_back("postgres" if needs_more else "kl_query") as conn:
            conn.execute(self.put(statements).encode())


def _split(transcript: str) -> Iterator[tuple[str, str]]:
    """Yield commands and what the page shows of their output."""
    for part in re.split(r"^\$ ", transcript, flags=re.MULTILINE)[1:]:
        lines = part.splitlines(keepends=True)
        end = 1
        if here_document := re.search(r"<<'(\w+)'", lines[0]):
            end = lines.index(f"{here_document[1]}\n") + 1
        yield "".join(lines[:end]).rstrip(), "".join(lines[end:])


def _fits(expected: str, printed: str) -> bool:
    """Compare, without what is different each time. `...` stands for any lines."""
    pattern = "".join(
        r"(?:.*\n)*" if line == "..." else re.escape(f"{line}\n") for line in _lines(expected)
    )
    found = "".join(f"{line}\n" for line in _lines(printed))
    return re.fullmatch(pattern, found) is not None


def _lines(text: str) -> list[str]:
    """Return lines that are the same each time. The width of columns depends on what changes."""
    lines = [line.rstrip() for line in _CHANGING.sub("*", text).splitlines()]
    return [re.sub(r"  +", "  ", line) for line in lines if line]


def _end_children(pid: int) -> None:
    for child in psutil.Process(pid).children(recursive=True):
        child.terminate()


def _whoami() -> str:
    """Return what Terraform says who locks a state."""
    return f"{pwd.getpwuid(os.getuid()).pw_name}@{socket.gethostname()}"


@contextmanager
def reading(home: Path, database: Database | None = None, **variables: str) -> Iterator[Reader]:
    """Open a terminal inside the block, in the checkout."""
    (home / "answers").write_text("yes\n" * 9, encoding="utf-8")
    (home / ".terraformrc").write_text(_MIRROR.format(home / "mirror"), encoding="utf-8")
    if "terraform" not in programs():
        pytest.skip("terraform is not on PATH")
    path = f"{home}/bin:{_BIN}:{os.environ['PATH']}"
    settings = {"CHECKPOINT_DISABLE": "1", "TF_CLI_ARGS": "-no-color", "USER": "ann"} | variables
    with subprocess.Popen(
        ["/bin/bash", "--norc"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env=environment(HOME=str(home), PATH=path, **settings),
        start_new_session=True,
    ) as shell:
        assert shell.stdin
        limit = threading.Timer(500, _end_children, [shell.pid])
        limit.start()
        try:
            shell.stdin.write(_START)
            yield Reader(home, shell, database, {"ann@laptop": _whoami()})
        finally:
            limit.cancel()
            with suppress(BrokenPipeError):
                shell.stdin.close()
            shell.wait(timeout=60)
