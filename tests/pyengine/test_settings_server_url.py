"""A state URL that names only a server."""

import pytest

from pyengine import settings

SERVER = "http://kl.example"
URL = f"{SERVER}/v1/states/prod?slice=net"
OTHER = "http://other.example/v1/states/prod"


@pytest.mark.parametrize(
    ("address", "variables", "expected"),
    [
        (URL, {}, (URL, "p")),
        (URL, {"KL_TOKEN": "t"}, (URL, "t")),
        (URL, {"KL_STATE_URL": f"{SERVER}/?via=a"}, (f"{URL}&via=a", "p")),
        (OTHER, {}, (SERVER, None)),
        (None, {}, (SERVER, "p")),
        (None, {"TF_HTTP_ADDRESS": OTHER}, (SERVER, None)),
    ],
)
def test_state_and_password_are_kept_on_their_own_server(tmp_path, address, variables, expected):
    if address:
        backend = f'terraform {{\n  backend "http" {{ address = "{address}" }}\n}}\n'
        (tmp_path / "main.tf").write_text(backend)
    env = {"KL_STATE_URL": SERVER, "TF_HTTP_PASSWORD": "p"} | variables
    loaded = settings.load(env=env, cwd=tmp_path)
    assert (loaded.state_url, loaded.token) == expected


def test_a_server_that_only_the_project_names_gets_no_password(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    (tmp_path / ".kl.toml").write_text(f'state_url = "{SERVER}"')
    assert not settings.load(env={"TF_HTTP_PASSWORD": "p"}, cwd=tmp_path).token
