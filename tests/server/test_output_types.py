"""An output is stored if, and only if, Terraform can load it."""

import json

import pytest

from tests.support.states.documents import encoded, state
from tests.support.states.output_types import CASES


@pytest.mark.parametrize(("body", "is_readable"), CASES, ids=json.dumps)
def test_the_server_refuses_what_terraform_cannot_load(backend, body, is_readable):
    response = backend.post(state(outputs={"o": body}))
    assert response.status_code == (200 if is_readable else 400), response.text
    assert is_readable or response.json()["message"].startswith("output.o: its ")


@pytest.mark.parametrize("number", [f"0.{'0' * 20000}1", "-1" + "0" * 200000], ids=["tiny", "huge"])
def test_a_number_beyond_the_range_of_postgresql(backend, number):
    """Terraform writes numbers without an exponent."""
    document = encoded(state(outputs={"o": {"value": "N", "type": "number"}}))
    response = backend.post(document.replace(b'"N"', number.encode()))
    assert response.status_code == 200, response.text
    assert number in backend.get().text
