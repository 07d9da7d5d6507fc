"""Drift and diffs cut a long text around its difference, by the same rule."""

import pytest

from cli.commands.history import change_cells
from tests.support.states.findings import Team, aws

START, END = "# Lorem ipsum. " * 20, " dolor sit ämet" * 20


def cut(backend, old, new):
    """Return the summary of the drift, after checking that the diff has the same texts."""
    team = Team(backend)
    team.apply(aws("acme_policy.a", text=old))
    team.refresh(aws("acme_policy.a", text=new))
    (summary,) = team.findings()
    (row,) = team.call("diff_versions")
    assert summary == "{} {} -> {}".format(*change_cells(*row["changes"]))
    return summary


def test_the_difference_keeps_its_context(backend):
    before, after = START[-30:], END[:30]
    assert cut(backend, f"{START}read{END}", f"{START}sudo{END}") == (
        f"text ...{before}read{after}... -> ...{before}sudo{after}..."
    )


@pytest.mark.variant
@pytest.mark.parametrize(
    ("old", "new"),
    [
        (START, f"{START}sudo"),
        (END, f"sudo{END}"),
        (f"{START}read{END}one", f"{START}sudo{END}two"),
        ("a " * 100, "a " * 50 + "sudo " + "a " * 50),
        ("read", "sudo" + END),
        ("x " * 37 + "read", "x " * 37 + "sudo"),
    ],
    ids=["appended", "prepended", "twice", "repetitive", "one is short", "both fit"],
)
def test_the_first_difference_is_always_shown(backend, old, new):
    shown_old, shown_new = cut(backend, old, new).removeprefix("text ").split(" -> ")
    assert "sudo" in shown_new
    assert max(len(shown_old), len(shown_new)) <= 80
