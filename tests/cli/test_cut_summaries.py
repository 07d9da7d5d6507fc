"""A summary that exceeds a comment says what it leaves out, and keeps the destructive changes."""

import re

import pytest

from pyengine.client.planning.reporting.change_records import ChangeRecord
from pyengine.client.planning.reporting.summary import Section, as_markdown

CREATE, DELETE, REPLACE = ("create",), ("delete",), ("delete", "create")


def changes(actions, number):
    return [ChangeRecord(f"aws_instance.{actions[-1]}[{no}]", actions) for no in range(number)]


def summary_of(*roots):
    sections = [Section(f"root-{no}", [], found) for no, found in enumerate(roots)]
    text = as_markdown("Plan", "totals", sections)
    assert len(text.encode()) < 32_000
    return text


def left_out(text, action):
    notice = text.splitlines()[4]
    assert notice.startswith("**This summary is cut.**")
    found = re.search(rf"([\d,]+) to {action}", notice)
    return int(found[1].replace(",", "")) if found else 0


def test_a_whole_summary_does_not_say_that_it_is_cut():
    text = summary_of(changes(CREATE, 200), changes(DELETE, 200))
    assert text.count("`aws_instance.") == 400
    assert "cut" not in text


def test_the_destructive_changes_of_one_root_come_before_the_creations_of_all_others():
    destructive = changes(CREATE, 50) + changes(DELETE, 200) + changes(REPLACE, 200)
    text = summary_of(*[changes(CREATE, 100)] * 40, destructive)
    assert text.count("| destroy |") == 200
    assert text.count("| replace |") == 200
    assert left_out(text, "destroy") + left_out(text, "replace") == 0
    assert left_out(text, "create") == 4050 - text.count("| create |")


@pytest.mark.parametrize("roots", [1, 3, 1000])
def test_no_creation_is_shown_while_a_destruction_is_left_out(roots):
    each = 3000 // roots
    text = summary_of(*[changes(CREATE, 1) + changes(DELETE, each)] * roots)
    assert "| create |" not in text
    assert left_out(text, "create") == roots
    assert left_out(text, "destroy") == 3000 - text.count("| destroy |")
    assert f" in {roots:,} root module" in text


def test_the_objects_of_a_shared_row_count_one_by_one():
    retags = [
        ChangeRecord(f"aws_vpc.a[{no}]", ("update",), ("tags_all",), default_tags=("by",))
        for no in range(70)
    ]
    assert left_out(summary_of(changes(DELETE, 2000) + retags), "update") == 70
