"""Settings: where they come from, and what is refused."""

import json
import os
import pwd
from pathlib import Path

import pytest

from pyengine import settings
from pyengine.errors import KilolockError

URL = "http://127.0.0.1:8080/v1/states/prod"


def _init(folder: Path, config: dict[str, object]) -> None:
    """Record a backend as `terraform init` does."""
    (folder / ".terraform").mkdir()
    document = {"version": 3, "backend": {"type": "http", "config": config}}
    (folder / ".terraform" / "terraform.tfstate").write_text(json.dumps(document))


def test_defaults(tmp_path: Path) -> None:
    loaded = settings.load(env={"USER": "ada"}, cwd=tmp_path)
    assert (loaded.listen, loaded.max_body_bytes) == (("127.0.0.1", 8080), 1 << 30)
    assert (loaded.transport, loaded.embedded) == ("sql", True)
    assert loaded.actor == "ada@cli"
    account = pwd.getpwuid(os.getuid()).pw_name
    assert settings.load(env={}, cwd=tmp_path).actor == f"{account}@cli"


def test_the_nearest_place_counts(tmp_path: Path) -> None:
    _init(tmp_path, {"address": URL + "-backend"})

    def url(flags: dict[str, str], env: dict[str, str]) -> str | None:
        return settings.load(flags, env=env, cwd=tmp_path).state_url

    assert url({}, {}) == URL + "-backend"
    (tmp_path / ".kl.toml").write_text(f'state_url = "{URL}-file"\n')
    assert url({}, {}) == URL + "-file"
    assert url({}, {"KL_STATE_URL": URL + "-env"}) == URL + "-env"
    assert url({"state_url": URL + "-flag"}, {"KL_STATE_URL": URL + "-env"}) == URL + "-flag"


@pytest.mark.parametrize(
    ("flags", "env", "transport", "embedded"),
    [
        ({}, {"KL_STATE_URL": URL}, "http", True),
        ({}, {"KL_DATABASE_URL": "host=x"}, "sql", False),
        ({}, {"KL_DATABASE_URL": "host=x", "KL_STATE_URL": URL}, "sql", False),
        ({"state_url": URL}, {"KL_DATABASE_URL": "host=x"}, "http", False),
        ({"data_dir": "d"}, {"KL_DATABASE_URL": "host=x"}, "sql", True),
        ({"data_dir": "d"}, {"KL_STATE_URL": URL}, "sql", True),
    ],
)
def test_the_nearest_place_decides_between_server_and_database(
    tmp_path: Path, flags: dict[str, str], env: dict[str, str], transport: str, *, embedded: bool
) -> None:
    loaded = settings.load(flags, env=env, cwd=tmp_path)
    assert (loaded.transport, loaded.embedded) == (transport, embedded)


def test_the_file_is_looked_for_up_to_the_root_of_the_repository(tmp_path: Path) -> None:
    deep = tmp_path / "repo" / "a" / "b"
    deep.mkdir(parents=True)
    (tmp_path / ".kl.toml").write_text(f'state_url = "{URL}-outside"\n')
    (tmp_path / "repo" / ".git").mkdir()
    assert settings.load(env={}, cwd=deep).state_url is None
    (tmp_path / "repo" / ".kl.toml").write_text(f'state_url = "{URL}-inside"\n')
    assert settings.load(env={}, cwd=deep).state_url == f"{URL}-inside"


@pytest.mark.parametrize(
    "text",
    [
        "state_url =",
        'stateurl = "x"\n',
        'token = "x"\n',
        'database_url = "postgresql://elsewhere/x"\n',
        'data_dir = "data"\n',
        "[auth]\npassword = 'x'\n",
        "[auth]\ntoken_env = 'AWS_SECRET_ACCESS_KEY'\n",
    ],
)
def test_the_file_of_a_folder_can_only_name_a_state(tmp_path: Path, text: str) -> None:
    (tmp_path / ".kl.toml").write_text(text)
    with pytest.raises(KilolockError) as caught:
        settings.load(env={}, cwd=tmp_path)
    assert (caught.value.code, caught.value.exit_code) == ("invalid_configuration", 2)
    assert str(tmp_path / ".kl.toml") in caught.value.message


BACKEND = 'terraform {{ backend "http" {{\n address = "{}"\n }} }}'


@pytest.mark.parametrize("name", [".kl.toml", "main.tf", ".terraform"])
@pytest.mark.parametrize("variable", ["KL_TOKEN", "TF_HTTP_PASSWORD"])
def test_a_folder_gets_no_token_for_its_server(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, variable: str
) -> None:
    """The user has to name the server, too: in the environment, or once with kl login."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    env = {variable: "secret-1", "KL_TOKEN" if name == ".kl.toml" else variable: "secret-1"}
    if name == ".terraform":
        _init(tmp_path, {"address": URL})
    else:
        text = f'state_url = "{URL}"\n' if name == ".kl.toml" else BACKEND.format(URL)
        (tmp_path / name).write_text(text)
    loaded = settings.load(env=env, cwd=tmp_path)
    assert (loaded.state_url, loaded.token, loaded.token_withheld) == (URL, "", True)

    settings.approved_servers().parent.mkdir(parents=True)
    settings.approved_servers().write_text("http://127.0.0.1\nhttp://127.0.0.1:8080\n")
    loaded = settings.load(env=env, cwd=tmp_path)
    assert (loaded.token, loaded.token_withheld) == ("secret-1", False)
    assert "secret-1" not in repr(loaded)


def test_the_environment_names_a_server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    env = {"KL_TOKEN": "secret-1"}
    assert settings.load(env=env | {"KL_STATE_URL": URL}, cwd=tmp_path).token == "secret-1"
    _init(tmp_path, {"password": "p"})
    assert settings.load(env=env | {"TF_HTTP_ADDRESS": URL}, cwd=tmp_path).token == "secret-1"


def test_the_password_of_a_backend_is_the_token_for_that_backend(tmp_path: Path) -> None:
    _init(tmp_path, {"address": URL, "password": "p"})
    assert settings.load(env={}, cwd=tmp_path).token == "p"
    assert settings.load(env={"KL_TOKEN": "other"}, cwd=tmp_path).token == "p"
    assert settings.load(env={"KL_STATE_URL": URL}, cwd=tmp_path).token is None


def test_the_backend_block_counts_before_init(tmp_path: Path) -> None:
    (tmp_path / "main.tf").write_text(
        f'terraform {{\n  # backend "http" {{ address = "no" }}\n  backend "http" {{\n'
        f'    address = "{URL}%20eu"\n    password = var.no\n  }}\n}}\n'
    )
    loaded = settings.load(env={}, cwd=tmp_path)
    assert (loaded.state_url, loaded.transport) == (URL + "%20eu", "http")


def test_opentofu_has_headers_and_files_of_its_own(tmp_path: Path) -> None:
    (tmp_path / "backend.tf").write_text(BACKEND.format("http://127.0.0.1:1/v1/states/old"))
    (tmp_path / "backend.tofu").write_text(f"""
terraform {{
  backend "http" {{
    headers = {{
      Authorization = "Bearer t",
      "X-Region"    = "eu"
      address       = "no"
    }}
    address = "{URL}"
  }}
}}""")
    loaded = settings.load(env={}, cwd=tmp_path)
    assert loaded.state_url == URL
    assert loaded.headers == {"Authorization": "Bearer t", "X-Region": "eu", "address": "no"}
    _init(tmp_path, {"address": URL, "headers": {"X-Region": "us"}, "password": None})
    assert settings.load(env={}, cwd=tmp_path).headers == {"X-Region": "us"}
    assert settings.load(env={"KL_STATE_URL": URL}, cwd=tmp_path).headers == {}
    assert "Bearer t" not in repr(loaded)


def test_the_backend_of_another_product_is_ignored(tmp_path: Path) -> None:
    _init(tmp_path, {"address": "https://gitlab.example/api/v4/projects/1/terraform/state/x"})
    assert settings.load(env={}, cwd=tmp_path).state_url is None


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("0.0.0.0:80", ("0.0.0.0", 80)),
        ("[::1]:8080", ("::1", 8080)),
        (":0", ("127.0.0.1", 0)),
        ("localhost:65535", ("localhost", 65535)),
    ],
)
def test_listen_address(text: str, expected: tuple[str, int]) -> None:
    assert settings.parse_listen(text) == expected


def test_loopback() -> None:
    hosts = ("127.0.0.1", "127.1.2.3", "::1", "localhost", "0.0.0.0", "::", "127.0.0.1.example.com")
    assert [host for host in hosts if settings.is_loopback(host)] == list(hosts[:4])


@pytest.mark.parametrize(
    ("text", "expected"), [("1024", 1024), ("1G", 1 << 30), ("5 MiB", 5 << 20), ("2kb", 2048)]
)
def test_size(text: str, expected: int) -> None:
    assert settings.parse_size(text) == expected


@pytest.mark.parametrize(
    ("name", "value"),
    [
        *(("KL_LISTEN_ADDR", text) for text in ("8080", "host", "host:", "h:65536", "::1:80")),
        *(("KL_MAX_BODY", text) for text in ("-1", "1.5G", "lots")),
        *(("KL_QUERY_SECONDS", text) for text in ("0", "1.5", "10000")),
        ("KL_REPORT_SECONDS", "5m"),
        ("KL_AUTH", "none"),
        ("KL_AUTH", "static"),  # without a token
        ("KL_TLS_CERT", "cert.pem"),  # without a key
    ],
)
def test_an_invalid_value_is_refused(tmp_path: Path, name: str, value: str) -> None:
    with pytest.raises(KilolockError) as caught:
        settings.load(env={name: value}, cwd=tmp_path)
    assert caught.value.code == "invalid_configuration"


def test_a_server_without_a_state() -> None:
    assert settings.split_state_url("https://h:1/") == ("https://h:1", "")


def test_a_state_url_is_unescaped_once() -> None:
    url = "https://h:1/base/v1/states/ws_1/env_2/a%252Fb%20c?x=1"
    assert settings.split_state_url(url) == ("https://h:1/base", "ws_1/env_2/a%2Fb c")


@pytest.mark.parametrize(
    "url",
    [
        "x",
        "http://h/v1/states/",
        "http://h/a",
        "http://[::1/v1/states/a",
        "http://h:port/v1/states/a",
        "ada:hunter2@h/prod",
        "ftp://ada:hun/hunter2@h/prod",
        "http://ada:hun/hunter2@h/prod",
        "http://h/prod?token=hunter2",
    ],
)
def test_an_invalid_state_url_is_shown_without_its_password(url: str) -> None:
    with pytest.raises(KilolockError) as caught:
        settings.split_state_url(url)
    assert (caught.value.code, caught.value.exit_code) == ("invalid_configuration", 2)
    assert "hun" not in caught.value.message


@pytest.mark.parametrize(
    "url",
    [
        "notaurl",
        "postgress://ada:hunter2@example.org/x",
        "postgresql://ada:hunter2@example.org/x?hunter2=1",
        "postgresql://ada:hunter2@example.org:hunter2/x",
        "postgresql://ada:hunter2@example.org:70000/x",
        "postgresql://ada:hunter2%@example.org/x",
        "postgresql://ada:1234/hunter2@example.org/x",  # a password that begins like a port
        "postgresql://ada:x@hunter2@example.org/x",
        "host=example.org password='hunter2",
        "host=example.org password=hunter2\udcff",
    ],
)
def test_an_invalid_database_url_is_never_shown(tmp_path: Path, url: str) -> None:
    def message(flags: dict[str, str], env: dict[str, str]) -> str:
        loaded = settings.load(flags, env=env, cwd=tmp_path)
        assert "hunter2" not in repr(loaded)
        with pytest.raises(KilolockError) as caught:
            _ = (loaded.query_conninfo, loaded.database_conninfo)
        assert (caught.value.code, caught.value.exit_code) == ("invalid_configuration", 2)
        assert caught.value.__suppress_context__ or caught.value.__context__ is None
        return caught.value.message

    assert message({"database_url": url}, {}).startswith("invalid --database-url: ")
    assert message({}, {"KL_DATABASE_URL": url}).startswith("invalid KL_DATABASE_URL: ")
    assert message({"query_url": url}, {}).startswith("invalid --query-url: ")


@pytest.mark.parametrize(
    "url",
    ["", "service=x", "postgresql://", "postgresql://u:p%40@a:1,b/x", "host=a,b port=5432,"],
)
def test_what_libpq_can_read_is_a_database_url(tmp_path: Path, url: str) -> None:
    flags = {"database_url": url}
    assert settings.load(flags, env={}, cwd=tmp_path).database_conninfo == url
