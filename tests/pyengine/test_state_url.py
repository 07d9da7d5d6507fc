"""State URLs."""

import pytest

from pyengine.errors import KilolockError
from pyengine.settings import split_state_url
from pyengine.settings.state_url import StateUrl, shown_server, state_path, with_slice

STATES = "https://h/v1/states/"


def test_spellings_of_one_state_are_equal():
    urls = (f"{STATES}a/b?slice=s", "https://ann:pw@H:443/v1/states/a%2Fb?x=1&slice=s&slice=s")
    assert {StateUrl.parse(url) for url in urls} == {StateUrl("https://h:443", "a/b", "s")}


@pytest.mark.parametrize(
    "url", [None, "https://h/", STATES, f"{STATES}a?version=1", f"{STATES}a?slice=s&slice=t"]
)
def test_what_names_no_current_state(url):
    assert StateUrl.parse(url) is None


@pytest.mark.parametrize("stray", [" ", "\t", "\n", "\r\n", "\0", "\xa0", "\u200b", "\ufeff"])
@pytest.mark.parametrize(
    "pattern",
    ["{}" + STATES + "a", *(STATES + end for end in ("a{}", "{}a", "a{}?slice=s", "a?slice=s{}"))],
)
def test_stray_white_space_selects_no_state(pattern, stray):
    url = pattern.format(stray)
    assert StateUrl.parse(url) is None
    assert StateUrl.of_lock(url) is None
    with pytest.raises(KilolockError, match="white space"):
        split_state_url(url)


def test_a_line_break_inside_an_address_is_not_dropped():
    assert StateUrl.parse(f"{STATES}a\nb") is None
    assert StateUrl.of_lock(f"{STATES}a/lock\n") is None


@pytest.mark.parametrize(("written", "name"), [("a b", "a b"), ("%20a%20", " a "), ("ü", "ü")])
def test_a_name_may_have_spaces(written, name):
    assert StateUrl.read(STATES + written).state == name


@pytest.mark.parametrize("name", [" a ", "a/../b", "a?b#c", "50%", "a@b"])
def test_a_built_url_names_its_state_and_slice(name):
    url = with_slice(f"https://h{state_path(name)}?slice=old", "new")
    assert StateUrl.parse(url) == StateUrl("https://h:443", name, "new")


@pytest.mark.parametrize("url", [f"{STATES}a/lock?slice=s", "https://h/v1/state-unlock/a?slice=s"])
def test_lock_addresses(url):
    assert StateUrl.of_lock(url) == StateUrl("https://h:443", "a", "s")


@pytest.mark.parametrize("login", ["", "ci:secret@", "ci:/secret@", "ci:12/secret@", "sec/ret@"])
def test_a_shown_server_has_no_login(login):
    assert shown_server(f"https://{login}h:8/kl/v1/states/a@b") == "https://h:8/kl"
