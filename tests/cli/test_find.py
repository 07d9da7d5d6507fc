"""kl find, and kl list with long names."""

import sys

from tests.support.states.documents import instance, resource, state
from tests.support.states.readers import marks


def test_find(at, put, name):
    attributes = {"id": f"i-{name}", "arn": f"arn:{name}"}
    first = resource("a", instance(attributes, sensitive_attributes=marks("arn")))
    put(state(1, first, resource("b", instance({"id": f"i-{name}-2"}))))
    assert at("find", f"i-{name}").out.decode().split() == [
        "STATE",
        "ADDRESS",
        name,
        "terraform_data.a",
    ]
    assert "terraform_data.b" in at("find", f"i-{name}", "-partial").out.decode()
    assert at("find", f"arn:{name}").exit_code == 1
    assert at("find", "(sensitive value)").exit_code == 1
    assert at("find", " ").exit_code == 2


def test_list_has_one_line_for_each_state_of_a_prefix(at, put, monkeypatch):
    names = [f"listed/{stage}/eu-west-1/vpc/terraform.tfstate" for stage in ("prod", "prod2", "qa")]
    for each in names:
        put(state(), state=each)
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    for columns in ("10", "80"):
        monkeypatch.setenv("COLUMNS", columns)
        heading, *lines = at("list", "listed/prod").out.decode().splitlines()
        assert [line.split()[0] for line in lines] == names[:2]
        assert heading.endswith("LOCKED BY")
        assert len(heading) <= 80
