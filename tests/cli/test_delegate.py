"""The child process that uses the network for -recursive."""

import asyncio
import os
import signal
from contextlib import closing

import psutil
import pytest

from pyengine.client.connections.delegate import Delegate
from pyengine.client.roots.discovering.mirrored import NotCoveredError
from tests.support.processes.leftovers import is_alive
from tests.support.processes.waiting import wait_for


def test_concurrent_calls_get_their_own_results():
    async def call_all():
        return await asyncio.gather(*map(delegate.call, sizes))

    sizes = [5_000_000, 1, 2]
    with closing(Delegate(bytes)) as delegate:
        delegate.start()
        assert list(map(len, asyncio.run(call_all()))) == sizes


def test_an_error_keeps_its_class_and_fields():
    def fail():
        raise NotCoveredError("no state")

    with closing(Delegate(fail)) as delegate, pytest.raises(NotCoveredError) as raised:
        delegate.start()
        asyncio.run(delegate.call())
    assert (raised.value.message, raised.value.exit_code) == ("no state", 2)


def test_it_survives_ctrl_c_and_is_replaced_after_sigterm():
    def process():
        delegate.start()
        return psutil.Process(asyncio.run(delegate.call()))

    with closing(Delegate(os.getpid)) as delegate:
        first = process()
        first.send_signal(signal.SIGINT)
        assert process() == first
        first.terminate()
        wait_for(lambda: not is_alive(first))
        second = process()
    assert second != first
    assert not second.is_running()
