"""The commands and SQL names of the specifications work as they are spelled there."""

import shlex

import click
import psycopg
import pytest

from cli.main import kl as root
from cli.spellings import translate
from tests.support.project.releases import rows
from tests.support.states.documents import encoded, instance, resource, state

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
    query = "select reason from drift_history where state_name = 'STATE' order by address"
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
        ("diff prod -from v1 -o json", None),
        ("state mv -to-state other a.b a.c", None),
        ("refresh ack -timeout 5", None),
        ("provider configure acme/widget -var a=1 -from-json -", None),
    ],
)
@pytest.mark.usefixtures("kl")
def test_only_other_spellings_are_rewritten(line, expected):
    assert " ".join(translate(click.Context(root), line.split())) == (expected or line)


@pytest.mark.usefixtures("run")
def test_the_drift_function_of_the_refresh_specification(backend):
    query = "select address from list_current_drift('{}', {})"
    with backend.server.database.connect("kl_query") as conn:
        assert rows(conn, query.format(backend.name, 9)) == [{"address": A}, {"address": B}]
        assert rows(conn, query.format(backend.name, 1)) == [{"address": A}]
        with pytest.raises(psycopg.DatabaseError) as raised:
            rows(conn, query.format("unknown", 9))
    assert raised.value.sqlstate == "KL201"
