"""Repeat a failed call with tenacity.

Most calls succeed at once, so tenacity is imported only after the first failure. It then gets that
failure as the result of its own first attempt.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, TypeVar

T = TypeVar("T")
# Returns whether another attempt can help after an error.
IsTemporary = Callable[[BaseException], bool]


def retry(attempt: Callable[[], T], when: IsTemporary, **options: Any) -> T:  # noqa: ANN401
    """Return the first result, or raise the last error. The `options` are tenacity's."""
    try:
        return attempt()
    except Exception as exc:
        if not when(exc):
            raise
        first_error = exc
    from tenacity import Retrying, retry_if_exception

    for trial in Retrying(retry=retry_if_exception(when), reraise=True, **options):
        with trial:
            if trial.retry_state.attempt_number == 1:
                raise first_error
            result = attempt()
    return result


async def retry_async(attempt: Callable[[], Awaitable[T]], when: IsTemporary, **options: Any) -> T:  # noqa: ANN401
    """Do what `retry` does, for a coroutine."""
    try:
        return await attempt()
    except Exception as exc:
        if not when(exc):
            raise
        first_error = exc
    from tenacity import AsyncRetrying, retry_if_exception

    async for trial in AsyncRetrying(retry=retry_if_exception(when), reraise=True, **options):
        with trial:
            if trial.retry_state.attempt_number == 1:
                raise first_error
            result = await attempt()
    return result


def pausing(pauses: Sequence[float]) -> dict[str, Any]:
    """Return the options for one more attempt after each of these pauses, in seconds."""
    return {
        "stop": lambda state: state.attempt_number > len(pauses),
        "wait": lambda state: [*pauses, 0][state.attempt_number - 1],  # also asked after the last
    }
