"""Two plans that kl lets apply side by side add up to Terraform's result for both edits."""

import os
import random

import pytest

from tests.support.shared_values import FORMATS, STYLES, judge

# In these styles, edits of different keys must never stop each other.
PRECISE = ("plain", "defaults", "tags", "table", "lookup", "workspace", "rows", "by name", "by id")


@pytest.mark.slow
@pytest.mark.opentofu
def test_accepted_edits_add_up(folder, tmp_path):
    seed = int(os.environ.get("KL_TEST_SEED", "1000"))
    chance = random.Random(seed)
    blocks = [(style, chance.choice(FORMATS)) for style in STYLES]
    verdicts = list(judge(folder(), tmp_path / "checkouts", blocks))

    accepted = [(block, edits, adds_up) for block, edits, adds_up, stops in verdicts if not stops]
    assert [each for each in accepted if not each[2]] == [], f"seed {seed}"
    needless = [(block, edits) for block, edits, adds_up, stops in verdicts if adds_up and stops]
    assert [each for each in needless if each[0][0] in PRECISE] == [], f"seed {seed}"
    assert len(accepted) > len(verdicts) / 2 > 100
