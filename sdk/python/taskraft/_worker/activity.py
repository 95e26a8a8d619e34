"""Detects hung handlers, and interrupts them.

A handler is hung if it has run no code for a while. The interrupt takes effect only when the handler's blocking call
returns.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
import threading
import time
from collections.abc import Callable
from contextvars import Context
from types import FrameType, TracebackType
from typing import Any

from .._transport.numbers import retire_all
from ..errors import Stopped
from .awaited_subprocesses import AwaitedSubprocesses
from .awaited_threads import AwaitedThreads, with_helpers

HUNG = 10.0  # a handler counts as hung after this many seconds without running any code

_interrupting = threading.Lock()  # keeps an interrupt from reaching a thread whose handler has ended


class Activity:
    """Monitors one call of a handler.

    Create this object on the handler's thread, and pass the handler's asyncio task if the handler is a coroutine.
    """

    __slots__ = ("_idle", "_interrupted", "_running", "_state", "_task", "_thread", "_watched", "awaited", "programs", "reports")

    def __init__(self, task: asyncio.Task[Any] | None = None) -> None:
        self._thread = threading.current_thread()
        self._task = task
        self._running = True
        self._watched = False
        self._interrupted = False
        self._idle = 0.0
        self._state: object = None
        self.awaited: AwaitedThreads | None = None  # the threads that the coroutine awaits; set when it is cancelled
        # the subprocesses that the coroutine awaits; set when it is cancelled
        self.programs: AwaitedSubprocesses | None = None
        # The number of progress and output reports. A report counts as activity, whichever thread makes it.
        self.reports = 0

    def watch_awaited(self, is_own: Callable[[Context], bool]) -> None:
        """Starts to treat the threads and subprocesses that a coroutine awaits as part of the handler.

        Call this method on the event loop, before cancelling the coroutine.
        """
        if self._task is not None:
            self.awaited = AwaitedThreads(self._task, is_own)
            self.programs = AwaitedSubprocesses(self._task)

    def end(self) -> None:
        """Notes that the handler has returned or raised. No interrupt arrives after this call."""
        self._running = False
        if self._watched:
            with _interrupting:
                self._state = None  # the saved frames would keep the handler's variables alive
                if self._interrupted:
                    _set_pending_exception(self._thread, None)
        # Break a reference cycle: the asyncio task refers to the attempt, which refers to this object.
        self._task = None

    def idle_time(self, elapsed: float) -> float:
        """Returns for how many seconds the handler has run no code. elapsed is the time since the previous call."""
        self._watched = True
        state = [self.reports, *map(_state_of, self._threads())]
        if not self._occupies_thread():
            state.append(getattr(self._task, "_fut_waiter", None))  # each await of a coroutine has a new future
        self._idle = self._idle + elapsed if state == self._state else 0.0
        self._state = state
        return self._idle

    def traceback(self) -> TracebackType | None:
        """Returns a traceback that shows where the handler's thread currently is.

        Returns None if the handler is a coroutine that awaits no thread.
        """
        threads = self._threads()
        frame = sys._current_frames().get(threads[0].ident or 0) if threads else None
        found = None
        while frame is not None:
            found = TracebackType(found, frame, frame.f_lasti, frame.f_lineno or 0)
            frame = frame.f_back
        return found

    def interrupt(self, why: str, process_exits: bool = False) -> None:
        """Makes the handler's thread raise Stopped, once, when the thread next runs Python code.

        A running thread may receive the exception between any two instructions, and leak a lock. The caller must
        therefore interrupt a handler only if the handler is hung or its worker is shutting down.

        Awaited threads are interrupted only if `process_exits` is true. The exception could arrive after the thread's
        job has finished, and kill a thread of the application's executor.
        """

        class Interrupted(Stopped):  # the interpreter takes a class, and instantiates it in the thread
            def __init__(self) -> None:
                super().__init__(why)
                retire_all()

        self._watched = True
        with _interrupting:
            if self._occupies_thread() and not self._interrupted:
                self._interrupted = True
                _set_pending_exception(self._thread, Interrupted)
        if process_exits:
            for thread in self._threads():
                if thread is not self._thread:
                    _set_pending_exception(thread, Interrupted)

    def _threads(self) -> list[threading.Thread]:
        """Returns the threads that run the handler's code, followed by the threads that they are waiting for."""
        if self._occupies_thread():
            return with_helpers([self._thread])
        return [] if self.awaited is None else with_helpers(self.awaited.running())

    def _occupies_thread(self) -> bool:
        """Reports whether the thread is currently inside the handler.

        For a coroutine, that is true only while the coroutine blocks its event loop.
        """
        task = self._task
        return self._running and (task is None or getattr(task.get_coro(), "cr_running", False))


def _state_of(thread: threading.Thread) -> object:
    """Returns a value that changes whenever a thread runs."""
    frame: FrameType | None = sys._current_frames().get(thread.ident or 0)
    if frame is None:  # a greenlet
        return None
    if sys.platform == "linux" and thread.native_id is not None:
        # Read the thread's CPU clock, which is precise enough to show even a loop of short sleeps. The clock's id is
        # computed with the kernel's formula, because pthread_getcpuclockid is unsafe for a thread that has exited.
        with contextlib.suppress(OSError):
            return time.clock_gettime_ns((~thread.native_id << 3) | 6)
    positions = []
    while frame is not None:
        positions.append((frame, frame.f_lasti, [id(value) for value in list(frame.f_locals.values())]))
        frame = frame.f_back
    return positions


def _set_pending_exception(thread: threading.Thread, error: type[BaseException] | None) -> None:
    """Sets or clears the exception that a thread raises next. It does nothing without CPython's C API."""
    with contextlib.suppress(ImportError, AttributeError):
        import ctypes  # only now, because few workers ever need it

        argument = ctypes.py_object() if error is None else ctypes.py_object(error)
        ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread.ident or 0), argument)
