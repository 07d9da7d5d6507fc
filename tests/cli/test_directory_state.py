"""Which state a command takes from its directory: -root, kl env, and the last init."""

import json
import os
import shlex
import shutil
from contextlib import chdir
from pathlib import Path
from unittest.mock import patch

import click
import pytest

from cli.main import kl as top_command
from pyengine.settings.trust import approve
from tests.support.modules.switching import block, write
from tests.support.servers.daemons import require
from tests.support.states.documents import output, resource, state

# Each command that takes its state from the directory, with the arguments that it needs.
OF_DIRECTORY = {
    "check": "plan.json",
    "diff": "",
    "drift accept": "terraform_data.a -reason why",
    "drift ignore": "terraform_data.a input -reason why",
    "drift list": "",
    "graph": "",
    "history": "",
    "output": "",
    "provider configure": "hashicorp/null -from-json empty.json",
    "provider get": "hashicorp/null",
    "provider list": "",
    "provider remove": "hashicorp/null",
    "provider verify": "",
    "rollback": "-undo last",
    "slice add": "-name a terraform_data.a",
    "slice create": "-name a terraform_data.a",
    "slice delete": "a",
    "slice list": "",
    "state edit": "terraform_data.a -patch empty.json",
    "state history": "terraform_data.a",
    "state list": "",
    "state mv": "terraform_data.a terraform_data.b",
    "state pull": "",
    "state push": "empty.json",
    "state rm": "terraform_data.a",
    "state show": "terraform_data.a",
    "status": "",
    "tag list": "",
    "tag set": "a current",
    "tag unset": "a",
    "unlock": "",
    "unmanaged ignore": "-list",
    "unmanaged list": "",
    "verify": "",
}
# These run Terraform, so -root initializes the directory.
WITH_TERRAFORM = {"plan": "", "apply": "-auto-approve", "recover": "", "refresh": "", "show": "x"}
# These need only a server, or insist on the name of a state.
OTHERS = {
    *("abort", "env", "find", "list", "login", "query", "token", "version", "provider import"),
    *("migrate from", "migrate switch", "migrate to", "mirror"),
    *("delete", "undelete", "prune", "scrub", "lock", "logout"),
}
ADDRESSES = ("TF_HTTP_ADDRESS", "TF_HTTP_LOCK_ADDRESS", "TF_HTTP_UNLOCK_ADDRESS")
PLAN = {"format_version": "1.2", "planned_values": {}, "resource_changes": []}


class Project:
    """The directories `app` and `net`. Each has the tables `dev` and `prod`."""

    def __init__(self, kl, backend):
        self._kl, self.server, self.prefix = kl, backend.server, backend.name
        self.variables = {}
        tables = [
            f'[[root]]\ndirectory = "{directory}"\nname = "{name}"\ndata_dir = ".terraform"\n'
            f'address = "{self.address(f"{directory}/{name}")}"\n'
            for directory in ("app", "net")
            for name in ("dev", "prod")
        ]
        write({".git/HEAD": "", ".kl.toml": "".join(tables)})
        self.module("app")
        self.module("net")

    def address(self, name):
        return f"{self.server.url}/v1/states/{self.prefix}/{name}"

    def module(self, directory, address=None):
        files = {
            "main.tf": block("http", address=address) if address else block("http"),
            "empty.json": "{}",
            "plan.json": json.dumps(PLAN),
        }
        write({f"{directory}/{name}": text for name, text in files.items()})

    def store(self, *names):
        """Create states whose output `id` is their name."""
        for name in names:
            document = state(1, resource("a"), resource("b"), outputs={"id": output(name)})
            self.server.backend(f"{self.prefix}/{name}").post(document)

    def record(self, directory, kind="http", **config):
        """Leave the record of an init."""
        record = {"version": 3, "backend": {"type": kind, "config": config}}
        write({f"{directory}/.terraform/terraform.tfstate": json.dumps(record)})

    def select(self, name):
        """Set the variables of kl env."""
        anchor = "-var-file=.terraform/kl/repeat-kl-env-here-0.tfvars.json"
        self.variables = dict.fromkeys(ADDRESSES, self.address(name)) | {
            "TF_DATA_DIR": ".terraform",
            "TF_CLI_ARGS_plan": anchor,
            "KL_ADDED_ARGS": json.dumps({"TF_CLI_ARGS_plan": anchor}),
            "KL_ENV_ADDRESS": self.address(name),
        }

    def kl(self, directory, line, **variables):
        with chdir(directory), patch.dict(os.environ, self.variables | variables):
            return self._kl(*shlex.split(line))

    def read(self, directory, options="", **variables):
        """Return the name of the state that a command reads."""
        done = self.kl(directory, f"output -raw id {options}", **variables)
        assert done.exit_code == 0, done.err
        return done.out.decode().strip()


@pytest.fixture
def project(kl, backend, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    return Project(kl, backend)


def leaves(group, prefix=""):
    ctx = click.Context(group)
    for name in group.list_commands(ctx):
        command = group.get_command(ctx, name)
        if isinstance(command, click.Group):
            yield from leaves(command, f"{prefix}{name} ")
        else:
            yield prefix + name, command


def test_every_command_is_classified_and_takes_root_if_it_uses_the_directory():
    commands = dict(leaves(top_command))
    assert commands.keys() == OF_DIRECTORY.keys() | WITH_TERRAFORM.keys() | OTHERS
    with_root = {
        path
        for path, command in commands.items()
        if any("-root" in param.opts for param in command.params)
    }
    assert with_root == commands.keys() - OTHERS


@pytest.mark.variant
@pytest.mark.parametrize("command", OF_DIRECTORY)
def test_a_command_says_which_state_it_takes_from_the_directory(project, command):
    line = f"{command} {OF_DIRECTORY[command]}"
    project.module("pulled", project.address("new"))
    project.record("pulled", address=project.address("old"))
    notice = f"using the state {project.prefix}/old from the last init"
    assert project.kl("pulled", line).err.count(notice) == 1

    project.select("app/prod")
    project.module("other")
    refused = project.kl("other", line)
    assert refused.exit_code == 2
    assert f"kl env has selected the state {project.prefix}/app/prod" in refused.err

    project.record("net", address=project.address("old"))
    selected = project.kl("other", f"{line} -root ../net:dev")
    assert f"using the state {project.prefix}/net/dev from its [[root]] table" in selected.err
    assert "usage" not in selected.err


def test_root_selects_a_state_without_terraform(project):
    project.store("app/dev", "net/prod")
    assert project.read("app", "-root dev", PATH="") == "app/dev"
    assert project.read(".", "-root net:prod") == "net/prod"
    assert project.kl(".", "-chdir=app state rm -root dev terraform_data.a").exit_code == 0
    assert project.kl("app", "state list -root dev").lines == ["terraform_data.b"]
    assert not Path("app/.terraform").exists()
    assert "add -root NAME; .kl.toml has dev, prod" in project.kl("app", "output").err


@pytest.mark.variant
@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("output -root typo", "the names are dev, prod"),
        ("output -root dev -state other", "either -root or the name of a state"),
        ("history other -root dev", "either -root or the name of a state"),
        ("check plan.json -root dev -state other", "either -root or the name of a state"),
        ("check -root dev", "-root names the state of a plan"),
        ("unmanaged -root dev -environment a/b", "either -root or -environment"),
        ("status -root dev -state-url http://127.0.0.1:1", "-state-url contradicts -root"),
        ("status -root dev -state-url STATES/other", "-state-url contradicts -root"),
        ("status -root dev -state-url STATES/app/dev?slice=a", "-state-url contradicts -root"),
    ],
)
def test_root_refuses_a_second_selection(project, line, message):
    done = project.kl("app", line.replace("STATES/", project.address("")))
    assert done.exit_code == 2
    assert message in done.err


@pytest.mark.variant
def test_root_works_with_a_database_a_block_and_a_slice(project):
    project.store("app/dev", "whole")
    database = project.server.database.conninfo()
    assert project.read("app", "-root dev", KL_DATABASE_URL=database) == "app/dev"

    project.server.backend(f"{project.prefix}/whole").slice("own", "terraform_data.b")
    project.module("part", project.address("whole?slice=own"))
    write({"part/.kl.toml": "[[root]]"})
    assert project.kl(".", "state list -root part").lines == ["terraform_data.b"]


@pytest.mark.variant
@pytest.mark.parametrize(
    ("files", "reason"),
    [({"terragrunt.hcl": ""}, "a Terragrunt unit"), ({"main.tf": block()}, "backend s3")],
)
def test_root_needs_a_kilolock_backend(project, files, reason):
    write({f"old/{name}": text for name, text in files.items()})
    write({"old/.kl.toml": '[[root]]\nname = "prod"'})
    assert f"cannot use prod ({reason})" in project.kl("old", "output -root prod").err


def test_a_table_gets_no_token_for_a_server_that_the_user_has_not_named(project):
    def token_sent(**variables):
        with patch("cli.calls.invocation_of") as invocation_of:
            invocation_of().connections.call.return_value = []
            project.kl("app", "history -json -root dev", **variables)
        return invocation_of().connections.call.call_args.args[0].token

    assert not token_sent(KL_TOKEN="secret")
    assert not token_sent(TF_HTTP_PASSWORD="secret")
    assert token_sent(KL_TOKEN="secret", KL_STATE_URL=project.server.url) == "secret"
    approve(project.server.url)
    assert token_sent(KL_TOKEN="secret") == "secret"


def test_kl_env_stops_only_the_commands_that_would_follow_it_elsewhere(project):
    project.store("app/prod", "net/dev", "own")
    project.select("app/prod")
    assert project.kl("net", "state rm terraform_data.a").exit_code == 2
    assert project.kl("app", "-chdir=../net output").exit_code == 2
    assert project.kl("net", "output", KL_STATE_URL=project.server.url).exit_code == 2

    assert project.read("app") == "app/prod"
    assert project.read("net", "-root dev") == "net/dev"
    assert project.read("net", f"-state {project.prefix}/own") == "own"
    assert project.read("net", KL_STATE_URL=project.address("app/prod")) == "app/prod"
    assert project.read("net", TF_HTTP_ADDRESS=project.address("own")) == "own"
    assert project.kl("net", "list").exit_code == 0
    assert project.kl("net", "unmanaged ignore -list").exit_code == 0
    project.module("literal", project.address("own"))
    assert project.read("literal") == "own"


@pytest.mark.variant
def test_kl_env_for_another_slice_of_the_state_is_refused(project):
    project.select("net/prod?slice=other")
    assert "kl env has selected" in project.kl("net", "output").err


@pytest.mark.variant
def test_the_data_directory_of_kl_env_does_not_hide_an_init(project):
    project.module("other", project.address("prod"))
    project.record("other", address=project.address("staging"))
    project.select("app/prod")
    done = project.kl("other", "output", TF_DATA_DIR=".terraform/kl/roots/prod")
    assert done.exit_code == 2
    assert "hides the last init" in done.err


@pytest.mark.parametrize(
    ("text", "ending"),
    [
        (block("http", address="STATES/new"), "the backend block names PREFIX/new"),
        (block("http", address="STATES/old?slice=a"), "names PREFIX/old?slice=a"),
        (block("http", address="http://u:secret@a/v1/states/b"), "names b on http://a:80"),
        (block("s3"), "the backend block names another backend"),
        (block("http", address="STATES/old"), None),
        (block("http"), None),
    ],
    ids=["state", "slice", "server", "backend", "same", "partial"],
)
def test_a_notice_if_the_block_differs_from_the_last_init(project, text, ending):
    project.store("old")
    write({"pulled/main.tf": text.replace("STATES/", project.address(""))})
    project.record("pulled", address=project.address("old"))
    done = project.kl("pulled", "output -raw id")
    assert (done.exit_code, done.out.strip()) == (0, b"old")
    if ending:
        assert done.err.endswith(ending.replace("PREFIX", project.prefix) + "\n")
    else:
        assert done.err == ""
    assert project.kl("pulled", f"output -state {project.prefix}/old").err == ""


@pytest.mark.variant
def test_a_notice_for_tables_and_for_an_init_of_the_old_backend(project):
    project.store("app/dev", "old")
    project.record("app", address=project.address("app/dev"))
    assert project.kl("app", "output").err == ""
    project.record("app", address=project.address("old"))
    assert "no [[root]] table of this directory names it" in project.kl("app", "output").err

    project.module("switched", project.address("old"))
    project.record("switched", "s3")
    assert "the last init was for another backend" in project.kl("switched", "output").err


@pytest.mark.variant
@pytest.mark.parametrize("command", ["plan", "apply"])
@pytest.mark.parametrize(
    ("directory", "record", "advice"),
    [
        ("switched", {"kind": "s3"}, "init -reconfigure"),
        ("app", {"kind": "s3"}, "add -root NAME"),
        ("app", {}, "add -root NAME"),
        ("app", None, "add -root NAME"),
        ("partial", {"kind": "s3"}, "set TF_HTTP_ADDRESS"),
    ],
)
def test_a_kilolock_backend_is_never_called_another(project, command, directory, record, advice):
    require("terraform")
    project.module("switched", project.address("a"))
    project.module("partial")
    if record is not None:
        project.record(directory, **record)
    for scope, status in (("", 1), ("-changed", 2)):
        done = project.kl(directory, f"{command} {scope}")
        assert done.exit_code == status
        assert advice in done.err
        assert "not Kilolock" not in done.err
        assert "-migrate-state" not in done.err


def test_a_plan_after_a_pull_of_the_switch_names_reconfigure(project):
    require("terraform")
    project.module("switched", project.address("a"))
    project.record("switched", "s3")
    done = project.kl("switched", "plan")
    assert done.exit_code == 1
    assert done.err.endswith("run: terraform init -reconfigure\n")


@pytest.mark.variant
def test_an_init_for_another_http_backend_still_runs_terraform(project):
    """The user may have overridden the block on purpose."""
    project.module("other", project.address("a"))
    project.record("other", address="http://127.0.0.1:1/state")
    write({"terraform": "#!/bin/sh\n"})
    shutil.copymode("/bin/sh", "terraform")
    done = project.kl("other", "plan", KL_IAC_BIN=str(Path("terraform").absolute()))
    assert done.exit_code == 0
    assert "init -reconfigure" in done.err
    assert "no guard or policy applies" in done.err


def test_the_address_variable_does_not_stand_in_for_a_computed_address(project):
    project.store("app/dev", "own")
    variable = {"TF_HTTP_ADDRESS": project.address("app/dev")}
    backend = 'terraform {\nbackend "http" {\naddress = %s\n}\n}\n'
    write({f"{name}/main.tf": backend % "var.url" for name in ("app", "other")})
    refused = project.kl("other", "output", **variable)
    assert refused.exit_code == 2
    assert "the backend block computes its address" in refused.err
    assert project.read("other", f"-state {project.prefix}/own", **variable) == "own"

    write({"unset/main.tf": backend % "null"})
    assert project.read("unset", **variable) == "app/dev"
    project.record("other", address=project.address("own"))
    assert project.read("other", **variable) == "own"
    project.select("app/dev")
    assert project.read("app") == "app/dev"
