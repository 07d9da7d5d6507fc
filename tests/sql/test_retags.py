"""Which writes change only the values of default tags."""

import json

import pytest

BEFORE = {"size": 1, "tags": None, "tags_all": {"by": "ann", "team": "web"}}
RETAG = {"tags_all": {"by": "bob", "team": "web"}}
LABELS = ("terraform_labels", "effective_labels")


@pytest.mark.parametrize(
    ("before", "edit", "tags"),
    [
        (BEFORE, RETAG, ["tags.by"]),
        (BEFORE, {"tags": {"by": "ann"}}, []),
        (BEFORE, RETAG | {"size": 2}, None),
        (BEFORE, RETAG | {"tags": {"by": "bob"}}, None),
        (BEFORE, {"tags_all": {"by": "bob"}}, None),
        (BEFORE, {"tags_all": {"by": "bob", "team": "web", "new": ""}}, None),
        (BEFORE, {"tags_all": None}, None),
        (
            {name: {"by": "ann"} for name in LABELS},
            {name: {"by": "bob"} for name in LABELS},
            ["labels.by"],
        ),
    ],
)
def test_a_write_is_a_retag_only_without_any_other_change(backend, before, edit, tags):
    old, new = (json.dumps({"attributes": each}) for each in (before, before | edit))
    query = "select kl_internal.retagged_between(%(old)s, %(new)s)"
    assert backend.server.rows(query, old=old, new=new) == [(tags,)]
