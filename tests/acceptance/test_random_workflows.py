"""The same random work over a local file and over Kilolock gives equal documents at each step."""

import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.support.modules.terraform import Folders, programs
from tests.support.modules.workflows import Workflow, comparable, has_empty_blocks
from tests.support.processes.time_limits import HOUR, MINUTE
from tests.support.servers.service import Backend, Server

_WORKFLOWS = int(os.environ.get("KL_TEST_WORKFLOWS", "300"))
_EMPTY = b'{"serial":0,"lineage":"","check_results":null,"resources":[]}'
_ADDRESSES = (
    "select distinct r.address from kl.resources as r where r.state_name = %(name)s order by 1"
)


def _compare(seed: int, steps: int, folder: Folders, backend: Backend) -> None:
    """Run one workflow in two folders."""
    local, remote = folder(), folder(backend)
    written: dict[int, bytes] = {}
    expected = _EMPTY
    history = []
    workflow = Workflow(seed)
    with ThreadPoolExecutor(2) as pool:
        for _ in range(steps):
            addresses = [address for (address,) in backend.rows(_ADDRESSES)]
            command = workflow.next_command(addresses, local, remote)
            history.append(" ".join(command))
            work = [pool.submit(terraform.attempt, *command) for terraform in (local, remote)]
            done = [running.result() for running in work]
            path = local.folder / "terraform.tfstate"
            if done[0].exit_code != done[1].exit_code and has_empty_blocks(expected):
                break  # to a move, they are in the way; Kilolock does not keep them
            expected = path.read_bytes() if path.exists() else _EMPTY
            answer = backend.get()
            found = answer.content if answer.status_code == 200 else _EMPTY
            assert done[0].exit_code == done[1].exit_code, f"seed {seed}: {history} {done}"
            assert comparable(found) == comparable(expected), f"seed {seed}: {history}"
            written[backend.versions()] = found
    for number, document in written.items():
        if number:
            read = backend.get(f"v{number}").content
            assert comparable(read) == comparable(document), f"seed {seed}: version {number}"
    assert backend.server.call("verify_state", state=backend.name) == []


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
@pytest.mark.opentofu
def test_random_workflows(folder: Folders, backend: Backend, seed: int) -> None:
    _compare(seed, 5, folder, backend)


@pytest.mark.costly
@pytest.mark.timeout(HOUR + _WORKFLOWS * 3 * MINUTE)
def test_many_random_workflows(service: Server, tmp_path: Path) -> None:
    found = list(programs().values())
    first = int(os.environ.get("KL_TEST_SEED", "1000"))
    for seed in range(first, first + _WORKFLOWS):
        print(f"KL_TEST_SEED={seed}")
        folder = Folders(tmp_path / str(seed), found[seed % len(found)])
        _compare(seed, 12, folder, service.backend())
