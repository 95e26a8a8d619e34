"""The running steps of sagas, which a cancellation does not interrupt: only a recorded effect can be compensated."""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from .protocols import Running

_POLL_INTERVAL = 0.02  # seconds. Only an attempt that has been cancelled polls.


class SagaSteps:
    """The steps of one handler that make its attempt defer a cancellation."""

    def __init__(self, attempt: Running) -> None:
        self._attempt = attempt
        self._lock = threading.Lock()
        self.running = 0

    async def admit(self, is_in_saga: bool, blocking: bool) -> bool:
        """Returns when a step may start, or the handler has to stop. After True, the caller must call end."""
        if not self._attempt._admit_step(is_in_saga):
            await _poll(lambda: bool(self._attempt._stopping), blocking)
            return False
        with self._lock:
            self.running += is_in_saga
        return is_in_saga

    def end(self) -> None:
        """Notes that a step is recorded, or has failed."""
        with self._lock:
            self.running -= 1
        self._attempt._end_saga_step()

    def postpones(self, answer: str, own: int = 0) -> bool:
        """Reports whether an answer of the masters must not stop the attempt yet. own is how many of the running steps it ends.

        The masters record the step of a cancelled task, but answer as if its attempt were lost. The
        heartbeat stops an attempt that is really lost.
        """
        return answer == "STEP_VOID" and self.running > own and not self._attempt._stopping

    async def outlast(self, blocking: bool) -> None:
        """Is called when the masters have rejected a request. A cancellation may be the cause, so the steps end first."""
        await _poll(lambda: not self.running or bool(self._attempt._stopping), blocking)


async def _poll(condition: Callable[[], bool], blocking: bool) -> None:
    while not condition():
        if blocking:
            time.sleep(_POLL_INTERVAL)  # noqa: ASYNC251 - a blocking call has no event loop
        else:
            await asyncio.sleep(_POLL_INTERVAL)


class _Outcome[R]:
    """How a coroutine has ended. An asyncio task would end the event loop with a SystemExit."""

    value: R
    error: BaseException | None = None

    async def capture(self, work: Coroutine[Any, Any, R]) -> None:
        try:
            self.value = await work
        except GeneratorExit:
            raise
        except BaseException as e:
            self.error = e

    def get(self) -> R:
        if self.error is not None:
            raise self.error
        return self.value


async def run_shielded[R](work: Coroutine[Any, Any, R], may_finish: Callable[[], Awaitable[bool]], must_end: Callable[[], bool]) -> R:
    """Runs a step in an asyncio task of its own.

    If the caller is cancelled, may_finish says whether the step goes on. The caller then gets its
    cancellation after the step. must_end is asked at each cancellation, and overrides may_finish.
    """
    outcome: _Outcome[R] = _Outcome()
    task = asyncio.Task(outcome.capture(work))
    task.add_done_callback(lambda _: work.close())  # the task may be cancelled before the work has begun
    try:
        await asyncio.wait([task])
    except asyncio.CancelledError:
        goes_on = await may_finish()
        is_passed_on = False
        while not task.done():
            if not goes_on or must_end():
                is_passed_on = task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.wait([task])
        if not is_passed_on or task.cancelled():
            raise
    if task.cancelled():  # before it began, by code that cancels all tasks
        raise asyncio.CancelledError
    return outcome.get()
