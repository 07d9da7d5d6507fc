"""A review file that has passed through PowerShell or a Windows editor."""

import pytest

from cli.commands.recursive import is_review
from pyengine.client.roots.reviewing.review_file import Review, read_review
from pyengine.errors import KilolockError


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "review.json"
    Review(
        id="1",
        changed=True,
        refresh=True,
        destroy=False,
        with_values=False,
        only=["zürich"],
        exclude=[],
        roots=[],
    ).write(path)
    return path


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"])
def test_a_review_file_may_have_any_unicode_encoding(file, encoding):
    file.write_text(file.read_text("utf-8"), encoding, newline="\r\n")
    assert is_review(file)
    assert read_review(file).only == ["zürich"]


def test_a_code_page_is_named_as_the_cause(file):
    file.write_text(file.read_text("utf-8"), "cp1252")
    assert is_review(file)
    with pytest.raises(KilolockError, match="is not UTF-8"):
        read_review(file)


def test_a_saved_plan_is_no_review_file(file):
    file.write_bytes(b"PK\x03\x04" + file.read_bytes())
    assert not is_review(file)
    with pytest.raises(KilolockError, match=r"is not a review file.*kl plan -recursive -out"):
        read_review(file)
