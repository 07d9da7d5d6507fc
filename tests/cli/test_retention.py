"""kl prune and kl scrub on the command line."""

import io

import pytest

from tests.support.processes.client import Kl
from tests.support.servers.service import Server
from tests.support.servers.writing import put
from tests.support.states.documents import instance, resource, state


@pytest.fixture
def admin(kl: Kl, service: Server, monkeypatch: pytest.MonkeyPatch) -> Kl:
    """`kl` with a server where everybody may do everything."""
    monkeypatch.setenv("KL_STATE_URL", service.url)
    return kl


@pytest.fixture(autouse=True)
def _written(service: Server, name: str) -> None:
    for number, word in enumerate(("an old\nkey", "changed"), 1):
        document = state(number, resource("a", instance({"id": "a", "phrase": word})))
        put(service.database, name, document)


def test_prune_counts_first(admin: Kl, name: str) -> None:
    assert admin("tag", "set", "-state", name, "good", "v1").exit_code == 0
    counted, stays, tags, hint = admin("prune", name, "-keep", "0d").lines
    assert counted == f"{name}: would remove 0 versions with 0 objects, 0.0 MiB"
    assert stays.startswith("v2 of 2")
    assert (tags, hint) == ("kept with a tag: good", f"{name}: nothing to remove")
    assert admin("tag", "unset", "-state", name, "good").exit_code == 0
    done = admin("prune", name, "-keep", "0d", "-yes")
    assert done.lines[0] == f"{name}: removed 1 version with 1 object, 0.0 MiB"
    assert admin("state", "pull", name, "-version", "v1").code == "version_not_found"
    assert admin("diff", name).code == "version_not_found"
    assert admin("prune", name, "-keep", "90").exit_code == 2  # of what?


@pytest.mark.variant
def test_prune_removes_deleted_states(admin: Kl, name: str) -> None:
    assert admin("delete", name, "-yes").exit_code == 0
    nothing = [f"{name}: nothing to remove"]
    assert admin("prune", name, "-keep", "1d").lines == nothing
    counted, stays, _ = admin("prune", name, "-keep", "0d").lines
    assert counted.startswith(f"{name} (deleted 2")
    assert counted.endswith("): would remove 2 versions with 2 objects, 0.0 MiB")
    assert stays == "no version is kept, so kl undelete cannot restore this state"
    assert "): removed 2 versions" in admin("prune", name, "-keep", "0d", "-yes").lines[0]
    assert admin("prune", name, "-keep", "0d").lines == nothing


@pytest.mark.variant
def test_the_state_can_be_named_with_the_option(admin, name, monkeypatch):
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"an old\nkey\n")))
    assert admin("scrub", "-state", name, "-yes").lines == [f"{name}: replaced in 1 row"]
    pruned = admin("prune", "-state", name, "-keep", "0d", "-yes")
    assert pruned.lines[0].startswith(f"{name}: removed 1 version")
    assert admin("delete", "-state", name, "-yes").exit_code == 0
    assert admin("undelete", name, "-state", name).lines == [f"{name}: restored"]


@pytest.mark.parametrize("line", ["scrub -yes", "prune -keep 0d -yes", "delete -yes", "undelete"])
def test_a_destructive_command_needs_exactly_one_named_state(kl, backend, monkeypatch, line):
    backend.post(state(1, resource("a")))
    monkeypatch.setenv("KL_STATE_URL", backend.address)
    for names, message in (
        ((), "name the state as an argument"),
        (("other", "-state", backend.name), "name one state"),
        (("-state", "other", "-state", backend.name), "name one state"),
    ):
        done = kl(*line.split(), *names)
        assert done.exit_code == 2, done.err
        assert message in done.err


def test_scrub_reads_the_text_from_standard_input(
    admin: Kl, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def scrub(*words: str) -> tuple[int, list[str]]:
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"an old\nkey\n")))
        done = admin("scrub", name, *words)
        return done.exit_code, done.lines

    code, lines = scrub()
    assert (code, lines[1].split()) == (1, ["objects", "terraform_data.a", "1", "1"])
    clean = [f"{name}: the string was not found in this state"]
    assert scrub("-yes") == (0, [f"{name}: replaced in 1 row"])
    assert scrub() == (0, clean)


@pytest.mark.variant
@pytest.mark.parametrize("mode", ["data", "managed"])
def test_scrub_says_how_to_store_a_data_source_again(admin, service, name, monkeypatch, mode):
    kept = resource("a", instance({"id": "rotated"}), mode=mode, module='module.data["a]b"]')
    put(service.database, name, state(3, kept))
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"rotated")))
    text = "\n".join(admin("scrub", name).lines)
    assert "the current version contains the string" in text
    assert ("run kl apply in its root module" in text) == (mode == "data")


@pytest.mark.variant
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_scrub_reads_a_file_saved_on_windows(admin, name, monkeypatch, encoding):
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO("an old\r\n".encode(encoding))))
    assert admin("scrub", name, "-yes").lines == [f"{name}: replaced in 1 row"]
