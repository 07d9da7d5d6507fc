"""A refusal tells a new user what is wrong, and where to change it."""

import socket
import struct
from concurrent.futures import ThreadPoolExecutor
from uuid import uuid4

import pytest

from pyengine.settings import load, trust
from server.commands import main
from tests.support.modules.terraform import Terraform, programs
from tests.support.network.comment_api import running_api

pytestmark = pytest.mark.slow


@pytest.fixture
def address(guarded, kl, tmp_path, monkeypatch):
    """Initialize the current directory, whose lock addresses come from the environment."""
    if "terraform" not in programs():
        pytest.skip("terraform is not on PATH")
    url = f"{guarded.server.url}/v1/states/{uuid4()}"
    login = {"TF_HTTP_USERNAME": "kl", "TF_HTTP_PASSWORD": guarded.token("state:read")}
    terraform = Terraform(tmp_path / "root", programs()["terraform"], login)
    terraform.write(f'terraform {{\nbackend "http" {{ address = "{url}" }}\n}}', "backend.tf")
    terraform.write('resource "terraform_data" "a" {}')
    terraform("init")
    monkeypatch.chdir(tmp_path / "root")
    assert kl("login", guarded.server.url).exit_code == 0
    for name in ("TF_HTTP_LOCK_ADDRESS", "TF_HTTP_UNLOCK_ADDRESS"):
        monkeypatch.setenv(name, url)
    return url


@pytest.mark.usefixtures("address")
@pytest.mark.parametrize("scope", [(), ("-target=terraform_data.a",)])
def test_a_plan_with_a_read_only_token(guarded, kl, monkeypatch, scope):
    monkeypatch.setenv("KL_TOKEN", guarded.token("state:read", name="reviewer"))
    refused = kl("plan", *scope)
    assert 'the token "reviewer" does not have the permission state:write' in refused.err
    assert "-lock=false" in refused.err
    assert kl("plan", *scope, "-lock=false").exit_code == 0


@pytest.mark.usefixtures("address")
@pytest.mark.parametrize("variable", ["KL_TOKEN", "TF_HTTP_PASSWORD"])
def test_a_plan_with_an_expired_token(guarded, kl, monkeypatch, variable):
    name = str(uuid4())
    monkeypatch.setenv(variable, guarded.token("state:read", "state:write", name=name))
    expire = "update kl_internal.tokens set expires_at = now() where name = %(name)s returning 1"
    guarded.server.rows(expire, name=name)
    assert f"expired or revoked; replace the token in {variable}" in kl("plan").err


@pytest.mark.usefixtures("address")
def test_a_lock_address_on_another_server_gets_no_token(guarded, kl, monkeypatch):
    monkeypatch.setenv("KL_TOKEN", guarded.token("state:read", "state:write"))
    with running_api() as other:
        monkeypatch.setenv("TF_HTTP_LOCK_ADDRESS", other.url)
        monkeypatch.setenv("TF_HTTP_LOCK_METHOD", "POST")
        refused = kl("plan")
    assert not any(other.credentials)
    assert "TF_HTTP_LOCK_ADDRESS names another server" in refused.err


@pytest.mark.usefixtures("kl")
@pytest.mark.parametrize("name", ["lock_address", "unlock_address"])
@pytest.mark.parametrize("is_overridden", [False, True])
def test_a_saved_token_depends_on_the_lock_address_in_effect(name, is_overridden):
    url = "https://kilolock.example/v1/states/app"
    trust.save_token(url, "saved")
    backend = {"address": url, name: url if is_overridden else None}
    env = {f"TF_HTTP_{name.upper()}": "https://other.example/lock"}
    assert load(env=env, backend_only=True, recorded=backend).token_is_trusted == is_overridden


def test_a_token_for_other_states_is_named(guarded):
    token = guarded.token("state:read", name="team", state_prefix="team")
    refused = guarded.request(token, "GET", "/v1/states/other").json()
    assert refused["message"].startswith('the token "team" may not use this state')


@pytest.mark.parametrize(
    ("option", "text"),
    [("-permission=admin", "write --permission instead"), ("-purpose", "-purpose")],
)
def test_an_option_of_kld_with_one_dash(capsys, option, text):
    with pytest.raises(SystemExit):
        main(["token", "create", "ci", option])
    assert text in capsys.readouterr().err


def test_a_database_that_asks_for_a_password(capsys, monkeypatch, tmp_path):
    def ask_for_password(listener):
        with listener.accept()[0] as connection:
            connection.recv(1024)
            connection.sendall(struct.pack("!cII", b"R", 8, 3))  # AuthenticationCleartextPassword
            connection.recv(1024)

    monkeypatch.delenv("PGPASSWORD", raising=False)
    monkeypatch.setenv("PGPASSFILE", str(tmp_path / "missing"))
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        listener.settimeout(60)
        pool.submit(ask_for_password, listener)
        port = listener.getsockname()[1]
        url = f"postgresql://kilolock@127.0.0.1:{port}/kilolock?sslmode=disable&gssencmode=disable"
        with pytest.raises(SystemExit):
            main(["migrate", "--database-url", url])
    assert "it requires a password" in capsys.readouterr().err
