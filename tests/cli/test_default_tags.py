"""Which updates change only default tags, and which tags a refresh keeps."""

import json

import pytest

from pyengine.client.planning.reporting.change_records import ChangeRecord
from pyengine.client.planning.reporting.summary import diffs_of
from pyengine.client.planning.values.default_tags import find_retagged_keys
from pyengine.client.planning.values.diff import ChangeValues
from pyengine.client.terraform.plan import PlannedChange
from pyengine.refresh.reading import keep_own_tags

ANN, BOB = {"by": "ann"}, {"by": "bob"}


def aws(own, merged, **more):
    return {"tags": own, "tags_all": merged, **more}


def google(own, merged):
    return {"labels": own, "terraform_labels": merged, "effective_labels": merged}


@pytest.mark.parametrize(
    ("before", "after", "keys"),
    [
        (aws(None, ANN), aws(None, BOB), {"by"}),
        (aws(ANN, ANN), aws({}, BOB), {"by"}),
        (aws(None, None), aws(None, BOB), {"by"}),
        (google(None, ANN), google(None, BOB), {"by"}),
        (aws(ANN, ANN), aws(BOB, BOB), set()),
        (aws({"a": "1"}, ANN | {"a": "1"}), aws(None, BOB), set()),
        (aws(None, ANN, size=1), aws(None, BOB, size=2), set()),
    ],
)
def test_the_keys_of_an_update(before, after, keys):
    updated = frozenset(name for name in after if before[name] != after[name])
    change = PlannedChange(
        "t.a", "", ("update",), None, False, False, updated, frozenset(), before, after, None
    )
    assert find_retagged_keys(change) == keys


def test_a_shared_diff_hides_no_new_value():
    deployers = {"t.a": BOB, "t.b": {"by": "eve"}, "t.c": BOB}
    changes = [ChangeRecord(address, ("update",), default_tags=("by",)) for address in deployers]
    values = [
        ChangeValues(address, before={"tags_all": ANN}, after={"tags_all": tags})
        for address, tags in deployers.items()
    ]
    assert [diff.lines[0] for diff in diffs_of(changes, values, {})] == [
        "# update t.a, and the same default tags of 1 other object",
        "# update t.b",
    ]


@pytest.mark.parametrize(
    ("before", "read", "stored"),
    [
        (aws(None, ANN, size=1), aws(ANN, ANN, size=2), aws(None, ANN, size=2)),
        (aws(None, ANN), aws(BOB, BOB), aws(BOB, BOB)),
        (aws(ANN, None), aws(BOB, None), aws(BOB, None)),
        (google(None, ANN), google(ANN, ANN), google(None, ANN)),
        (google(ANN, ANN), google(BOB, BOB), google(BOB, BOB)),
    ],
)
def test_a_refresh_keeps_the_own_tags_unless_the_cloud_has_others(before, read, stored):
    kept = keep_own_tags(json.dumps(before).encode(), json.dumps(read).encode())
    assert json.loads(kept) == stored
