"""An output is stored if, and only if, Terraform can load it."""

import json

import pytest

from tests.support.documents import state
from tests.support.output_types import CASES


@pytest.mark.parametrize(("body", "is_readable"), CASES, ids=json.dumps)
def test_the_server_refuses_what_terraform_cannot_load(backend, body, is_readable):
    response = backend.post(state(outputs={"o": body}))
    assert response.status_code == (200 if is_readable else 400), response.text
    assert is_readable or response.json()["message"].startswith("output.o: its ")
