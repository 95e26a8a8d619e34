"""Sending tasks to the masters. Concurrent submits of one event loop share requests."""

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

MAX_TASKS = 1000  # in one message
MAX_BYTES = 900 << 10  # of one message, which may have 1 MiB
MAX_CALLS = 2  # of one event loop at a time, and only one while they are fast
FAST = 0.01  # seconds

# No single task causes these, so halving a rejected request would not help.
_FOR_ALL = {"", "DISK_LOW", "MEMORY_LOW", "TOO_MANY_CALLS", "CALL_FORGOTTEN", "CALL_ID_REUSED"}

Receipt = tuple[int, bool, bool]  # the task's id, and whether it existed and was replaced


async def submit(masters: Masters, spec: bytes, alone: bool = False) -> Receipt:
    """Submits one task. It has a verdict of its own even if it shares a request."""
    if alone or is_blocking():
        return await _submit_one(masters, spec)
    key = masters, asyncio.get_running_loop()
    batchers = _batchers.get()
    batcher = batchers.get(key) or batchers.setdefault(key, _Batcher(*key))
    waiting = batcher.add(spec)
    try:
        return await waiting.receipt
    except BaseException:
        waiting.give_up()
        raise


async def _submit_one(masters: Masters, spec: bytes, **options: Any) -> Receipt:
    answer = await masters.write("POST", "/v1/tasks", spec, **options)
    log_submit_warnings(answer)
    return int(answer["id"]), answer.get("existing", False), answer.get("replaced", False)


async def submit_together(
    masters: Masters, specs: Sequence[bytes], until: Time | None = None, **options: Any
) -> list[Receipt]:
    """Submits tasks in one request: all are accepted or none."""
    body = message(specs)
    if until is not None:
        body = b'%s,"until":"%s"}' % (body[:-1], rfc3339(until, "until").encode())
    answer = await masters.write("POST", "/v1/tasks:batch", body, **options)
    log_submit_warnings(answer)
    none = [False] * len(specs)
    flags = answer.get("existing") or none, answer.get("replaced") or none
    return list(zip(map(int, answer["ids"]), *flags, strict=True))


def message(specs: Sequence[bytes]) -> bytes:
    """Returns the message that has these tasks."""
    return b'{"tasks":[%s]}' % b",".join(specs)


def parts(specs: Iterable[bytes]) -> list[list[bytes]]:
    """Divides tasks into messages that masters take."""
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
    """Reports whether a request with many tasks may be rejected because of one of them."""
    return isinstance(error, Refused) and not isinstance(error, TooOld) and error.status != 401 and error.reason not in _FOR_ALL


@dataclass(slots=True)
class _Request:
    """A request under way. It is cancelled when its last caller has given up."""

    sender: asyncio.Task[None]
    callers: int


@dataclass(slots=True)
class _Waiting:
    """One caller's submit."""

    spec: bytes
    receipt: asyncio.Future[Receipt]
    end: float
    timer: asyncio.TimerHandle | None = None
    request: _Request | None = None

    def expire(self) -> None:
        text = "no master has answered within the timeout"
        settle(self.receipt, CallTimeout(text, maybe=self.request is not None))

    def finish(self, verdict: Receipt | Exception) -> None:
        self.request = None
        self.stop_timer()
        settle(self.receipt, verdict)

    def stop_timer(self) -> None:
        if self.timer is not None:
            self.timer.cancel()

    def give_up(self) -> None:
        self.stop_timer()
        if (request := self.request) is not None:
            request.callers -= 1
            if request.callers == 0:
                request.sender.cancel()


class _Batcher:
    """The submits of one event loop to one cluster. It exists while it has any.

    A request takes what has arrived while the one before was under way, so no submit waits for
    company.
    """

    def __init__(self, masters: Masters, loop: asyncio.AbstractEventLoop) -> None:
        self._masters, self._loop = masters, loop
        self._queue: collections.deque[_Waiting] = collections.deque()
        self._senders: set[asyncio.Task[None]] = set()
        self._began = 0.0  # the latest request

    def add(self, spec: bytes) -> _Waiting:
        waiting = _Waiting(spec, self._loop.create_future(), deadline())
        if waiting.end < math.inf:
            if (left := waiting.end - time.monotonic()) <= 0:
                waiting.expire()
            waiting.timer = self._loop.call_later(left, waiting.expire)
        self._queue.append(waiting)
        calls = len(self._senders)
        if not calls or (calls < MAX_CALLS and time.monotonic() - self._began > FAST):
            self._start()
        return waiting

    def _start(self) -> None:
        self._began = time.monotonic()
        # In a context of its own: it serves all callers, and has the timeout of none.
        sender = contextvars.Context().run(self._loop.create_task, self._run())
        self._senders.add(sender)
        sender.add_done_callback(self._stopped)

    def _stopped(self, sender: asyncio.Task[None]) -> None:
        self._senders.discard(sender)
        if any(not waiting.receipt.done() for waiting in self._queue):
            self._start()
        elif not self._senders:
            _batchers.get().pop((self._masters, self._loop), None)

    async def _run(self) -> None:
        if not self._senders:  # an eager task factory: let the other callers of this turn join
            await asyncio.sleep(0)
        while batch := self._take():
            self._began = time.monotonic()
            try:
                await self._send(batch)
            finally:
                for waiting in batch:
                    waiting.receipt.cancel()  # unless it has its verdict
            await asyncio.sleep(0)  # the callers that were just answered may submit again

    def _take(self) -> list[_Waiting]:
        batch: list[_Waiting] = []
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

    async def _send(self, batch: list[_Waiting]) -> None:
        """Gives each submit its verdict. A rejected request is halved until the cause is alone."""
        if not (batch := [waiting for waiting in batch if not waiting.receipt.done()]):
            return
        end, timeout = max(waiting.end for waiting in batch), None
        if end < math.inf:
            timeout = end - time.monotonic()
            for waiting in batch:
                if waiting.end == end:  # the request's own error names the cause
                    waiting.stop_timer()
        try:
            if len(batch) == 1:  # its errors name fields without an index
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
