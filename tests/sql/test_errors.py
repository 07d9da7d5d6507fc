"""Every error has one SQLSTATE, one code and one status, in SQL and in Python alike."""

import re
from pathlib import Path

from pyengine.errors import CODES
from tests.support.servers.clusters import Connection

PROTOCOL = Path(__file__).parents[2] / "docs/reference/http-api.md"


def test_status_fits_the_class(conn: Connection) -> None:
    rows = conn.execute("select sqlstate, http_status from kl.error_codes").fetchall()
    allowed = {"0": {400, 413}, "1": {401, 403}, "2": {400, 404}, "3": {409, 423, 503}, "4": {422}}
    for sqlstate, status in rows:
        assert status in allowed[sqlstate[2]], sqlstate


def test_protocol_lists_the_same_errors() -> None:
    listed = re.findall(
        r"^\| (KL\d{3}) \| `(\w+)` \| (\d{3}) \|$",
        PROTOCOL.read_text(encoding="utf-8"),
        re.MULTILINE,
    )
    assert listed == [(c.sqlstate, c.code, str(c.http_status)) for c in CODES]
