"""Let one process compute a costly cache entry, while the others that need it wait."""

import fcntl
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path


@contextmanager
def taking_turns(cache: Path, *, mode: int = 0o700, wait: bool = True) -> Iterator[None]:
    """Lock a cache directory, and create it if necessary. Read it again once you have the lock.

    Without `wait`, this raises BlockingIOError if another process has the lock. The lock only saves
    time, so other errors are ignored.
    """
    with ExitStack() as stack:
        try:
            cache.mkdir(parents=True, exist_ok=True, mode=mode)
            descriptor = os.open(cache, os.O_RDONLY)
            stack.callback(os.close, descriptor)
            fcntl.flock(descriptor, fcntl.LOCK_EX if wait else fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise
        except OSError:
            pass
        yield
