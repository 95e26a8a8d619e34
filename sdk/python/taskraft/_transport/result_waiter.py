"""Waits for tasks to finish.

All waits of an event loop share one stream. Blocking callers use long polls, as do event loops if the stream is
unavailable.
"""

from __future__ import annotations

import asyncio
import contextvars
import math
import time
from collections.abc import Coroutine
from typing import Any

from .._core.io_waits import settle
from .._core.per_process import PerProcess
from .._core.sync_bridge import is_blocking
from .._core.timeouts import deadline
from ..errors import CallTimeout
from .masters import LONG_WAIT, Masters
from .result_stream import End, Watch
from .streams import NoStream

ENDED = ("SUCCEEDED", "DEAD", "CANCELLED")
# The length in seconds of a short poll. A task's first poll is short, and so is a poll that others may be waiting for.
SHORT_WAIT = 1.0
# The limit on concurrent polls for task results, which are used if the WebSocket is unavailable. The limit applies
# separately to each task's first poll and to repeated polls, so that slow tasks do not delay new waits.
MAX_POLLS = 64
# Time allowed for a response after the caller's timeout, so that timeout=0 still checks the task once.
RESPONSE_GRACE_SECONDS = 0.5


async def finished(masters: Masters, id: int) -> dict[str, Any]:
    """Returns the record of a task once it has finished."""
    end = deadline()
    if is_blocking() or end <= time.monotonic():
        return await _poll_until(masters, id, end)
    key = masters, asyncio.get_running_loop()
    waiters = _waiters.get()
    return await (waiters.get(key) or waiters.setdefault(key, _SharedWaiter(*key))).wait(id, end)


async def _poll_until(masters: Masters, id: int, end: float) -> dict[str, Any]:
    while True:
        search = masters.search()
        search.deadline = end + RESPONSE_GRACE_SECONDS
        wait = min(max(end - time.monotonic(), 0.001), LONG_WAIT)
        if (record := await _poll(masters, id, wait, search=search))["state"] in ENDED:
            return record
        if time.monotonic() >= end:
            raise CallTimeout("it has not finished")


async def _poll(masters: Masters, id: int, wait: float, **options: Any) -> dict[str, Any]:
    return await masters.poll(lambda wait: f"/v1/tasks/{id}:wait?timeout={wait}", wait, **options)


class _SharedWaiter:
    """Serves all waits of one event loop for tasks of one cluster. The object exists only while there are waits."""

    def __init__(self, masters: Masters, loop: asyncio.AbstractEventLoop) -> None:
        self._masters, self._loop = masters, loop
        self._watch = Watch(masters)
        self._waiting: dict[int, set[asyncio.Future[dict[str, Any]]]] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._flushing = False
        # The asyncio tasks that poll for results, by task id. This field is None while results arrive over the
        # WebSocket.
        self._polls: dict[int, asyncio.Task[None]] | None = None
        self._first_poll_slots, self._later_poll_slots = asyncio.Semaphore(MAX_POLLS), asyncio.Semaphore(MAX_POLLS)
        self._reader: asyncio.Task[None] | None = None

    async def wait(self, id: int, end: float) -> dict[str, Any]:
        future: asyncio.Future[dict[str, Any]] = self._loop.create_future()
        self._waiting.setdefault(id, set()).add(future)
        if self._polls is not None:
            self._start_poll(id)
        else:
            self._watch.add((id,))
            if self._reader is None:
                self._reader = self._spawn(self._read())
            else:
                self._flush_soon()
        timer = None
        if end < math.inf:
            late = CallTimeout("it has not finished")
            timer = self._loop.call_later(end - time.monotonic(), settle, future, late)
        try:
            return await future
        finally:
            if timer is not None:
                timer.cancel()
            if future in (others := self._waiting.get(id, set())):
                others.remove(future)
                if not others:
                    self._abandon(id)

    def _abandon(self, id: int) -> None:
        del self._waiting[id]
        self._watch.forget(id)
        if not self._waiting:
            self._unregister()
            for task in self._tasks:
                task.cancel()
            self._watch.close()
        elif self._polls is None:
            self._flush_soon()
        elif id in self._polls:
            self._polls.pop(id).cancel()

    def _unregister(self) -> None:
        waiters, key = _waiters.get(), (self._masters, self._loop)
        if waiters.get(key) is self:
            del waiters[key]

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        # Use an empty context, because the asyncio task serves all callers and must not inherit one caller's timeout.
        task = contextvars.Context().run(self._loop.create_task, work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def _flush_soon(self) -> None:
        if not self._flushing:
            self._flushing = True
            self._loop.call_soon(self._flush)  # One flush serves all callers in this iteration of the event loop.

    def _flush(self) -> None:
        self._flushing = False
        if self._waiting:
            self._spawn(self._watch.flush())

    def _deliver(self, id: int, end: End) -> None:
        for future in self._waiting.pop(id, ()):
            settle(future, end)
        if not self._waiting:
            self._unregister()

    async def _read(self) -> None:
        try:
            while self._waiting:
                for id, end in (await self._watch.ends()).items():
                    self._deliver(id, end)
            self._watch.release()
        except NoStream:
            self._polls = {}
            for id in list(self._waiting):
                self._start_poll(id)
        except Exception as e:
            for id in list(self._waiting):
                self._deliver(id, e)
        except BaseException:  # the reader was cancelled from outside, so no caller may keep waiting for it
            self._unregister()
            for futures in self._waiting.values():
                for future in futures:
                    future.cancel()
            raise
        finally:
            self._watch.close()

    def _start_poll(self, id: int) -> None:
        assert self._polls is not None
        if id not in self._polls:
            self._polls[id] = self._spawn(self._poll(id, self._polls))

    async def _poll(self, id: int, polls: dict[int, asyncio.Task[None]]) -> None:
        """Polls one task until it finishes.

        The first poll has a separate concurrency limit, so that the repeated polls of slow tasks do not delay a new
        wait.
        """
        slots = self._first_poll_slots
        end: End
        try:
            while True:
                async with slots:
                    is_uncontended = slots is self._later_poll_slots and len(polls) <= MAX_POLLS
                    end = await _poll(self._masters, id, LONG_WAIT if is_uncontended else SHORT_WAIT)
                if end["state"] in ENDED:
                    break
                slots = self._later_poll_slots
        except Exception as e:
            end = e
        polls.pop(id, None)
        self._deliver(id, end)


_waiters: PerProcess[dict[tuple[Masters, asyncio.AbstractEventLoop], _SharedWaiter]] = PerProcess(dict)
