"""Submits tasks to the masters, and combines the concurrent submits of one event loop into shared requests."""

from __future__ import annotations

import asyncio
import collections
import contextvars
import math
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from .._core.durations import Time, rfc3339
from .._core.io_waits import settle
from .._core.notices import log_submit_warnings
from .._core.per_process import PerProcess
from .._core.sync_bridge import is_blocking
from .._core.timeouts import deadline
from ..errors import CallTimeout, Refused
from .masters import Masters
from .version_check import TooOld

MAX_TASKS = 1000  # the most tasks in one message
MAX_BYTES = 900 << 10  # The most bytes of task specs in one message. The masters' limit for a message is 1 MiB.
MAX_CALLS = 2  # The most concurrent requests of one event loop. Only one request is used while requests are fast.
SLOW_REQUEST_SECONDS = 0.01  # a second request may start when the latest request has taken this long

# No single task causes a rejection with one of these reasons, so splitting the request would not help.
_REQUEST_REASONS = {"", "DISK_LOW", "MEMORY_LOW", "TOO_MANY_CALLS", "CALL_FORGOTTEN", "CALL_ID_REUSED"}

Receipt = tuple[int, bool, bool]  # the task's id, whether the task already existed, and whether it was replaced


async def submit(masters: Masters, spec: bytes, alone: bool = False) -> Receipt:
    """Submits one task, possibly in a request that it shares with other submits.

    The task is accepted or rejected independently of the other tasks. With `alone`, the task gets a request of its own.
    """
    if alone or is_blocking():
        return await _submit_one(masters, spec)
    key = masters, asyncio.get_running_loop()
    batchers = _batchers.get()
    batcher = batchers.get(key) or batchers.setdefault(key, _Batcher(*key))
    waiting = batcher.add(spec)
    try:
        return await waiting.receipt
    except BaseException:
        waiting.abandon()
        raise


async def _submit_one(masters: Masters, spec: bytes, **options: Any) -> Receipt:
    answer = await masters.write("POST", "/v1/tasks", spec, **options)
    log_submit_warnings(answer)
    return int(answer["id"]), answer.get("existing", False), answer.get("replaced", False)


async def submit_together(
    masters: Masters, specs: Sequence[bytes], until: Time | None = None, **options: Any
) -> list[Receipt]:
    """Submits tasks atomically in one request: either all tasks are accepted, or none is."""
    body = message(specs)
    if until is not None:
        body = b'%s,"until":"%s"}' % (body[:-1], rfc3339(until, "until").encode())
    answer = await masters.write("POST", "/v1/tasks:batch", body, **options)
    log_submit_warnings(answer)
    none = [False] * len(specs)
    flags = answer.get("existing") or none, answer.get("replaced") or none
    return list(zip(map(int, answer["ids"]), *flags, strict=True))


def message(specs: Sequence[bytes]) -> bytes:
    """Returns the JSON message that contains these encoded task specs."""
    return b'{"tasks":[%s]}' % b",".join(specs)


def parts(specs: Iterable[bytes]) -> list[list[bytes]]:
    """Splits encoded task specs into groups that each fit into one message."""
    found: list[list[bytes]] = []
    size = 0
    for spec in specs:
        if not found or len(found[-1]) == MAX_TASKS or size + len(spec) > MAX_BYTES:
            found.append([])
            size = 0
        found[-1].append(spec)
        size += len(spec) + 1
    return found


def may_be_one_task(error: Exception) -> bool:
    """Returns True if a single task may have caused the rejection of a request with many tasks."""
    return isinstance(error, Refused) and not isinstance(error, TooOld) and error.status != 401 and error.reason not in _REQUEST_REASONS


@dataclass(slots=True)
class _Request:
    """A request in progress. It is cancelled when all of its callers have stopped waiting."""

    sender: asyncio.Task[None]
    callers: int


@dataclass(slots=True)
class _PendingSubmit:
    """One caller's submit, from the time it is queued until its receipt or error arrives."""

    spec: bytes
    receipt: asyncio.Future[Receipt]
    end: float
    timer: asyncio.TimerHandle | None = None
    request: _Request | None = None

    def expire(self) -> None:
        text = "no master has answered within the timeout"
        settle(self.receipt, CallTimeout(text, maybe=self.request is not None))

    def finish(self, outcome: Receipt | Exception) -> None:
        self.request = None
        self.stop_timer()
        settle(self.receipt, outcome)

    def stop_timer(self) -> None:
        if self.timer is not None:
            self.timer.cancel()

    def abandon(self) -> None:
        self.stop_timer()
        if (request := self.request) is not None:
            request.callers -= 1
            if request.callers == 0:
                request.sender.cancel()


class _Batcher:
    """Combines the submits of one event loop to one cluster. The object exists only while there are submits.

    Each request takes the submits that were queued during the previous request. No submit is delayed to fill a batch.
    """

    def __init__(self, masters: Masters, loop: asyncio.AbstractEventLoop) -> None:
        self._masters, self._loop = masters, loop
        self._queue: collections.deque[_PendingSubmit] = collections.deque()
        self._senders: set[asyncio.Task[None]] = set()
        self._last_request_start = 0.0  # a monotonic time

    def add(self, spec: bytes) -> _PendingSubmit:
        waiting = _PendingSubmit(spec, self._loop.create_future(), deadline())
        if waiting.end < math.inf:
            if (left := waiting.end - time.monotonic()) <= 0:
                waiting.expire()
            waiting.timer = self._loop.call_later(left, waiting.expire)
        self._queue.append(waiting)
        calls = len(self._senders)
        if not calls or (calls < MAX_CALLS and time.monotonic() - self._last_request_start > SLOW_REQUEST_SECONDS):
            self._start_sender()
        return waiting

    def _start_sender(self) -> None:
        self._last_request_start = time.monotonic()
        # Use an empty context, because the sender serves all callers and must not inherit one caller's timeout.
        sender = contextvars.Context().run(self._loop.create_task, self._run())
        self._senders.add(sender)
        sender.add_done_callback(self._on_sender_done)

    def _on_sender_done(self, sender: asyncio.Task[None]) -> None:
        self._senders.discard(sender)
        if any(not waiting.receipt.done() for waiting in self._queue):
            self._start_sender()
        elif not self._senders:
            _batchers.get().pop((self._masters, self._loop), None)

    async def _run(self) -> None:
        # An eager task factory has started this coroutine immediately, so let other callers queue their submits first.
        if not self._senders:
            await asyncio.sleep(0)
        while batch := self._take_batch():
            self._last_request_start = time.monotonic()
            try:
                await self._send(batch)
            finally:
                for waiting in batch:
                    waiting.receipt.cancel()  # this has no effect on a submit that already has its outcome
            await asyncio.sleep(0)  # the callers that were just answered may submit again

    def _take_batch(self) -> list[_PendingSubmit]:
        batch: list[_PendingSubmit] = []
        queue, size = self._queue, 0
        while queue and len(batch) < MAX_TASKS:
            if batch and size + len(queue[0].spec) > MAX_BYTES:
                break
            if not (waiting := queue.popleft()).receipt.done():
                batch.append(waiting)
                size += len(waiting.spec) + 1
        if batch:
            sender = asyncio.current_task()
            assert sender is not None
            request = _Request(sender, len(batch))
            for waiting in batch:
                waiting.request = request
        return batch

    async def _send(self, batch: list[_PendingSubmit]) -> None:
        """Sends a batch, and gives each submit its receipt or error.

        A rejected request is split in half recursively, until the task that causes the rejection is isolated.
        """
        if not (batch := [waiting for waiting in batch if not waiting.receipt.done()]):
            return
        end, timeout = max(waiting.end for waiting in batch), None
        if end < math.inf:
            timeout = end - time.monotonic()
            for waiting in batch:
                if waiting.end == end:  # the request times out at the same time, and its error names the cause
                    waiting.stop_timer()
        try:
            if len(batch) == 1:  # a single submit's errors name fields without a list index
                receipts = [await _submit_one(self._masters, batch[0].spec, timeout=timeout)]
            else:
                specs = [waiting.spec for waiting in batch]
                receipts = await submit_together(self._masters, specs, timeout=timeout)
        except Exception as e:
            if len(batch) > 1 and may_be_one_task(e):
                await self._send(batch[: len(batch) // 2])
                await self._send(batch[len(batch) // 2 :])
            else:
                for waiting in batch:
                    waiting.finish(e)
        else:
            for waiting, receipt in zip(batch, receipts, strict=True):
                waiting.finish(receipt)


_batchers: PerProcess[dict[tuple[Masters, asyncio.AbstractEventLoop], _Batcher]] = PerProcess(dict)
