"""Finds the threads that run jobs for a handler. Stopping the handler does not stop these threads.

The event loop and its executors may belong to the application, so this module does not hook into them. Instead, it
reads the stacks of all threads, and only after a handler was told to stop.
"""

from __future__ import annotations

import asyncio
import sys
import threading
from collections.abc import Callable, Iterator
from contextvars import Context
from types import FrameType
from typing import Any

from .._workflow.idle import awaited_futures

POLL_INTERVAL = 0.05  # seconds


class AwaitedThreads:
    """The threads that run jobs for one handler. Create this object before cancelling the handler's task.

    To find a job's owner, this class looks at the asyncio future that the job completes. The job belongs to the handler
    if the future's callbacks run in the handler's context. Cancelling a future removes its callbacks, so this object
    remembers the futures that it has seen.
    """

    def __init__(self, task: asyncio.Task[Any], is_own: Callable[[Context], bool]) -> None:
        self._is_own = is_own
        self._futures: set[Any] = set()
        self._add_awaited(task)  # a queued job may still start before the cancellation reaches its executor
        self.running()

    def _add_awaited(self, task: asyncio.Task[Any]) -> None:
        tasks = [task]
        while tasks:
            futures = set(awaited_futures(tasks.pop()) or ()) - self._futures
            self._futures |= futures
            tasks += [future for future in futures if isinstance(future, asyncio.Task)]

    def running(self) -> list[threading.Thread]:
        """Returns the threads that are currently running a job of the handler. This method is thread-safe."""
        found = set()
        for ident, frame in sys._current_frames().items():
            for future in _futures_of_stack(frame):
                callbacks = getattr(future, "_callbacks", None) or ()
                if future in self._futures or any(self._is_own(context) for _, context in callbacks):
                    self._futures.add(future)
                    found.add(ident)
        return [thread for thread in threading.enumerate() if thread.ident in found]

    async def join(self) -> None:
        """Waits until the jobs have returned."""
        while self.running():  # noqa: ASYNC110 - nothing signals the end of a job whose future is cancelled
            await asyncio.sleep(POLL_INTERVAL)


def with_helpers(threads: list[threading.Thread]) -> list[threading.Thread]:
    """Returns these threads, followed by the threads that they are blocked on, directly or not."""
    frames = sys._current_frames()
    found = list(threads)
    for thread in found:  # the loop appends to this list
        awaited = {id(target) for target in _blocking_objects(frames.get(thread.ident or 0)) if target is not None}
        if not awaited:
            continue
        for other in threading.enumerate():
            if other not in found and awaited & {id(other), *map(id, _served_objects(frames.get(other.ident or 0)))}:
                found.append(other)
    return found


def _blocking_objects(frame: FrameType | None) -> Iterator[object]:
    """Yields the threads, concurrent futures and event loops that a stack is waiting for.

    Only the frames inside the handler are inspected.
    """
    while frame is not None:
        match frame.f_globals.get("__name__", ""), frame.f_code.co_name:
            case "taskraft._worker.handler", _:  # the worker's event loop also serves other handlers
                return
            case ("threading", "join") | ("concurrent.futures._base", "result") | ("asyncio.base_events", "run_until_complete"):
                yield frame.f_locals.get("self")
            case "concurrent.futures._base", "wait" | "as_completed":
                futures = frame.f_locals.get("fs")
                if isinstance(futures, (set, list)):  # not the caller's iterator
                    yield from futures.copy()
            case "asgiref.current_thread_executor", "run_until_future":  # async_to_sync
                yield frame.f_locals.get("future")
        frame = frame.f_back


def _served_objects(frame: FrameType | None) -> Iterator[object]:
    """Yields the concurrent future and the event loop that await the job in a thread's stack."""
    yield from (future.get_loop() for future in _futures_of_stack(frame) if future is not None)
    while frame is not None:
        if (frame.f_globals.get("__name__"), frame.f_code.co_name) == ("concurrent.futures.thread", "run"):
            yield getattr(frame.f_locals.get("self"), "future", None)
        frame = frame.f_back


def _futures_of_stack(frame: FrameType | None) -> Iterator[Any]:
    """Yields the asyncio futures that await the job in a thread's stack."""
    callee = ""
    while frame is not None:
        module = frame.f_globals.get("__name__", "")
        match module, frame.f_code.co_name:
            case "concurrent.futures.thread", "run":  # to_thread, run_in_executor and asgiref's sync_to_async
                yield from _wrappers_of(getattr(frame.f_locals.get("self"), "future", None))
            case "taskraft._transport.background", "job":  # a `def` step
                yield from _wrappers_of(frame.f_locals.get("future"))
            case "anyio._backends._asyncio", "_run_job":
                yield frame.f_locals.get("future")
            case "anyio._backends._asyncio", "run" if callee != "queue":  # up to anyio 4.16, where an idle thread keeps its last future
                yield frame.f_locals.get("future")
        callee, frame = module, frame.f_back


def _wrappers_of(future: object) -> Iterator[Any]:
    """Yields the results of asyncio.wrap_future for a concurrent future."""
    for callback in getattr(future, "_done_callbacks", ()):
        if getattr(callback, "__module__", "") == "asyncio.futures":
            for cell in getattr(callback, "__closure__", None) or ():
                if asyncio.isfuture(cell.cell_contents):
                    yield cell.cell_contents
