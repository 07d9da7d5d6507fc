"""pyengine/_features.py is the only table of what older servers lack."""

import re
from pathlib import Path

import pytest

from pyengine._features import Feature

pytestmark = pytest.mark.variant

ROOT = Path(__file__).parents[2]
TABLE = ROOT / "pyengine" / "_features.py"


@pytest.fixture(scope="module")
def sources():
    """The text of each Python file of the product, except the table."""
    paths = [path for name in ("cli", "pyengine", "server") for path in (ROOT / name).rglob("*.py")]
    return {
        path.relative_to(ROOT).as_posix(): path.read_text(encoding="utf-8")
        for path in paths
        if path != TABLE
    }


def test_no_other_file_compares_with_the_error_code(sources):
    found = [name for name, text in sources.items() if "server_too_old" in text]
    assert found == [], "use if_supported or lacks, with a Feature"


def test_the_constant_is_only_for_code_that_handles_every_request(sources):
    assert {name for name, text in sources.items() if re.search(r"\bTOO_OLD\b", text)} == {
        "pyengine/_workflows/client/http_client.py",
        "pyengine/_workflows/migration/batch.py",
    }


def test_the_code_and_its_comments_name_exactly_the_features_of_the_table(sources):
    named = {name for text in sources.values() for name in re.findall(r"\bFeature\.(\w+)", text)}
    assert named == set(Feature.__members__)


def test_the_outline_lists_the_features_that_the_table_expects():
    outline = (ROOT / "sql/functions/plans/state_outline.sql").read_text(encoding="utf-8")
    (array,) = re.findall(r"'features', array\[(.*?)\]", outline, re.DOTALL)
    expected = {feature.listed_as for feature in Feature if feature.listed_as}
    assert set(re.findall(r"'(\w+)'", array)) == expected
