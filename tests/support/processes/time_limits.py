"""A pytest plugin that adapts the time limit in pyproject.toml to each kind of test.

A limit only ends a test that hangs. It is far above the time that a busy machine needs, and never
checks speed. A test that loops over hundreds of seeds has a `timeout` marker of its own.
"""

import os
import signal
from collections.abc import Generator
from typing import Final

import pytest
from pytest_timeout import Settings

MINUTE: Final = 60
HOUR: Final = 60 * MINUTE

# The first marker that a test has decides.
_LIMITS: Final = {"bench": HOUR, "chaos": HOUR, "costly": HOUR, "slow": 30 * MINUTE}
_OTHER_SIZES: Final = ("KL_BENCH_LARGE", "KL_BENCH_SIZES", "KL_BENCH_STATES")
_SETTINGS: Final = pytest.StashKey[Settings]()


@pytest.hookimpl(trylast=True)  # tests/conftest.py first marks the repeats as slow or costly
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.getoption("timeout", None) is not None:
        return  # --timeout applies to all kinds
    for item in items:
        limit = _longer_limit(item)
        if limit and not item.get_closest_marker("timeout"):
            item.add_marker(pytest.mark.timeout(limit))


def _longer_limit(item: pytest.Item) -> int | None:
    if item.path.parent.name == "figures":
        has_other_sizes = any(os.environ.get(name) for name in _OTHER_SIZES)
        return 48 * HOUR if has_other_sizes else 6 * HOUR
    for marker, limit in _LIMITS.items():
        if item.get_closest_marker(marker):
            return limit
    return None


@pytest.hookimpl(wrapper=True, optionalhook=True)
def pytest_timeout_set_timer(
    item: pytest.Item, settings: Settings
) -> Generator[None, object, object]:
    """Repeat the alarm. The cleanup of an interrupted test may wait for the process that hangs."""
    item.stash[_SETTINGS] = settings
    result = yield
    seconds_left, _ = signal.getitimer(signal.ITIMER_REAL)
    if seconds_left:  # otherwise a thread watches the time
        signal.setitimer(signal.ITIMER_REAL, seconds_left, min(settings.timeout, MINUTE))
    return result


@pytest.hookimpl(trylast=True)
def pytest_exception_interact(node: pytest.Item | pytest.Collector) -> None:
    """Limit the teardown of a failed test too. pytest-timeout cancels its timer at a failure."""
    if settings := node.stash.get(_SETTINGS, None):
        node.config.hook.pytest_timeout_set_timer(item=node, settings=settings)
