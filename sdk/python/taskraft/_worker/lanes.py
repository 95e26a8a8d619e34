"""Where handlers run: an event loop for `async def`, threads for `def`."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import inspect
import threading
import time
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from .._client.task import Task
from .._transport.background import Threads, serve_handlers
from . import handler
from .attempt import Attempt, current
from .report import Report, released

BLOCKED = 2.0  # seconds for which an event loop may leave an attempt waiting

Finish = Callable[[Attempt, Report], None]


class Loop:
    """The application's event loop, or else one on a thread of its own."""

    def __init__(
        self,
        tasks: Mapping[str, Task[Any, Any]],
        finish: Finish,
        loop: asyncio.AbstractEventLoop | None = None,
    ) -> None:
        self._tasks, self._finish = tasks, finish
        self._running: dict[asyncio.Task[None], Attempt] = {}  # the loop holds them only weakly
        self._waiting: dict[Attempt, None] = {}  # those that have not begun. Whoever removes one has to finish it
        self._pinged: float | None = None  # when a callback was scheduled that has not run yet
        self._loop = loop or asyncio.new_event_loop()
        self._closed = False
        self._thread = None
        if loop is None:
            self._thread = threading.Thread(target=self._serve, name="taskraft-loop", daemon=True)
            self._thread.start()

    @property
    def event_loop(self) -> asyncio.AbstractEventLoop:
        """The loop on which the handlers run."""
        return self._loop

    def close(self) -> None:
        """Ends a loop of its own, and with it what handlers have left behind."""
        if self._thread is not None:
            self._loop.call_soon_threadsafe(self._stop)
            self._thread.join(5)  # a handler that blocks would hold it up

    def _stop(self) -> None:
        self._closed = True
        self._loop.stop()

    def _serve(self) -> None:
        asyncio.set_event_loop(self._loop)
        serve_handlers()
        try:
            while not self._closed:
                # asyncio lets these out of the loop when a task that a handler has created raises
                # them. That task has the exception as well.
                with contextlib.suppress(SystemExit, KeyboardInterrupt):
                    self._loop.run_forever()
            left = asyncio.all_tasks(self._loop)
            for task in left:
                task.cancel()
            self._loop.run_until_complete(asyncio.gather(*left, return_exceptions=True))
            self._loop.run_until_complete(self._loop.shutdown_asyncgens())
        finally:
            self._loop.close()

    def start(self, attempts: list[Attempt]) -> None:
        """Begins the handlers of attempts."""
        self._waiting.update(dict.fromkeys(attempts))
        self._loop.call_soon_threadsafe(self._start, attempts)

    def check_blocked(self) -> bool:
        """Reports whether the loop is blocked, and then releases the attempts that wait for it. The clock calls it."""
        pinged = self._pinged
        if pinged is None:
            if self._running or self._waiting:
                self._pinged = time.monotonic()
                with contextlib.suppress(RuntimeError):  # the loop is closed
                    self._loop.call_soon_threadsafe(setattr, self, "_pinged", None)
            return False
        if time.monotonic() - pinged < BLOCKED:
            return False
        for attempt in self._waiting.copy():
            if self._take(attempt):
                self._finish(attempt, released(attempt))
        return True

    def _take(self, attempt: Attempt) -> bool:
        return self._waiting.pop(attempt, False) is None

    def _start(self, attempts: list[Attempt]) -> None:
        for attempt in attempts:
            task = self._loop.create_task(self._run(attempt))
            self._running[task] = attempt
            task.add_done_callback(self._done)

    def _done(self, task: asyncio.Task[None]) -> None:
        """Cleans up after a task that never ran, or that an eager task factory ran at once."""
        attempt = self._running.pop(task, None)
        if attempt and task.cancelled() and self._take(attempt):  # before its first step, by code that cancels all tasks
            self._finish(attempt, released(attempt))

    def _cancel(self, task: asyncio.Task[None], attempt: Attempt) -> None:
        """Cancels a handler, from any thread."""

        def deliver() -> None:
            attempt._was_cancelled = True  # a handler that blocks the loop to its end never gets here in time
            try:
                if attempt._activity is not None:
                    attempt._activity.watch_awaited(lambda context: context.get(current) is attempt)
            finally:
                task.cancel()

        try:
            self._loop.call_soon_threadsafe(deliver)
        except RuntimeError:
            pass  # the loop is closed

    async def _run(self, attempt: Attempt) -> None:
        task = asyncio.current_task()
        assert task is not None
        if not self._take(attempt) or not _claim(attempt):
            return
        # Not earlier: a task that is cancelled before its first step would never report.
        attempt.on_stop(functools.partial(self._cancel, task, attempt))
        self._finish(attempt, await handler.run_async(self._tasks[attempt.kind], attempt))
        self._running.pop(task, None)
        attempt.on_stop(lambda: None)
        attempt.steps.forget_root()
        task.remove_done_callback(self._done)  # which would cost a turn of the loop

    def call(self, function: Callable[..., Any], *args: Any) -> None:
        """Calls a hook from another thread. What it returns to be awaited runs on the loop."""
        if inspect.isawaitable(result := function(*args)):
            asyncio.run_coroutine_threadsafe(_awaited(result), self._loop).result()


def _claim(attempt: Attempt) -> bool:
    return attempt.link is None or attempt.link.claim(attempt)


async def _awaited(result: Awaitable[Any]) -> None:
    await result


class ThreadLane:
    """Threads, as many as are needed at once."""

    def __init__(self, tasks: Mapping[str, Task[Any, Any]], finish: Finish, slots: int) -> None:
        self._tasks, self._finish = tasks, finish
        self._threads = Threads("taskraft-slot", slots + 1)  # and one for a broadcast

    def start(self, attempts: list[Attempt]) -> None:
        """Begins the handlers of attempts."""
        self._threads.run(*[functools.partial(self._run, attempt) for attempt in attempts])

    def close(self) -> None:
        """Has the threads exit."""
        self._threads.close()

    def _run(self, attempt: Attempt) -> None:
        if not _claim(attempt):
            return
        report = contextvars.Context().run(handler.run, self._tasks[attempt.kind], attempt)
        self._finish(attempt, report)
