"""A program that imports kl and kld once, and forks a process for each run of them.

A second instance does the same for the providers that are written in Python. Their framework's
protobuf messages have the same names as Kilolock's, so one process cannot import both.

fork_client.py sends each request: a command line, with the environment, directory and standard
streams for it. The client then sends the signals that it gets, and receives the exit status. This
program ends with its standard input, which the test process holds open.
"""

import atexit
import gc
import marshal
import os
import pkgutil
import selectors
import signal
import socket
import sys
import tempfile
import threading
import time
import traceback
from contextlib import suppress
from importlib import import_module

# Kilolock imports these only when it needs them.
_LIBRARIES = (
    *("anyio._backends._asyncio", "difflib", "encodings.idna", "httpcore", "pglast"),
    *("platformdirs", "psycopg_pool", "rich.cells", "truststore", "uvloop"),
)
# Their SDKs would only make every child larger.
_RARELY_USED = (
    "pyengine.client.migration.sources.azure_container",
    "pyengine.client.migration.sources.gcs",
)
# Not the providers themselves, because they read their environment when they are imported.
_PROVIDER_LIBRARIES = ("msgspec", "runpy", "tf.runner", "tf.schema", "tf.types")


def main():
    programs, descriptor = sys.argv[1:]
    listener = socket.socket(fileno=int(descriptor))
    _preload(programs)
    ended, notifier = socket.socketpair()
    notifier.setblocking(False)
    signal.set_wakeup_fd(notifier.fileno())
    signal.signal(signal.SIGCHLD, lambda *_: None)
    clients = {}  # by the process ID of their child
    selector = selectors.PollSelector()  # unlike epoll, it has no state that a child would share
    for source in (listener, ended, sys.stdin):
        selector.register(source, selectors.EVENT_READ)
    while True:
        key, _ = selector.select()[0]
        if key.fileobj is listener:
            client, _ = listener.accept()
            pid = _start(client, [listener, ended, notifier, client, *clients.values()])
            clients[pid] = client
            selector.register(client, selectors.EVENT_READ, pid)
        elif key.fileobj is ended:
            ended.recv(4096)
            _report_ended(clients, selector)
        elif key.fileobj is sys.stdin:
            for pid in clients:
                _kill(pid)
            return
        else:
            _pass_on_signal(key, selector)


def _preload(programs):
    os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")  # as in cli.main.main
    if programs == "providers":
        for name in _PROVIDER_LIBRARIES:
            import_module(name)
    else:
        _preload_kilolock()
    assert threading.active_count() == 1, "a child would not have the other threads"
    gc.freeze()  # a collection in a child would copy every page


def _preload_kilolock():
    sys.modules["httpx._main"] = None  # as in cli.main.main
    for package in map(import_module, ("cli", "server", "pyengine")):
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            if module.name not in _RARELY_USED:
                import_module(module.name)
    for name in _LIBRARIES:
        with suppress(ImportError):
            import_module(name)
    import_module("pyengine.install.tree").load()


def _start(client, sockets):
    """Read a request, and fork a child for it. Return its process ID."""
    streams, request = [], b""
    with suppress(ConnectionError):  # a killed client must not end the server
        header, streams, _, _ = socket.recv_fds(client, 4, 3)
        request = client.recv(int.from_bytes(header), socket.MSG_WAITALL)
    if pid := os.fork():
        for stream in streams:
            os.close(stream)
        return pid
    status = 1
    try:
        os.setsid()
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        signal.signal(signal.SIGINT, signal.default_int_handler)
        for each in sockets:
            each.close()
        for number, stream in enumerate(streams):
            os.dup2(stream, number)
            os.close(stream)
        if request:
            status = _run(*marshal.loads(request))  # noqa: S302 - from our own client
    except BaseException:  # noqa: BLE001 - as the interpreter does
        traceback.print_exc()
    finally:
        os._exit(status)


def _run(code, arguments, environment, directory):
    """Do what `python -c CODE ARGUMENTS` does, except for freeing all objects at the end."""
    os.chdir(directory)
    os.environ.clear()
    os.environb.update(environment)
    time.tzset()
    tempfile.tempdir = None
    sys.argv[:] = ["-c", *arguments]
    try:
        exec(code, {"__name__": "__main__"})  # noqa: S102 - the tests' own code
    except SystemExit as stopped:
        if isinstance(stopped.code, str):
            print(stopped.code, file=sys.stderr)
            return 1
        return stopped.code or 0
    finally:
        threading._shutdown()
        atexit._run_exitfuncs()
        sys.stdout.flush()
        sys.stderr.flush()
    return 0


def _report_ended(clients, selector):
    for pid in list(clients):
        waited, status = os.waitpid(pid, os.WNOHANG)
        if waited:
            with clients.pop(pid) as client, suppress(OSError, KeyError):  # it may be gone
                selector.unregister(client)
                client.sendall(b"%d" % os.waitstatus_to_exitcode(status))


def _pass_on_signal(key, selector):
    """Send a client's signal to its child. A client that is killed takes the child with it."""
    number = b""
    with suppress(ConnectionError):
        number = key.fileobj.recv(1)
    if number:
        os.kill(key.data, number[0])
    else:
        selector.unregister(key.fileobj)
        _kill(key.data)


def _kill(pid):
    for kill in (os.kill, os.killpg):  # the child may not have its own group yet
        with suppress(ProcessLookupError):
            kill(pid, signal.SIGKILL)


if __name__ == "__main__":
    main()
