"""kl refresh -recursive."""

import json

import pytest

from tests.support.modules.constructs_opentofu import ENCRYPTION
from tests.support.modules.scoped_plans import install_providers
from tests.support.modules.terraform import programs
from tests.support.network.chat import running_chat
from tests.support.states.documents import encoded
from tests.support.states.documents import state as state_document


def two_files(directory, name):
    """Return a block with absolute paths, because -recursive skips missing relative ones."""
    body = f'count = 2\nfilename = "{directory}/f${{count.index}}"\ncontent = ""'
    return f'resource "local_file" "{name}" {{\n{body}\n}}'


@pytest.mark.slow
@pytest.mark.real_executables
def test_each_root_is_refreshed_in_its_own_directory(repository):
    install_providers(repository.terraform, "local")
    for name in "ab":
        repository.root(name, two_files(repository.top / name, "f"))
    repository.apply()
    repository.root("new")
    repository.write("broken/main.tf", 'terraform {\nbackend "http" {}\n}')
    (repository.top / "b/f1").unlink()
    repository.clean()
    done = repository.kl("refresh -recursive -jobs=2 -json", 1)
    rows = {row["state"].rpartition("/")[2]: row for row in json.loads(done.out)}
    assert {name: (row["checked"], row["drift"]) for name, row in rows.items()} == {
        "a": (2, []),
        "b": (2, ["local_file.f[1]"]),
        "broken": (0, []),
    }
    assert "address is unknown" in rows["broken"]["error"]
    assert "new has no state yet" in done.err
    assert repository.plan("-only a -only b").table == {"b": ("changes", "1 to create")}


@pytest.mark.costly
def test_the_summary_has_the_warnings_of_unchanged_roots(repository):
    install_providers(repository.terraform, "local")
    body = f'filename = "{repository.top}/a/f"\ncontent = ""'
    repository.root("a", f'resource "local_file" "f" {{\n{body}\n}}')
    repository.apply()
    (repository.top / "a/f").unlink()
    repository.client().attempt("refresh", "-recursive")
    repository.plan("-explain -summary s.md")
    _, totals, note, unrefreshed = filter(None, (repository.top / "s.md").read_text().splitlines())
    assert totals == "**1 root: 1 unchanged**"
    assert "a: a refresh did not find local_file.f" in note
    assert "this plan has not refreshed" in unrefreshed
    assert "(not confirmed)" in repository.kl("refresh -recursive").out


@pytest.mark.costly
def test_the_table_has_the_open_drift_of_each_slice(repository):
    install_providers(repository.terraform, "local")
    address, state = repository.address("s"), f"{repository.prefix}/s"
    (repository.top / "empty.json").write_bytes(encoded(state_document(1)))
    repository.kl(f"state push empty.json -state-url {address}")
    for name in "ab":
        repository.kl(f"slice create -name {name} local_file.{name} -state-url {address}")
        repository.root(name, two_files(repository.top / name, name), f"{address}?slice={name}")
    repository.apply()
    (repository.top / "a/f1").unlink()
    repository.kl("refresh -recursive -only a")
    (repository.top / "a/f0").unlink()
    rows = json.loads(repository.kl("refresh -recursive -dry-run -json").out)
    new = "local_file.a[0] (not confirmed)"
    assert {row["state"]: (row["drift"], row["open_drift"]) for row in rows} == {
        f"{state}?slice=a": ([new], [new, "local_file.a[1]"]),
        f"{state}?slice=b": ([], []),
    }
    (repository.top / "a/f0").touch()
    assert "local_file.a[1]" in repository.kl("refresh -recursive -only a").out


@pytest.mark.costly
@pytest.mark.parametrize("repository", ["tofu"] if "tofu" in programs() else [], indirect=True)
def test_an_encrypted_root_does_not_fail_the_nightly_job(repository):
    repository.root("app", 'R "a" {}')
    repository.root("vault", f'R "a" {{}}\nterraform {{\nencryption {{{ENCRYPTION % "state"}}}\n}}')
    repository.apply()
    repository.clean()
    done = repository.kl("refresh -recursive -json")
    assert "not covered (its state is encrypted): vault" in done.err
    assert [row["state"] for row in json.loads(done.out)] == [f"{repository.prefix}/app"]
    assert "vault" not in done.runs
    assert "not covered" in repository.kl("refresh -recursive -only vault").err
    assert "has not refreshed" not in repository.plan("-verify").err


@pytest.mark.costly
def test_a_failed_init_uncovers_its_state_and_is_announced_once(repository):
    install_providers(repository.terraform, "local")
    text = 'resource "local_file" "f" {\nfilename = "f"\ncontent = ""\n}'
    repository.root("a", text)
    repository.apply()
    (repository.top / "a/f").unlink()
    drift = f"drift -detailed-exitcode -state-url {repository.address('a')}"
    assert "skipped: the file has a relative path" in repository.kl("refresh -recursive").err
    repository.kl(drift)
    repository.kl(f"-chdir={repository.top}/a refresh")  # a single refresh reports the file
    repository.kl(drift, 2)

    repository.root("a", text + '\nmodule "m" { source = "./missing" }')
    with running_chat() as (url, texts):
        for _ in range(2):
            repository.kl(f"refresh -recursive -webhook {url}", 1)
    assert [text.partition(";")[0] for text in texts] == [
        f"Could not refresh {repository.prefix}/a"
    ]
    assert "failed" in repository.kl(drift, 1).err
