"""Files are read as Windows editors and PowerShell save them."""

import gzip

import pytest

from pyengine.errors import KilolockError
from pyengine.text import textfile

TEXT = 'name = "Zürich 🌍"\r\nsize = 1\n'


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"])
def test_a_byte_order_mark_selects_the_encoding(tmp_path, encoding):
    (tmp_path / "a").write_bytes(f"\ufeff{TEXT}".encode(encoding))
    assert textfile.read_text(tmp_path / "a") == TEXT


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_the_mark_is_optional(encoding):
    assert textfile.decode(TEXT.encode(encoding), "a") == TEXT


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        ("a\nZürich".encode("cp1252"), "a.toml is not UTF-8 (line 2)"),
        (TEXT.encode("utf-16")[:-1], "a.toml is not UTF-16-LE (line 2)"),
        (gzip.compress(b"{}", mtime=0), "use a text file"),
        (b"\xef\xbb\xbfa\n\xfc", "a.toml is not UTF-8 (line 2)"),
    ],
)
def test_other_files_are_refused_with_the_cause(data, cause):
    with pytest.raises(KilolockError) as error:
        textfile.decode(data, "a.toml")
    assert cause in error.value.message
