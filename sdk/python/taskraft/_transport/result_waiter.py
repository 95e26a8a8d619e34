"""Waiting for a task to finish. All waits of an event loop share one stream."""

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
SHORT_WAIT = 1.0  # seconds that a master waits while other polls wait for their turn
MAX_POLLS = 64  # long polls at a time without the stream, and as many again for new waits
LAST_LOOK = 0.5  # seconds for an answer after the caller's timeout, so that timeout=0 is a look


async def finished(masters: Masters, id: int) -> dict[str, Any]:
    """Returns the record of a task once it has finished."""
    end = deadline()
    if is_blocking() or end <= time.monotonic():
        return await _poll_until(masters, id, end)
    key = masters, asyncio.get_running_loop()
    hubs = _hubs.get()
    return await (hubs.get(key) or hubs.setdefault(key, _Hub(*key))).wait(id, end)


async def _poll_until(masters: Masters, id: int, end: float) -> dict[str, Any]:
    while True:
        search = masters.search()
        search.deadline = end + LAST_LOOK
        wait = min(max(end - time.monotonic(), 0.001), LONG_WAIT)
        if (record := await _poll(masters, id, wait, search=search))["state"] in ENDED:
            return record
        if time.monotonic() >= end:
            raise CallTimeout("it has not finished")


async def _poll(masters: Masters, id: int, wait: float, **options: Any) -> dict[str, Any]:
    return await masters.poll(lambda wait: f"/v1/tasks/{id}:wait?timeout={wait}", wait, **options)


class _Hub:
    """The waits of one event loop in one cluster. It exists while it has any."""

    def __init__(self, masters: Masters, loop: asyncio.AbstractEventLoop) -> None:
        self._masters, self._loop = masters, loop
        self._watch = Watch(masters)
        self._waiting: dict[int, set[asyncio.Future[dict[str, Any]]]] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._flushing = False
        self._polls: dict[int, asyncio.Task[None]] | None = None  # once there is no stream
        self._first, self._later = asyncio.Semaphore(MAX_POLLS), asyncio.Semaphore(MAX_POLLS)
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
            self._retire()
            for task in self._tasks:
                task.cancel()
            self._watch.close()
        elif self._polls is None:
            self._flush_soon()
        elif id in self._polls:
            self._polls.pop(id).cancel()

    def _retire(self) -> None:
        hubs, key = _hubs.get(), (self._masters, self._loop)
        if hubs.get(key) is self:
            del hubs[key]

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        # In a context of its own: it serves all callers, and has the timeout of none.
        task = contextvars.Context().run(self._loop.create_task, work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def _flush_soon(self) -> None:
        if not self._flushing:
            self._flushing = True
            self._loop.call_soon(self._flush)  # once for all callers of this turn

    def _flush(self) -> None:
        self._flushing = False
        if self._waiting:
            self._spawn(self._watch.flush())

    def _deliver(self, id: int, end: End) -> None:
        for future in self._waiting.pop(id, ()):
            settle(future, end)
        if not self._waiting:
            self._retire()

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
        except BaseException:  # cancelled from outside: no caller may wait for this hub
            self._retire()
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
        """Polls for one task. The first poll has turns of its own, so slow tasks delay no other."""
        turn = self._first
        end: End
        try:
            while True:
                async with turn:
                    calm = turn is self._later and len(polls) <= MAX_POLLS
                    end = await _poll(self._masters, id, LONG_WAIT if calm else SHORT_WAIT)
                if end["state"] in ENDED:
                    break
                turn = self._later
        except Exception as e:
            end = e
        polls.pop(id, None)
        self._deliver(id, end)


_hubs: PerProcess[dict[tuple[Masters, asyncio.AbstractEventLoop], _Hub]] = PerProcess(dict)
