"""Threads for the application's blocking functions: handlers and steps."""

from __future__ import annotations

import asyncio
import collections
import concurrent.futures
import contextlib
import threading
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, TypeVar

from .._core.per_process import PerProcess
from .._core.sync_bridge import is_blocking
from .wire import Interrupt

R = TypeVar("R")
OnCancel = Callable[[asyncio.Future[Any]], Awaitable[None]]  # gets the future of the work that goes on


class Threads:
    """Daemon threads that run what is queued: the end of a program does not wait for them."""

    def __init__(self, name: str, most: int) -> None:
        self._pool = PerProcess(lambda: _Pool(name, most))  # a fork has none of the threads

    def run(self, *jobs: Callable[[], None]) -> None:
        """Has threads run the jobs, which must not raise."""
        self._pool.get().run(jobs)

    def close(self) -> None:
        """Has each thread exit once it has no job."""
        self._pool.get().close()


class _Pool:
    """The threads of one process.

    While jobs are queued, one more thread is on its way, and it wakes the next. So no job waits for
    another that blocks, and short jobs do not make a crowd of threads fight for the GIL.
    """

    def __init__(self, name: str, most: int) -> None:
        self._name, self._most = name, most
        self._lock = threading.Lock()
        self._jobs: collections.deque[Callable[[], None]] = collections.deque()
        self._idle: list[threading.Lock] = []  # the gate that each idle thread waits at
        self._waking = False
        self._size = 0
        self._closed = False

    def run(self, jobs: Iterable[Callable[[], None]]) -> None:
        with self._lock:
            self._jobs.extend(jobs)
            self._wake_one()

    def close(self) -> None:
        with self._lock:
            self._closed = True
            while self._idle:
                self._idle.pop().release()

    def vacate(self) -> None:
        with self._lock:
            self._size -= 1
            with contextlib.suppress(RuntimeError):  # the machine has no more threads
                self._wake_one()

    def _wake_one(self) -> None:
        if self._waking or not self._jobs:
            return
        if self._idle:
            self._idle.pop().release()
        elif self._size < self._most:
            name = f"{self._name}-{self._size + 1}"
            try:
                threading.Thread(target=self._work, name=name, daemon=True).start()
            except RuntimeError:  # the machine has no more, so the jobs wait for those that exist
                if not self._size:
                    raise
                return
            self._size += 1
        else:
            return
        self._waking = True

    def _work(self) -> None:
        gate, woken = threading.Lock(), True
        gate.acquire()
        _of_thread.pool = self
        while _of_thread.pool is self:
            with self._lock:
                if woken:
                    self._waking = False
                job = self._jobs.popleft() if self._jobs else None
                if job is not None:
                    self._wake_one()
                elif self._closed:
                    self._size -= 1
                    return
                else:
                    self._idle.append(gate)
            if woken := job is None:
                gate.acquire()
            else:
                job()


_of_thread = threading.local()


def leave_pool() -> None:
    """Has the calling thread exit after its job, and lets its pool start another in its place."""
    pool, _of_thread.pool = getattr(_of_thread, "pool", None), None
    if pool is not None:
        pool.vacate()


def has_left_pool() -> bool:
    """Reports whether the calling thread has called leave_pool."""
    return getattr(_of_thread, "pool", True) is None


def serve_handlers(workers: int = 1) -> None:
    """Notes that this thread's event loop runs the handlers of so many more workers."""
    _of_thread.handlers = getattr(_of_thread, "handlers", 0) + workers


def may_block(instead: str, if_blocking: bool = False) -> None:
    """Raises RuntimeError where waiting for a task could keep that very task from running.

    if_blocking is for a coroutine, which blocks only as its blocking twin.
    """
    if getattr(_of_thread, "handlers", False) and (is_blocking() or not if_blocking):
        raise RuntimeError(f"this would block all async handlers of the worker: use {instead}")


def current_interrupt() -> Interrupt | None:
    """Returns what ends the calls of this thread when the coroutine behind it is cancelled."""
    return getattr(_of_thread, "interrupt", None)


async def in_background(
    threads: Threads, blocking: Callable[[], R], to_its_end: bool = False, on_cancel: OnCancel | None = None
) -> R:
    """Runs a function on a thread. If the caller is cancelled, its call to a master ends.

    to_its_end has a cancelled caller wait for a function that has begun, after it has awaited on_cancel.
    """
    interrupt = Interrupt()
    future: concurrent.futures.Future[R] = concurrent.futures.Future()

    def job() -> None:
        if not future.set_running_or_notify_cancel():
            return
        _of_thread.interrupt = interrupt
        try:
            future.set_result(blocking())
        except StopIteration as e:  # no coroutine may raise it
            future.set_exception(RuntimeError(f"the function has raised {e!r}"))
        except BaseException as e:
            future.set_exception(e)
        finally:
            _of_thread.interrupt = None

    threads.run(job)
    ended = asyncio.wrap_future(future)
    try:
        return await (asyncio.shield(ended) if to_its_end else ended)
    except asyncio.CancelledError:
        interrupt.set()
        if to_its_end and not future.cancel():
            if on_cancel is not None:
                await on_cancel(ended)
            await asyncio.wait([ended])
            ended.exception()  # asyncio would log that nobody has asked for it
        raise
