"""Defines the class Collector, through which a handler adds an item and waits for the item's result."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import logging
import math
import threading
from collections.abc import Awaitable, Callable, Iterable, Iterator
from typing import Any, overload

from ..._core.convert import to_function, to_number
from ..._core.durations import Duration, to_seconds
from ..._core.io_waits import settle
from ..._core.per_process import this_process
from ..._transport.background import may_block
from ..attempt import Attempt, current
from ..link import Link
from .errors import own_error
from .function import Function
from .queue import Item, Limits, Queue

log = logging.getLogger("taskraft")


class Collector[T, R]:
    """Batches the items of many tasks into one call of a function, such as a bulk insert.

    An `async def` handler gets its item's result from `await collector(item)`, and a `def` handler from
    `collector.add_sync(item)`. Each waiting task occupies a slot, so the worker needs `size * (calls + 1)` slots, and
    logs a warning if it has fewer.

    The function receives a list of items. It returns a result or an exception for each item, in order. If all items
    have succeeded, it may return `None` or a row count instead. An `async def` function runs on the worker's event
    loop, and a `def` function runs on a thread. The function runs outside any attempt.

    If the function raises, every item of the call fails. If the call has several items, that failure is never
    permanent, because any one item may have caused it. A task on its last retry is protected from other tasks' bad
    items: the function's exception fails that task only if its item was alone in the call. Such a task is also snoozed
    before it would time out in a shared call.

    A task is snoozed if its item is still waiting for a call when half of the task's remaining time has passed.

    A task that is stopped during its call waits for the function to return. If the task has timed out, its retry waits
    too, for up to the queue's stop grace, or an hour if the queue sets none. An item that succeeds during that wait
    still completes its task. When all tasks of a call are stopped, an `async def` function is cancelled, and the call
    no longer counts towards `calls`.

    Args:
        function: The function that processes a list of items.
        size: The maximum number of items in one call. The default is 100.
        wait: How long the first item of a call waits for more items, in seconds or as a `timedelta`. The default is
            0.01 seconds.
        calls: The maximum number of concurrent calls. The default is 1.

    Raises:
        ValueError: If `size` or `calls` is not a positive whole number, or if `wait` is negative or infinite.
        TypeError: If `function` is not callable.

    Example:
        ```python
        import asyncio

        import taskraft
        import taskraft.testing


        async def insert_rows(rows: list[str]) -> None:
            print("inserting", rows)


        inserts = taskraft.Collector(insert_rows, size=100, wait=0.05)


        @taskraft.task
        async def record_visit(page: str) -> None:
            await inserts(page)


        async def main() -> None:
            with taskraft.testing.inline():
                task = await record_visit.submit("home")
                await task.result()


        asyncio.run(main())
        ```
    """

    @overload
    def __init__(
        self: Collector[T, None],
        function: Callable[[list[T]], Awaitable[int | None] | int | None],
        *, size: int = 100, wait: Duration = 0.01, calls: int = 1,
    ) -> None: ...

    @overload
    def __init__(
        self,
        function: Callable[[list[T]], Awaitable[Iterable[R | Exception] | None] | Iterable[R | Exception] | None],
        *, size: int = 100, wait: Duration = 0.01, calls: int = 1,
    ) -> None: ...

    def __init__(self, function: Callable[[list[T]], Any], *, size: int = 100, wait: Duration = 0.01, calls: int = 1) -> None:
        self._function = Function(to_function(function, "function"))
        seconds = to_seconds(wait, "wait")
        if not 0 <= seconds < math.inf:
            raise ValueError(f"wait: got {wait!r}, want a duration, 0 or more")
        self._limits = Limits(_to_count(size, "size"), seconds, _to_count(calls, "calls"))
        self._needed_slots = self._limits.size * (self._limits.calls + 1)
        # Each event loop has its own queue of calls, because connections belong to a loop. A forked child has new
        # loops, so it inherits no call.
        self._queues: dict[asyncio.AbstractEventLoop, Queue] = {}
        self._last_retry_size = 1  # saved here because a queue is dropped when it is idle
        self._may_warn = threading.Lock()  # the first thread to warn acquires this lock and never releases it

    def __repr__(self) -> str:
        return f"<collector {self._function.name}>"

    async def add(self, item: T) -> R:
        """Adds an item to the next call of the function, and returns the item's result.

        `await collector(item)` is equivalent. If the item fails, this method raises the item's exception.

        Args:
            item: The value to include in the list that the function receives.
        """
        attempt = current.get(None)
        link = self._admit(attempt)
        loop = asyncio.get_running_loop()
        ended: asyncio.Future[None] = loop.create_future()

        def wake() -> None:
            settle(ended, None)

        sending: contextlib.AbstractContextManager[None]
        if link is None or link.event_loop is loop:
            home = loop
            waiting = Item(item, attempt, wake)
            self._enqueue(waiting)
            sending = contextlib.nullcontext()
        else:  # a `def` handler runs a loop of its own
            home = link.event_loop
            waiting = Item(item, attempt, functools.partial(_call_on_loop, loop, wake))
            sending = self._enqueued_on(home, waiting)
        with sending:
            try:
                await ended
            except asyncio.CancelledError:
                # The task keeps its slot and its keys for as long as the function may work on its item.
                ended = loop.create_future()
                if home is loop:
                    self._withdraw(waiting)
                else:
                    _call_on_loop(home, self._withdraw, waiting)
                if not waiting.done:
                    await ended
                if not (attempt is not None and waiting.is_late_success and attempt._put_off_cancellation()):
                    raise
        result: R = _result_of(waiting)
        return result

    __call__ = add

    def add_sync(self, item: T) -> R:
        """Adds an item from a `def` handler, and returns the item's result or raises its exception.

        Outside a handler, and in a pool process, this method calls the function with only this item.

        Args:
            item: The value to include in the list that the function receives.
        """
        attempt = current.get(None)
        link = self._admit(attempt)
        ended = threading.Lock()
        ended.acquire()
        waiting = Item(item, attempt, ended.release)
        if link is None:  # call the function on this thread, which may hold a test's database transaction
            waiting.settle(self._function.call_directly(item))
        else:
            may_block("await collector(item)")
            with self._enqueued_on(link.event_loop, waiting):
                ended.acquire()
        result: R = _result_of(waiting)
        return result

    def _admit(self, attempt: Attempt | None) -> Link | None:
        """Returns the link to the worker that batches this attempt's items on its event loop.

        Returns None if no worker does so.

        Raises Stopped if the attempt has been stopped.
        """
        if attempt is None:
            return None
        attempt.check()
        link = attempt.link
        if not isinstance(link, Link):
            if not attempt.inline and self._limits.size > 1:
                self._warn_once("cannot fill its calls, because its task runs alone in a process: remove process=True")
            return None
        if link.closed or link.process != this_process():
            return None
        slots = link.table.slots
        if slots < self._needed_slots:
            self._warn_once(f"needs {self._needed_slots} slots to fill its calls, and the worker has {slots}: add slots, or lower its size")
        return link

    def _warn_once(self, problem: str) -> None:
        if self._may_warn.acquire(blocking=False):
            log.warning("collector %s %s", self._function.name, problem)

    @contextlib.contextmanager
    def _enqueued_on(self, loop: asyncio.AbstractEventLoop, item: Item) -> Iterator[None]:
        """Enqueues an item on the worker's event loop while a `def` handler waits for it in the `with` block.

        No asyncio cancellation reaches such a handler, so a stop listener withdraws the item.
        """
        attempt = item.attempt
        assert attempt is not None  # the worker's loop was found through this attempt
        withdraw = functools.partial(_call_on_loop, loop, self._withdraw, item)
        loop.call_soon_threadsafe(self._enqueue, item, context=contextvars.Context())
        attempt._stop_listeners.append(withdraw)
        try:
            if attempt._stopping:
                withdraw()
            yield
        finally:
            attempt._stop_listeners.remove(withdraw)

    def _enqueue(self, item: Item) -> None:
        loop = asyncio.get_running_loop()
        queue = self._queues.get(loop)
        if queue is None:
            queue = Queue(self._function, self._limits, self._last_retry_size, functools.partial(self._drop_queue, loop))
            self._queues[loop] = queue
        queue.add(item)

    def _drop_queue(self, loop: asyncio.AbstractEventLoop) -> None:
        self._last_retry_size = self._queues.pop(loop).last_retry_size

    def _withdraw(self, item: Item) -> None:
        if not item.done:
            self._queues[asyncio.get_running_loop()].withdraw(item)


def _to_count(value: Any, name: str) -> int:
    count = to_number(value, name)
    if not isinstance(count, int) or count < 1:
        raise ValueError(f"{name}: got {value!r}, want a whole number, 1 or more")
    return count


def _call_on_loop(loop: asyncio.AbstractEventLoop, function: Callable[..., None], *args: Any) -> None:
    with contextlib.suppress(RuntimeError):  # the loop is closed
        loop.call_soon_threadsafe(function, *args, context=contextvars.Context())


def _result_of(item: Item) -> Any:
    if item.withdrawn and item.attempt is not None and not item.is_late_success:
        item.attempt.check()
    if isinstance(item.outcome, Exception):
        # Reset the traceback, in case the exception could not be copied and is shared. The traceback would otherwise
        # include the frames of other tasks that have raised the exception.
        raise own_error(item.outcome).with_traceback(item.traceback)
    return item.outcome
