"""Usage, settings, errors, output: what does not depend on the way to the states."""

import json
import os
import pty
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import click
import pytest

from cli.main import kl as group
from cli.options import Command
from tests.support.processes.client import ROOT, Kl, clean_environment, start
from tests.support.processes.waiting import wait_for
from tests.support.servers.clusters import Database, short_folder
from tests.support.servers.service import Server
from tests.support.servers.writing import put
from tests.support.states.documents import instance, resource, state


@pytest.mark.parametrize(
    "args",
    [
        ("nope",),
        ("list", "prefix", "extra"),
        ("list", "--nope"),
        ("--format", "xml", "list"),
        ("list", "--format", "csv"),
        ("state", "push"),
        ("state", "push", "no-such-file", "-state", "x"),
        ("state", "push", ".", "-state", "x"),
        ("state", "pull"),
        ("state", "pull", "bad\udcff"),
        ("state", "pull", "x", "-state", "y"),
        ("state", "rm", "-state", "x"),
        ("state", "mv", "-state", "x", "a.b", "a.c", "a.d"),
        ("output", "-state", "x", "-raw"),
        ("output", "-state", "x", "-raw", "-json", "y"),
        ("rollback", "-state", "x", "a.b"),
        ("unlock", "x", "y", "z"),
        ("delete", "x"),
        ("diff",),
        ("graph", "-state", "x", "-dependents"),
        ("slice", "create", "--state", "x", "--name", "y"),
        ("query",),
        ("query", "select 1", "-f", "x"),
        ("list", "--state-url", "http://h/v1/states/x", "--data-dir", "d"),
        ("list", "--state-url", "ftp://h/v1/states/x"),
        ("list", "--data-dir", "none"),
    ],
)
def test_wrong_usage_is_one_line_and_exit_2(kl: Kl, args: tuple[str, ...]) -> None:
    done = kl(*args)
    assert (done.exit_code, done.out) == (2, b"")
    assert done.err.startswith("kl: ")
    assert done.err.count("\n") == 1


def test_every_command_has_help(kl: Kl) -> None:
    context = click.Context(group)
    commands = [group.get_command(context, name) for name in group.list_commands(context)]
    while commands:
        command = commands.pop()
        assert command is not None
        assert command.help
        assert all(param.help for param in command.params if isinstance(param, click.Option))
        assert isinstance(command, Command)  # its options take one dash or two
        commands += command.commands.values() if isinstance(command, click.Group) else ()
    assert b"history" in kl("-h").out == kl("-help").out == kl("--help").out
    assert kl("-version").exit_code == 0
    assert "did you mean refresh?" in kl("refesh").err


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("init -upgrade", "run terraform init"),
        ("validate", "run terraform validate"),
        ("destroy -auto-approve", "run kl apply -destroy"),
        ("workspace list", "select it with -root"),
        ("import aws_vpc.main vpc-123", "run terraform import"),
    ],
)
def test_a_command_of_terraform_says_what_to_run_instead(kl, line, advice):
    done = kl(*line.split())
    assert done.exit_code == 2
    assert advice in done.err


def test_the_shell_completes_states_and_addresses(
    here: Kl, cli_database: Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    put(cli_database, "to-complete", state(1, resource("a", instance({}, index_key="b c"))))

    def complete(words: str) -> list[str]:
        monkeypatch.setenv("_KL_COMPLETE", "bash_complete")
        monkeypatch.setenv("COMP_WORDS", words)
        monkeypatch.setenv("COMP_CWORD", str(words.count(" ")))
        return here().lines

    assert complete("kl history to-c") == ["plain,to-complete"]
    command = "kl state show -state to-complete terra"
    assert complete(command) == ["""plain,'terraform_data.a["b c"]'"""]
    assert complete("kl state show -state nowhere terra") == [""]


def test_options_take_one_dash_or_two(here: Kl, cli_database: Database) -> None:
    put(cli_database, "dashes", state(1, resource("a")))
    for dash in ("-", "--"):
        assert here("state", "list", f"{dash}state", "dashes", f"{dash}json").json
        assert here(f"{dash}format=json", "history", f"{dash}limit=1", "dashes").json
        assert "did you mean -state?" in here("state", "list", f"{dash}stat", "dashes").err
        unknown = here("history", f"{dash}xyz=1", "dashes")
        assert unknown.err == f"kl: usage: unknown option {dash}xyz (see kl history -help)\n"
    assert len(here("history", "-n1", "dashes").lines) == 2
    assert len(here("history", "dashes", "-o", "json").json) == 1
    # The value of an option may look like an option.
    accepted = here("drift", "accept", "-state", "dashes", "-reason", "-state", "terraform_data.x")
    assert accepted.code == "address_not_found"


def test_the_last_of_two_options_counts(here: Kl) -> None:
    assert isinstance(here("--format", "table", "list", "--format", "json").json, list)
    assert here("--format", "json", "list", "--format=table").lines[0].startswith("NAME")


@pytest.mark.variant
@pytest.mark.parametrize(
    ("args", "needless"),
    [
        (("--help",), "asyncio grpc httpx pglast psycopg rich.console"),
        (("list",), "google.protobuf grpc httpx pglast pyengine.embedded rich.console"),
        (
            ("state", "rm", "-state", "x", "a.b"),
            "google.protobuf grpc httpx pglast rich.console",
        ),
        (("query", "select 1"), "grpc httpx"),
    ],
)
def test_a_command_loads_only_what_it_needs(
    cli_database: Database, args: tuple[str, ...], needless: str
) -> None:
    script = (
        "import atexit, sys; from cli.main import main;"
        "atexit.register(lambda: print(sys.argv[1].split() & sys.modules.keys(), file=sys.stderr));"
        "main(sys.argv[2:])"
    ).replace("sys.argv[1].split()", "set(sys.argv[1].split())")
    urls = {
        "KL_DATABASE_URL": cli_database.conninfo(),
        "KL_QUERY_URL": cli_database.conninfo("kl_query"),
    }
    done = subprocess.run(
        [sys.executable, "-c", script, needless, *args],
        check=False,
        capture_output=True,
        text=True,
        cwd=ROOT,
        env=clean_environment() | urls,
    )
    assert done.stderr.splitlines()[-1] == "set()"


def test_the_state_can_be_that_of_the_folder(kl: Kl, service: Server, tmp_path: Path) -> None:
    """The address in the backend block may name a slice. Then `kl` works on this slice, too."""
    whole = service.backend("of the/folder")
    whole.post(state(1, resource("a"), resource("b")))
    address = whole.slice("b", "terraform_data.b").address
    (tmp_path / "main.tf").write_text(
        f'terraform {{\n  backend "http" {{\n    address = "{address}"\n  }}\n}}\n'
    )
    assert kl("status", "--format", "json").json["name"] == "of the/folder"
    document = kl("state", "pull").json
    assert [block["name"] for block in document["resources"]] == ["b"]
    document["serial"] += 1
    document["resources"][0]["instances"][0]["attributes"]["id"] = "b2"
    (tmp_path / "s.json").write_text(json.dumps(document))
    assert kl("state", "push", "s.json").exit_code == 0
    assert len(whole.get().json()["resources"]) == 2
    assert kl("status", "other").code == "state_not_found"
    # Other people's slices do not go back by accident.
    refused = kl("rollback", "-to", "v1")
    assert (refused.exit_code, refused.out) == (2, b"")
    assert "-state of the/folder" in refused.err
    assert kl("rollback", "-to", "v1", "terraform_data.b").exit_code == 0
    conninfo = service.database.conninfo()
    assert kl("list", "--database-url", conninfo).exit_code == 0


def test_the_url_of_a_server_is_enough(
    kl: Kl, service: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KL_STATE_URL", service.url)
    service.backend("a-plain-url").post(state(1))
    assert kl("status", "a-plain-url").exit_code == 0
    assert kl("status").exit_code == 0  # of all states
    done = kl("history")
    assert done.exit_code == 2, done.err
    assert "no state is named" in done.err
    assert "-recursive" not in done.err
    assert "add -recursive" in kl("refresh").err


@pytest.mark.variant
@pytest.mark.parametrize("command", ["plan", "apply"])
def test_a_directory_without_configuration_suggests_recursive(kl, monkeypatch, command):
    monkeypatch.setenv("KL_IAC_BIN", "false")
    done = kl(command)
    assert done.exit_code == 1, done.err
    assert "use -recursive" in done.err
    Path("main.tf").touch()
    assert "-recursive" not in kl(command).err


@pytest.mark.slow
def test_the_first_push_creates_the_embedded_database(kl: Kl, tmp_path: Path) -> None:
    (tmp_path / "s.json").write_text('{"version": 4, "serial": 1, "lineage": "x"}')
    with short_folder() as folder:
        data_dir = ("--data-dir", f"{folder}/data")
        # The owner of the folder is an administrator.
        done = kl("state", "push", "s.json", "-state", "prod", "-source", "apply", *data_dir)
        assert (done.exit_code, done.err) == (0, f"kl: creating a database in {folder}/data\n")
        assert kl(*data_dir, "query", "select state_name from states").out == b"STATE_NAME\nprod\n"
        pid_file = folder / "data" / "pgdata" / "postmaster.pid"
        assert not pid_file.exists()

        os.mkfifo(folder / "pipe")
        args = ("state", "pull", "prod", *data_dir, "-o", str(folder / "pipe"))
        with start(*args, env={}) as process, (folder / "pipe").open("rb"):
            wait_for(lambda: pid_file.exists() or process.poll() is not None)
            process.terminate()
            assert process.wait() == 143
        wait_for(lambda: not pid_file.exists())


def test_an_interrupt_ends_a_command(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    with (
        start("state", "push", str(tmp_path / "pipe"), "-state", "x", env={}) as process,
        (tmp_path / "pipe").open("wb") as pipe,  # waits until kl has opened it
    ):
        process.send_signal(signal.SIGINT)
        pipe.close()  # Python handles a signal that comes just before a read only after that read
        assert process.wait() == 130


@pytest.mark.slow
def test_a_reader_that_goes_away_ends_a_command_quietly(cli_database: Database) -> None:
    put(cli_database, "piped", state(1, *(resource(f"n{number}") for number in range(3000))))
    env = {"KL_DATABASE_URL": cli_database.conninfo()}
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with start("state", "pull", "piped", env=env, **pipes) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        process.stdout.read(10)
        process.stdout.close()
        assert process.stderr.read() == b""
        assert process.wait() == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("query", "lines"),
    [
        ("select '日本' as a, 123456 as b", ["A     B", "日本  123456"]),  # 12 columns
        ("select '日本' as a, 1234567 as b", ["A  日本", "B  1234567"]),
        ("select 1 as a_long_name, 2 as another where false", ["A_LONG_NAME  ANOTHER"]),
    ],
)
def test_a_table_that_is_wider_than_the_terminal(
    cli_database: Database, query: str, lines: list[str]
) -> None:
    env = {"KL_QUERY_URL": cli_database.conninfo("kl_query"), "COLUMNS": "12"}
    main, terminal = pty.openpty()
    with start("query", query, env=env, stdout=terminal) as process:
        assert process.wait() == 0
    assert os.read(main, 1 << 16).decode().splitlines() == lines


def test_control_characters_never_reach_the_terminal(here: Kl) -> None:
    assert "\x1b" not in here("state", "pull", "a\x1b[31m").err
    assert "\x1b" not in here("nope\x1b[31m").err


@pytest.mark.parametrize("words", [["list"], ["query", "select 1"]], ids=lambda words: words[0])
def test_an_invalid_database_url_is_not_shown(
    kl: Kl, monkeypatch: pytest.MonkeyPatch, words: list[str]
) -> None:
    variable = "KL_QUERY_URL" if words[0] == "query" else "KL_DATABASE_URL"
    monkeypatch.setenv(variable, "postgress://u:hunter2@h/x")
    done = kl(*words)
    assert (done.exit_code, done.out) == (2, b"")
    assert variable in done.err
    assert "hunter2" not in done.err


def test_an_unreachable_server_is_named_without_its_password(kl: Kl) -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        port = taken.getsockname()[1]
        http = kl("list", "--state-url", f"http://u:secret@127.0.0.1:{port}/v1/states/x")
        sql = kl("list", "--database-url", f"host=127.0.0.1 port={port} password=secret")
    assert (http.code, sql.code) == ("server_unavailable", "database_unavailable")
    assert f"127.0.0.1:{port}" in http.err
    assert str(port) in sql.err
    assert "secret" not in http.err + sql.err


def test_a_folder_gets_no_token_for_its_server(
    kl: Kl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Whoever clones a repository does not give its server a token by a harmless command."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setenv("KL_TOKEN", "secret-1")
    body = b'{"error": "unauthenticated", "message": "a token is needed"}'
    answer = b"HTTP/1.1 401 No\r\n%sContent-Length: %d\r\n\r\n%s" % (_JSON, len(body), body)
    requests: list[bytes] = []
    for step in range(2):
        with _one_answer(answer, requests) as url:
            (tmp_path / ".kl.toml").write_text(f'state_url = "{url}"\n')
            server = url.partition("/v1/")[0]
            if step == 1:
                assert kl("login", server).exit_code == 0
            done = kl("status")
        assert done.code == "unauthenticated", done.err
        assert (f"run: kl login {server}" in done.err) == (step == 0), done.err
    assert [b"secret-1" in request for request in requests] == [False, True]


def test_headers_of_the_backend_are_sent(kl: Kl, tmp_path: Path) -> None:
    """OpenTofu sends them, too."""
    answer = b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n"
    requests: list[bytes] = []
    with _one_answer(answer, requests) as url:
        (tmp_path / "backend.tofu").write_text(f"""terraform {{
  backend "http" {{
    address = "{url}"
    headers = {{ authorization = "Bearer own" }}
  }}
}}""")
        assert kl("list").code == "forbidden"
    assert b"\r\nauthorization: Bearer own\r\n" in requests[0]


_JSON = b"Content-Type: application/json\r\n"


@pytest.mark.parametrize(
    ("answer", "code"),
    [
        (b"HTTP/1.1 502 Bad Gateway\r\nContent-Length: 4\r\n\r\noops", "unexpected_answer"),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n<login>", "unexpected_answer"),
        (b"HTTP/1.1 302 Found\r\nLocation: /x\r\nContent-Length: 0\r\n\r\n", "unexpected_answer"),
        (b"HTTP/1.1 401 No\r\n" + _JSON + b"Content-Length: 2\r\n\r\n[]", "unauthenticated"),
        (b"nonsense\r\n\r\n", "server_unavailable"),
        (b"", "server_unavailable"),
        (
            b"HTTP/1.1 200 OK\r\n" + _JSON + b"Transfer-Encoding: chunked\r\n\r\n5\r\n[1,2,\r\n",
            "server_unavailable",
        ),
    ],
)
def test_an_answer_that_is_not_ours_leaves_no_file(
    kl: Kl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, answer: bytes, code: str
) -> None:
    monkeypatch.setenv("TF_HTTP_RETRY_MAX", "0")
    for args in (("list",), ("state", "pull", "-o", "state.json")):
        with _one_answer(answer) as url:
            assert kl(*args, "--state-url", url).code == code
    assert list(tmp_path.iterdir()) == []


@contextmanager
def _one_answer(answer: bytes, requests: list[bytes] | None = None) -> Iterator[str]:
    """Run a server that gives one answer, whatever the request is. Keep the request."""
    requests = [] if requests is None else requests

    def serve() -> None:
        connection, _ = listener.accept()
        with connection:
            requests.append(connection.recv(1 << 16))
            connection.sendall(answer)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=serve)
        thread.start()
        yield f"http://127.0.0.1:{listener.getsockname()[1]}/v1/states/x"
        thread.join()


@pytest.mark.parametrize("command", ["plan", "apply", "refresh"])
def test_a_long_list_of_options_is_grouped_by_task(kl, command):
    sections = kl(command, "-help").out.decode().split("\n\n")
    (selection,) = (section for section in sections if "\n  -recursive " in section)
    (others,) = (section for section in sections if section.startswith("Other options:"))
    assert selection.startswith("Choose ")
    assert others.count("\n  -") <= 6
