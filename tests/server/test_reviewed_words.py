"""A review hides the words that are not plain, and binds them as if they showed."""

import json

import pytest

from tests.support.states.documents import state

MASK, NEW_MASK, UNKNOWN = "(sensitive value)", "(new sensitive value)", "(known after apply)"
OLD, NEW, OTHER = "k7Qx9Lm2Vb8Rt4Zp6Hn3", "p2Wd7Yc4Ks9Fj3Gu8Ea5", "z5Bn8Tq3Xv6Cm1Lr9Sd4"
REVIEW_ID = "0123456789abcdef0123456789abcdef"


@pytest.fixture
def planned(backend):
    """Return the server's entry for the update of the attribute `a`. It must show no word."""
    backend.post(state(1)).raise_for_status()

    def entry(before, after, reviewed=None):
        change = {"address": "thing.a", "type": "thing", "actions": ["update"]}
        change |= {"before": {"a": before}, "after": {"a": after}, "reviewed": reviewed}
        plan = {"state": backend.name, "terraform_version": "1.15.0", "objects": [change]}
        response = backend.server.client.post(
            "/v1/plan-values", json=plan | {"review_id": REVIEW_ID}
        )
        assert response.status_code == 200, response.text
        assert [word for word in (OLD, NEW, OTHER) if word in response.text] == []
        return response.json()[0]

    return entry


def paths(entry):
    return [difference["path"] for difference in entry["unreviewed"]]


def test_only_the_changed_line_has_a_new_mask(planned):
    values = planned(f"a {OTHER}\nb {OLD}", f"a {OTHER}\nb {NEW}")["values"]
    assert values["before"]["a"] == f"a {MASK}\nb {MASK}"
    assert values["after"]["a"] == f"a {MASK}\nb {NEW_MASK}"


@pytest.mark.variant
def test_swapped_words_do_not_look_unchanged(planned):
    values = planned(f"a {OLD}\na {NEW}", f"a {NEW}\na {OLD}")["values"]
    assert values["after"]["a"] == f"a {NEW_MASK}\na {MASK}"


@pytest.mark.parametrize(
    "form",
    [
        lambda word: word,
        lambda word: f"agent join {word}",
        lambda word: [{"salt": word}, {"salt": "plain"}],
        lambda word: json.dumps({"salt": word, "password": "sunshine"}),
    ],
    ids=["whole", "text", "list", "json"],
)
def test_a_hidden_word_is_bound(planned, form):
    reviewed = planned(form(OLD), form(NEW))["values"]
    assert paths(planned(form(OLD), form(NEW), reviewed)) == []
    for word in (OTHER, OLD, MASK):
        assert paths(planned(form(OLD), form(word), reviewed)) != []


def test_a_url_with_a_user_is_hidden_and_bound(planned):
    url = "clone https://treetop@example.com/a"
    reviewed = planned(None, url)["values"]
    assert "treetop" not in json.dumps(reviewed)
    assert paths(planned(None, url, reviewed)) == []
    assert paths(planned(None, url.replace("/a", "/b"), reviewed)) == ["a"]


def test_a_hidden_word_is_bound_beside_an_unknown_value(planned):
    reviewed = planned(None, [f"join {NEW}", UNKNOWN])["values"]
    assert paths(planned(None, ["first", f"join {NEW}"], reviewed)) == []
    assert planned(None, [f"join {OTHER}", "last"], reviewed)["unreviewed"] == [
        {"path": "a", "reviewed": f"join {MASK}", "planned": f"join {NEW_MASK}"}
    ]


@pytest.mark.variant
def test_an_unbound_hidden_word_may_differ(planned):
    reviewed = planned(None, {"build": OLD, "salt": NEW})["values"] | {"unbound": ["a.build"]}
    assert paths(planned(None, {"build": OTHER, "salt": NEW}, reviewed)) == []
    assert paths(planned(None, {"build": NEW, "salt": OLD}, reviewed)) == ["a.salt"]
