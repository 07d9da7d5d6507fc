"""kl migrate switch writes the variables that the user states, and reports the missing ones."""

from pathlib import Path

import pytest

from tests.support.modules.switching import Repository, backend, block, read, tables, tree, write
from tests.support.states.documents import state

pytestmark = pytest.mark.slow

KEY = "-backend-config=key={dir}/{env}.tfstate"
VARIABLES = 'variable "env" {}\nvariable "more" { default = "" }\n'


@pytest.fixture
def repository(kl, service):
    return Repository(kl, service)


def web_with(repository, *environments):
    for name in environments:
        repository.imported(f"web/{name}")
    write({"web/b.tf": block(bucket="sw", region="eu") + VARIABLES})


@pytest.mark.quick
def test_each_table_gets_its_variables_and_files(repository):
    web_with(repository, "dev", "prod")
    write({f"envs/{name}/values.tfvars": "" for name in ("dev", "prod")})
    repository.switch(".", KEY, "-var=env={env}", "-var-file=envs/{env}/values.tfvars")
    for name in ("dev", "prod"):
        assert tables()[f"web:{name}"]["variables"] == {"env": name}
        assert tables()[f"web:{name}"]["var_files"] == [f"../envs/{name}/values.tfvars"]


def test_a_root_gets_only_the_variables_that_it_declares(repository):
    web_with(repository, "prod")
    repository.imported("dns")
    write({"dns/b.tf": backend("dns.tfstate") + 'variable "more" {}'})
    repository.switch(".", KEY, "-var=env={env}", "-var=more={dir}")
    assert tables()["dns:"] == {"directory": "dns", "variables": {"more": "dns"}}


@pytest.mark.parametrize("has_switched", [False, True])
@pytest.mark.parametrize(
    ("name", "options", "value", "expected"),
    [
        ("shop-prod", [KEY, "-name={app}-{env}"], "{env} of {app}", "prod of shop"),
        ("a-b-prod", [KEY, "-name={app}-{env:dev|prod}"], "{app}", "a-b"),
        ("eu-1/prod", ["-backend-config=key=web/{at}/{env}.tfstate"], "{env}.{at}", "prod.eu-1"),
        ("prod", [KEY], "{backend.bucket}/{backend.key}", "sw/web/prod.tfstate"),
        ("prod", [KEY], '{ name = "{env}" }', '{ name = "prod" }'),
    ],
)
def test_placeholders(repository, has_switched, name, options, value, expected):
    web_with(repository, name)
    if has_switched:
        repository.switch(".", options[0])
    repository.switch(".", *options, f"-var=env={value}")
    (table,) = tables().values()
    assert table["variables"] == {"env": expected}


@pytest.mark.parametrize("has_switched", [False, True])
def test_a_workspace_of_an_environment(repository, has_switched):
    repository.imported("web/dev@pr-1", "env:/pr-1/web/dev.tfstate")
    web_with(repository)
    if has_switched:
        repository.switch(".", KEY)
    repository.switch(".", KEY, "-var=env={env}", "-var=more={workspace}")
    assert tables()["web:dev-pr-1"]["variables"] == {"env": "dev", "more": "pr-1"}


@pytest.mark.parametrize(("name", "reason"), [("a-b-prod", "several ways"), ("x", "fits no -name")])
def test_the_parts_of_a_name_are_never_guessed(repository, name, reason):
    web_with(repository, "shop-dev", name)
    assert reason in repository.switch(".", KEY, "-name={app}-{env}", "-var=env={env}")["web"]


def test_the_command_can_be_repeated(repository):
    web_with(repository, "prod")
    write({"prod.tfvars": ""})
    options = KEY, "-var=env={env}", "-var=more={backend.region}", "-var-file={env}.tfvars"
    repository.switch(".", *options)
    before = tree()
    repository.switch(".", *options, exit_code=0)
    assert tree() == before


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
@pytest.mark.parametrize(
    "own",
    [
        "variables = { more = 1 } # why",
        "variables.more = 1 # why",
        "[root.variables] # why\nmore = 1",
    ],
)
def test_completing_a_table_keeps_the_users_edits(repository, own, line_end):
    web_with(repository, "prod")
    repository.switch(".", KEY)
    write({".kl.toml": (read(".kl.toml") + own).replace("\n", line_end), "web/all.tfvars": ""})
    repository.imported("db/prod")
    write({"db/b.tf": block(bucket="sw")})
    repository.switch(".", KEY, "-var=env={env}", "-var-file=all.tfvars")
    assert tables()["web:prod"]["variables"] == {"env": "prod", "more": 1}
    assert tables()["web:prod"]["var_files"] == ["all.tfvars"]
    assert "db:prod" in tables()
    assert f"# why{line_end}" in read(".kl.toml")


def test_an_existing_value_is_not_replaced(repository):
    web_with(repository, "prod")
    repository.switch(".", KEY, "-var=env=production")
    done = repository.run("switch", ".", "-var=env={env}")
    assert done.exit_code == 1
    assert "  web:prod: its table has another value for env" in done.lines
    assert tables()["web:prod"]["variables"] == {"env": "production"}


@pytest.mark.parametrize(
    ("file", "expected"),
    [("all.tfvars", ["all.tfvars", "prod.tfvars"]), ("eu-{env}.tfvars", ["eu-prod.tfvars"])],
)
def test_only_the_file_of_an_environment_replaces_an_inferred_one(repository, file, expected):
    web_with(repository, "prod")
    write({f"web/{name}.tfvars": "" for name in ("all", "prod", "eu-prod")})
    repository.switch(".", KEY, f"-var-file={file}")
    assert tables()["web:prod"]["var_files"] == expected


def test_an_environment_without_the_stated_file_is_named(repository):
    web_with(repository, "dev", "prod")
    write({"web/dev.tfvars": ""})
    notes = repository.report(KEY, "-var-file={env}.tfvars")["notes"]
    assert notes == ["-var-file {env}.tfvars names no file for web:prod"]


def test_the_last_lines_show_missing_variables_and_unused_files(repository):
    web_with(repository, "dev", "prod")
    write({"web/dev.tfvars": 'env = "dev"', "config/live.tfvars": 'env = "prod"'})
    lines = repository.run("switch", ".", KEY).lines
    assert lines[-3].startswith("1 table lacks a required variable (env)")
    assert lines[-1] == "  config/live.tfvars"


def test_the_file_of_a_pattern_table_counts(repository):
    web_with(repository, "prod")
    write({"all.tfvars": 'env = "a"'})
    write({".kl.toml": '[[root]]\ndirectory = "*"\nvar_files = ["/all.tfvars"]'})
    assert repository.run("switch", ".", KEY).lines[-1].startswith("Switched")


def test_shared_declarations_hide_no_variable_file(repository):
    web_with(repository, "prod")
    write({"envs/variables.tf": 'variable "size" {}', "envs/prod/prod.tfvars": "size = 3"})
    Path("web/variables.tf").symlink_to("../envs/variables.tf")
    repository.switch(".", KEY)
    assert tables()["web:prod"]["var_files"] == ["../envs/prod/prod.tfvars"]


@pytest.mark.parametrize("has_switched", [False, True])
@pytest.mark.parametrize(
    ("option", "message"),
    [
        ("-var=typo={env}", "matches no variable"),
        ("-var=env", "takes NAME=VALUE"),
        ("-var=env={typo}", "{typo} has no value"),
        ("-var=env={backend.secret_key}", "no credential"),
        ("-var=env={backend.profile}", "no value for any root module"),
        ("-var=token=1", "sensitive variable token"),
        ("-var-file=typo/{env}.tfvars", "matches no file"),
        ("-name={app}.{env}", "the name of no environment"),
        ("-backend-config=bucket=typo-{env}", "matches no imported state"),
        ("-backend-config=kye=a", "selects no state"),
        ("-prefix=typo", "matches no state"),
    ],
)
def test_an_option_that_cannot_apply_is_an_error(repository, has_switched, option, message):
    web_with(repository, "prod")
    write({"web/v.tf": 'variable "token" { sensitive = true }'})
    if has_switched:
        repository.switch(".", KEY)
    assert message in repository.refusal(KEY, option)


def test_a_name_of_several_parts_is_not_taken_for_the_environment_later(repository):
    web_with(repository, "eu/prod")
    repository.switch(".", "-backend-config=key=web/{at}/{env}.tfstate")
    (conflict,) = repository.report("-var=env={env}")["conflicts"]
    assert "its name eu-prod has parts" in conflict
    assert "variables" not in tables()["web:eu-prod"]


def test_a_later_switch_orders_the_stated_files_and_names_the_others(repository):
    web_with(repository, "prod")
    write({f"web/{name}.tfvars": "" for name in ("all", "old", "prod")})
    environment, common = "-var-file={env}.tfvars", "-var-file=all.tfvars"
    repository.switch(".", KEY, environment, common, "-var-file=old.tfvars")
    (note,) = repository.report(KEY, common, environment)["notes"]
    assert "old.tfvars, which is kept" in note
    assert tables()["web:prod"]["var_files"] == ["old.tfvars", "all.tfvars", "prod.tfvars"]


def test_a_variable_that_overrides_a_file_is_named(repository):
    web_with(repository, "dev", "prod")
    write({"web/dev.tfvars": 'env = "dev"', "web/prod.tfvars": 'env = "production"'})
    (note,) = repository.report(KEY, "-var=env={env}")["notes"]
    assert note.endswith("overrides a variable file for web:prod")


def test_one_backend_file_does_not_name_several_workspaces(repository):
    for name in ("dev", "prod"):
        repository.imported(f"web@{name}", f"env:/{name}/web.tfstate")
    location = 'bucket = "sw"\nkey = "web.tfstate"'
    write({"web/b.tf": block() + VARIABLES, "web/shared.tfbackend": location})
    assert "use {workspace}" in repository.switch(".", "-var=env={env}")["web"]
    assert repository.switch() == {}
    assert len(repository.report("-var=env={env}")["conflicts"]) == 2
    repository.switch(".", "-var=env={workspace}", "-var=more={env}")
    assert {table["variables"]["env"] for table in tables().values()} == {"dev", "prod"}


@pytest.mark.parametrize(("default", "names"), [(state(), ["prod"]), (None, ["dev", "prod"])])
def test_a_default_workspace_does_not_make_a_shared_file_an_environment(repository, default, names):
    repository.imported("web", document=default)
    for name in names:
        repository.imported(f"web@{name}", f"env:/{name}/web.tfstate")
    location = 'bucket = "sw"\nkey = "web.tfstate"'
    write({"web/b.tf": block() + VARIABLES, "web/shared.tfbackend": location})
    assert "use {workspace}" in repository.switch(".", "-var=env={env}")["web"]
