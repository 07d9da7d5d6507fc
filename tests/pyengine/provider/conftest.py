"""Provider programs to call. No test may leave a process or a socket behind."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.provider_stub.install import install_stub
from tests.support.processes.leftovers import nothing_left

Stub = Callable[..., Path]


@pytest.fixture(autouse=True)
def _nothing_is_left(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    tmp_path_factory.getbasetemp()  # pytest must not choose the folder that we remove
    with nothing_left():
        yield


@pytest.fixture
def stub(tmp_path: Path) -> Stub:
    """Install a provider that plays a scenario; return its program."""
    return lambda **scenario: install_stub(tmp_path / "mirror", scenario)
