"""A plan in a Terragrunt unit stops unless it has what Terragrunt would pass."""

import pytest

from pyengine.client.planning.preparing.terragrunt import require_unit_arguments
from pyengine.errors import KilolockError
from tests.support.modules.terragrunt import MODULE, VARIABLE_FILE, needs_terragrunt

pytestmark = [pytest.mark.slow, needs_terragrunt]


def block(argument, kind="extra_arguments", command="apply"):
    return f'terraform {{\n{kind} "x" {{\ncommands = ["{command}"]\n{argument}\n}}\n}}'


@pytest.fixture
def refusal(tmp_path, monkeypatch):
    """Return why an apply stops in the copy of a unit, which includes the given configuration."""
    monkeypatch.setenv("TG_TF_PATH", "terraform")
    copy = tmp_path / "app/.terragrunt-cache/a/b"
    copy.mkdir(parents=True)
    (copy / "main.tf").write_text(MODULE)
    (tmp_path / "app/unit.tfvars").write_text("size = 2")
    (tmp_path / "app/terragrunt.hcl").write_text('include "root" { path = "../root.hcl" }')

    def find(configuration, *given):
        (tmp_path / "root.hcl").write_text(configuration)
        try:
            require_unit_arguments(copy, "apply", given)
        except KilolockError as exc:
            return exc.message
        return None

    return find


@pytest.mark.parametrize(
    ("configuration", "expected"),
    [
        (block('required_var_files = ["/x.tfvars"]'), "lacks -var-file=/x.tfvars;"),
        (block('arguments = ["-var", "key=secret"]'), "lacks -var=key=...;"),
        (block('env_vars = { TF_VAR_key = "secret" }'), "lacks $TF_VAR_key;"),
        (block('execute = ["true"]', "before_hook"), 'before_hook "x"'),
        ("inputs = { size = 2 }", "terragrunt exec"),
        ("terraform {", "cannot check"),
    ],
    ids=["file", "variable", "environment", "hook", "inputs", "invalid"],
)
def test_a_refusal_names_what_is_lacking(refusal, configuration, expected):
    assert expected in refusal(configuration)


@pytest.mark.parametrize(
    "configuration",
    [
        'locals { printed = run_cmd("echo", "hello") }',
        block('arguments = ["-lock-timeout=20m"]'),
        block('arguments = ["-upgrade"]', command="init"),
    ],
    ids=["none", "harmless", "init"],
)
def test_other_configurations_pass(refusal, configuration):
    assert refusal(configuration) is None


def test_the_user_can_pass_the_arguments(refusal):
    assert refusal(f"terraform {{\n{VARIABLE_FILE}\n}}", "-var-file=../../../unit.tfvars") is None


def test_a_copy_in_another_download_directory_stops(tmp_path):
    (tmp_path / ".terragrunt-source-version").touch()
    with pytest.raises(KilolockError, match="cannot find the unit"):
        require_unit_arguments(tmp_path / "module", "plan", [])


def test_variable_files_must_be_in_the_order_of_the_unit(refusal):
    unit = block('required_var_files = ["/a.tfvars", "/b.tfvars"]')
    first, second = "-var-file=/a.tfvars", "-var-file=/b.tfvars"
    assert f"lacks {first} {second};" in refusal(unit, second, first)
    assert refusal(unit, second, first, second) is None


def test_two_blocks_that_set_one_variable_stop(refusal):
    other = 'extra_arguments "a" {\ncommands = ["apply"]\narguments = ["-var=size=1"]\n}'
    unit = f"terraform {{\n{VARIABLE_FILE}\n{other}\n}}"
    assert "set the variable size" in refusal(unit, "-var=size=1", "-var-file=../../../unit.tfvars")
