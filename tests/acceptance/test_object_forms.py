"""The real binaries agree with the forms that tests/server/test_object_forms.py expects."""

import json

import pytest

from tests.support.modules.terraform import OLD_BINARIES, Terraform, programs
from tests.support.states.object_forms import CASES, edited

pytestmark = [pytest.mark.slow, pytest.mark.costly]


@pytest.mark.parametrize(("field", "value", "is_readable"), CASES, ids=json.dumps)
def test_whether_any_binary_loads_a_form(tmp_path, field, value, is_readable):
    if not OLD_BINARIES:
        pytest.skip("KL_TEST_OLD_BINARIES is not set")
    (tmp_path / "terraform.tfstate").write_text(json.dumps(edited(field, value)))
    binaries = (Terraform(tmp_path, binary) for binary in (*OLD_BINARIES, *programs().values()))
    assert any(each.attempt("state", "list").exit_code == 0 for each in binaries) == is_readable
