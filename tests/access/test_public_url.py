"""Server URLs with a path, and which server gets a saved token."""

import pytest

from pyengine.errors import KilolockError
from pyengine.settings import load, trust
from server import serving

SERVER = "https://tools.example/a/kilolock"


@pytest.mark.parametrize("suffix", ["", "/", "/v1/states/prod"])
def test_login_accepts_a_path(kl, suffix):
    assert kl("login", SERVER + suffix).exit_code == 0
    assert trust.is_vouched_for(f"{SERVER}/v1/states/app", {})
    assert not trust.is_vouched_for("https://tools.example/v1/states/app", {})


def test_the_public_url_is_what_a_browser_sends(tmp_path):
    env = {"KL_PUBLIC_URL": "HTTPS://Tools.Example:443/a/kilolock/"}
    assert load(env=env, cwd=tmp_path).public_url == SERVER


@pytest.mark.parametrize(
    "url",
    ["a.example", "https://u:p@a", "https://a/ui", "https://a/b?c", 'https://a/"', "http://a//b"],
)
def test_invalid_public_urls(tmp_path, url):
    with pytest.raises(KilolockError, match="invalid public URL"):
        load(env={"KL_PUBLIC_URL": url}, cwd=tmp_path)


def test_a_public_server_needs_tokens(tmp_path):
    settings = load({"listen_addr": "127.0.0.1:0", "public_url": SERVER}, env={}, cwd=tmp_path)
    with pytest.raises(KilolockError, match="would need no token"):
        serving._bind(settings, insecure_open=False)


@pytest.mark.usefixtures("kl")
def test_a_saved_token_goes_only_to_its_server():
    trust.save_token(SERVER, "saved")
    address = f"{SERVER}/v1/states/app"
    assert load({"state_url": address}).token == "saved"
    assert load({"state_url": address}, env={"KL_TOKEN": "typed"}).token == "typed"
    for other in (address.replace("https", "http"), address.replace("/a/", "/b/")):
        assert not load({"state_url": other}).token
        assert not trust.sign_in_settings(address, {"lock_address": other})["token_is_trusted"]
