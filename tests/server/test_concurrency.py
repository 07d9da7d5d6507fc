"""Many clients at once: nothing is lost, and nothing is written twice."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.processes.waiting import wait_for
from tests.support.servers.service import Backend
from tests.support.states.documents import Json, instance, lock_info, resource, state

CLIENTS = 6
ROUNDS = 5


def _all_at_once(work: Callable[[int], object]) -> list[object]:
    with ThreadPoolExecutor(CLIENTS) as pool:
        return list(pool.map(work, range(CLIENTS)))


def _apply(part: Backend, info: Json, change: Callable[[Json], None]) -> None:
    """Lock, read, change, save and unlock, as `terraform apply -lock-timeout` does."""
    wait_for(lambda: part.lock(info).status_code == 200)
    document = part.get().json()
    change(document)
    saved = part.post(document | {"serial": document["serial"] + 1}, info["ID"])
    assert saved.status_code == 200, saved.text
    assert part.unlock(info).status_code == 200


@pytest.mark.variant
def test_applies_of_the_whole_state_take_turns(backend: Backend) -> None:
    backend.post(state(1))

    def client(number: int) -> None:
        for turn in range(ROUNDS):
            name = f"n{number}_{turn}"
            _apply(backend, lock_info(name), lambda d, n=name: d["resources"].append(resource(n)))

    _all_at_once(client)
    document = backend.get().json()
    assert len(document["resources"]) == CLIENTS * ROUNDS
    assert document["serial"] == 1 + CLIENTS * ROUNDS


@pytest.mark.variant
def test_applies_of_slices_run_side_by_side(backend: Backend) -> None:
    backend.post(state(1, *(resource("x", module=f"module.m{n}") for n in range(CLIENTS))))
    parts = [backend.slice(f"s{n}", f"module.m{n}") for n in range(CLIENTS)]
    for number, part in enumerate(parts):  # all are held at the same time
        assert part.lock(lock_info(f"held{number}")).status_code == 200
        assert part.unlock(lock_info(f"held{number}")).status_code == 200

    def client(number: int) -> None:
        for turn in range(ROUNDS):
            changed = [resource("x", instance({"id": str(turn)}), module=f"module.m{number}")]
            info = lock_info(f"{number}-{turn}")
            _apply(parts[number], info, lambda d, new=changed: d.update(resources=new))

    _all_at_once(client)
    ids = {r["instances"][0]["attributes"]["id"] for r in backend.get().json()["resources"]}
    assert ids == {str(ROUNDS - 1)}
    assert backend.versions() == 1 + CLIENTS * ROUNDS
    assert backend.server.call("verify_state", state=backend.name) == []


def test_a_first_write_that_is_sent_several_times_makes_one_version(backend: Backend) -> None:
    answers = _all_at_once(lambda _: backend.post(state(1, resource("a"))).json()["outcome"])
    assert sorted(map(str, answers)) == ["unchanged"] * (CLIENTS - 1) + ["written"]


def test_of_several_writers_with_one_serial_one_wins(backend: Backend) -> None:
    backend.post(state(1))
    answers = _all_at_once(lambda n: backend.post(state(2, resource(f"n{n}"))).status_code)
    assert sorted(map(str, answers)) == ["200"] + ["409"] * (CLIENTS - 1)


def test_writes_and_deletions_of_one_name(backend: Backend) -> None:
    def client(number: int) -> set[int]:
        if number % 2:
            return {backend.delete().status_code for _ in range(ROUNDS)}
        return {backend.post(state(1, resource("a"))).status_code for _ in range(ROUNDS)}

    for statuses in _all_at_once(client):
        assert statuses <= {200, 404}  # type: ignore[operator]
