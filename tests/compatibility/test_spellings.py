"""The commands and SQL names of the specification and of format 1 act like the current ones."""

import shlex

import click
import psycopg
import pytest

from cli.compatibility import translate
from cli.main import kl as root
from tests.support.documents import encoded, instance, resource, state
from tests.support.releases import rows

A, B = "terraform_data.a", "terraform_data.b"


@pytest.fixture
def run(kl, backend, monkeypatch):
    """Run a command line for a state with the resources a and b, which both have drifted."""
    monkeypatch.setenv("KL_STATE_URL", backend.address)
    backend.post(state(1, resource("a"), resource("b")))
    changed = [resource(name, instance({"id": name, "size": 2})) for name in "ab"]
    with click.open_file("drifted.json", "wb") as file:
        file.write(encoded(state(2, *changed)))
    assert kl("import", "--source=refresh", "drifted.json").exit_code == 0
    return lambda line: kl(*shlex.split(line.replace("STATE", backend.name)))


@pytest.mark.parametrize("name", ["STATE", ""])
def test_the_operations_of_the_protocol(run, name):
    run(f"state mv {name} --from {A} --to {A}2 --from={B} --to={B}2")
    assert run("state list").lines == [f"{A}2", f"{B}2"]
    run(f"state rm --address {A}2 {name} --address {B}2")
    assert run("state list").lines == []
    run(f"rollback resource {name} --address {A} --to v1")
    assert run("state list").lines == [A]


def test_the_commands_of_the_refresh_specification(run):
    assert run("providers verify STATE -json").json[0]["version"] == "builtin"
    assert run(f"refresh ack STATE {A}").exit_code == 0
    assert [row["address"] for row in run("drift -json").json] == [B]
    assert run(f"refresh ack STATE {B} --reason resized").exit_code == 0
    query = "select acknowledged_reason from drift_history('STATE')"
    assert run(f'--format csv query "{query}"').lines[1:] == ["acknowledged", "resized"]


def test_an_incomplete_or_ambiguous_command_changes_nothing(run, backend):
    for line in (
        "rollback resource STATE --to v1",
        "rollback resource --to v1 --address",
        f"state mv --from {A}",
        f"state mv --from {A} --from {B} --to {A}2",
        f"state rm STATE {B} --address {A}",
        f"state rm STATE -state other --address {A}",
        "--format csv list",
    ):
        assert run(line).exit_code == 2, line
    assert run("rollback resource --to v1 --address ''").exit_code != 0
    assert run(f"state rm --dry-run STATE --address {A}").exit_code == 0
    assert run("rollback resource --help").exit_code == 0
    assert backend.versions() == 2


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("export prod --output=-", "state pull -o - -- prod"),
        ("import - --name prod", "state push -state prod -- -"),
        ("diff --actor ann prod @1", "diff -actor ann -state prod -from @1 --"),
        ("graph my_state --format table", "graph -format=tree -state my_state --"),
        ("tag set prod good", "tag set -state prod -- good"),
        ("tag unset -- -odd good", "tag unset -state -odd -- good"),
        ("tag set good v1 -state prod", None),
        ("tag set good v1 -state-url http://127.0.0.1/v1/states/prod", None),
        ("graph aws_vpc -state-url http://127.0.0.1/v1/states/prod", None),
        ("diff prod -from v1 -o json", None),
        ("state mv -to-state other a.b a.c", None),
        ("refresh ack -timeout 5", None),
        ("drift ack", None),
        ("provider configure acme/widget -var a=1 -from-json -", None),
    ],
)
@pytest.mark.usefixtures("kl")
def test_only_other_spellings_are_rewritten(line, expected):
    assert " ".join(translate(click.Context(root), line.split())) == (expected or line)


def test_the_state_of_chdir_decides_what_two_words_mean(kl, backend, tmp_path):
    backend.post(state(1, resource("a")))
    (tmp_path / "root").mkdir()
    block = f'terraform {{\n  backend "http" {{\n    address = "{backend.address}"\n  }}\n}}\n'
    (tmp_path / "root" / "main.tf").write_text(block)
    assert kl("-chdir=root", "tag", "set", "good", "v1").lines == [f"{backend.name}: good is v1"]


@pytest.mark.usefixtures("run")
def test_sql_names(backend):
    name = backend.name
    with backend.server.database.connect() as conn:
        for call in ("rollback_resource(%s, null, 'v1', true, null)", "ack_drift(%s, null, 'x')"):
            with pytest.raises(psycopg.DatabaseError) as raised:
                conn.execute(f"select kl.{call}", [name])
            assert raised.value.sqlstate.startswith("KL")
        (done,) = rows(conn, f"select * from rollback_resource('{name}', '{A}', 'v1', true, 'bo')")
        assert rows(
            conn,
            "select v.actor, name_state(s.id) = s.state as is_named from states as s join"
            f" state_versions as v on v.state_id = s.id where v.id = '{done['new_version_id']}'",
        ) == [{"actor": "bo", "is_named": True}]
    with backend.server.database.connect("kl_query") as conn:
        assert rows(conn, f"select address from list_current_drift('{name}', 9)") == [
            {"address": A},  # a rollback does not repair the object
            {"address": B},
        ]
        assert rows(conn, f"select cleared_by from drift_history('{name}', '{A}')") == [
            {"cleared_by": None}
        ]
        assert conn.execute(
            "select old_create_version_no, old_delete_version_no, new_create_version_no,"
            " new_delete_version_no from resource_changes"
            f" where state_name = '{name}' and path = known_path('{name}', '{A}') order by 3"
        ).fetchall() == [(None, None, 1, 2), (1, 2, 2, 3), (2, 3, 3, None)]
