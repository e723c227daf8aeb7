"""Waits for conditions. A timeout fails the test with an `AssertionError`."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import TypeVar

Result = TypeVar("Result")
Errors = Sequence[type[Exception]]


def until(
    condition: Callable[[], Result | None],
    what: object = "a condition",
    seconds: float = 60,
    pause: float = 0.05,
    ignoring: Errors = (),
) -> Result:
    """Polls until `condition` returns a true value, and returns it. `what` may be a function, called on a timeout."""
    deadline = time.monotonic() + seconds
    while True:
        cause = None
        try:
            if result := condition():
                return result
        except tuple(ignoring) as error:
            cause = error
        _check(deadline, what, cause)
        time.sleep(pause)


async def until_async(
    condition: Callable[[], Awaitable[Result | None]],
    what: object = "a condition",
    seconds: float = 60,
    pause: float = 0.05,
    ignoring: Errors = (),
) -> Result:
    """The same as `until`, for a condition that is awaited."""
    deadline = time.monotonic() + seconds
    while True:
        cause = None
        try:
            if result := await condition():
                return result
        except tuple(ignoring) as error:
            cause = error
        _check(deadline, what, cause)
        await asyncio.sleep(pause)


def until_equal(
    read: Callable[[], object], wanted: object, seconds: float = 60, pause: float = 0.05, what: str = "the value"
) -> None:
    """Polls until `read` returns `wanted`. A timeout reports what it returned last."""
    found = None

    def is_equal() -> bool:
        nonlocal found
        found = read()
        return found == wanted

    until(is_equal, lambda: f"{what} to be {wanted!r} instead of {found!r}", seconds, pause)


def _check(deadline: float, what: object, cause: Exception | None) -> None:
    if time.monotonic() >= deadline:
        raise AssertionError(f"timed out waiting for {what() if callable(what) else what}") from cause
