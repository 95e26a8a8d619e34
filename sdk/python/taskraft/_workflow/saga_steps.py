"""Protects the running steps of sagas from a cancellation, because a saga can only compensate a step that is recorded."""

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
    """Counts the running saga steps of one handler.

    The attempt defers a cancellation until these steps have finished.
    """

    def __init__(self, attempt: Running) -> None:
        self._attempt = attempt
        self._lock = threading.Lock()
        self.running = 0

    async def admit(self, is_in_saga: bool, blocking: bool) -> bool:
        """Returns when a step may start, or when the handler has to stop.

        Returns True if the step is counted as a running saga step. The caller must then call `end` after the step.
        """
        if not self._attempt._admit_step(is_in_saga):
            await _poll(lambda: bool(self._attempt._stopping), blocking)
            return False
        with self._lock:
            self.running += is_in_saga
        return is_in_saga

    def end(self) -> None:
        """Notes that a counted step has been recorded, or has failed."""
        with self._lock:
            self.running -= 1
        self._attempt._end_saga_step()

    def postpones(self, answer: str, own: int = 0) -> bool:
        """Reports whether the attempt should put off stopping until its other saga steps have finished.

        The masters respond with STEP_VOID both for a lost attempt and for a cancelled task. A cancelled task's steps
        are still recorded, so they should finish. If the attempt is really lost, the heartbeat stops it.

        `own` is the number of running steps that this response finishes.
        """
        return answer == "STEP_VOID" and self.running > own and not self._attempt._stopping

    async def await_running(self, blocking: bool) -> None:
        """Waits until the running saga steps have finished, or the attempt is stopping.

        Call this method when the masters have rejected a request, because the cause may be a cancellation.
        """
        await _poll(lambda: not self.running or bool(self._attempt._stopping), blocking)


async def _poll(condition: Callable[[], bool], blocking: bool) -> None:
    while not condition():
        if blocking:
            time.sleep(_POLL_INTERVAL)  # noqa: ASYNC251 - a blocking call has no event loop
        else:
            await asyncio.sleep(_POLL_INTERVAL)


class _Outcome[R]:
    """The value or the exception of a coroutine.

    The exception is captured because a SystemExit that escaped from an asyncio task would stop the event loop.
    """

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
    """Runs `work` in a separate asyncio task, so that the work can finish although the caller is cancelled.

    When the caller is cancelled, `may_finish` decides whether the work continues. If it does, the caller receives its
    cancellation after the work.

    `must_end` overrides that decision. It is called at each cancellation, and the work is cancelled if it returns True.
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
    if task.cancelled():  # code that cancels all asyncio tasks has cancelled this one before it started
        raise asyncio.CancelledError
    return outcome.get()
