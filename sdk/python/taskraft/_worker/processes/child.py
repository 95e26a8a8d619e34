"""Implements a pool process. Its main thread runs handlers, and a second thread receives the worker's messages."""

from __future__ import annotations

import _thread
import contextlib
import contextvars
import itertools
import marshal
import multiprocessing
import os
import queue
import signal
import sys
import threading
from collections.abc import Buffer, Callable
from concurrent.futures import Future
from multiprocessing.connection import Connection
from types import FrameType
from typing import Any, NoReturn

from ..._client import frameworks
from ..._client.task import registry
from ..._values.tracebacks import describe
from ..._workflow.context import process_handlers
from ...errors import Stopped
from .. import handler, logs
from ..attempt import Attempt
from ..output_buffer import WINDOW
from ..process_tree import Tree
from ..report import Report, raised
from ..signals import install
from . import forward
from .journal import PROGRESS, STDERR, STDOUT, JournalWriter
from .setup import Setup

# A service manager signals all processes of a service at the same time. A pool process ignores these signals, and lets
# the worker decide how to react.
_SIGNALS = [getattr(signal, n) for n in ("SIGINT", "SIGTERM", "SIGHUP") if hasattr(signal, n)]


def serve(pipe: Connection, memory: Buffer, setup: Setup) -> None:
    """Runs handlers until the worker retires this process."""
    # The process was started as a daemon only so that the worker's exit does not wait for it. Clear the flag, because a
    # daemon process may not have children.
    multiprocessing.current_process().daemon = False
    if sys.platform != "win32":
        os.setsid()
        os.set_inheritable(pipe.fileno(), False)
    child = _Child(pipe, memory, setup)
    # Use a signal handler instead of SIG_IGN, which a handler's subprocesses would inherit.
    install(_SIGNALS, child.on_signal)
    child.run()


class _Child:
    def __init__(self, pipe: Connection, memory: Buffer, setup: Setup) -> None:
        self._pipe, self._setup, self._pid = pipe, setup, os.getpid()
        self._sending = threading.RLock()
        self._journal = JournalWriter(memory, lambda batch: pipe.send(("batch", batch)))
        self._main_thread = threading.get_ident()
        self._jobs: queue.SimpleQueue[tuple[str, str] | _PoolAttempt | None] = queue.SimpleQueue()
        self._answers: dict[int, Future[str]] = {}
        self._numbers = itertools.count()
        self._modules: set[str] = set()  # the modules of the tasks that this process is prepared for
        self._running: _PoolAttempt | None = None  # the current attempt, until it finishes or is interrupted
        self._interrupted = False
        self._mid_message = False  # whether the main thread is writing to the pipe or the journal

    def run(self) -> None:
        threading.Thread(target=self._listen, name="taskraft-pipe", daemon=True).start()
        logs.add_task_fields()
        while (job := self._jobs.get()) is not None:
            if isinstance(job, tuple):
                problem = contextvars.Context().run(self._try_to_prepare, *job)
                _flush_output()
                self.tell("prepared", problem)
            else:
                report = contextvars.Context().run(self._handle, job)
                _flush_output()
                self.tell("end", tuple(report), _resident_bytes(), self._interrupted)

    def _handle(self, attempt: _PoolAttempt) -> Report:
        task = registry[attempt.kind]
        self.tell("begun")
        process_handlers.get()[:] = [lambda: [attempt.steps]]
        try:
            self._running = attempt
            self._interrupt()
            report = handler.run(task, attempt)
            self._running = None
        except Stopped as e:  # the interrupt arrived just before or after the handler
            report = raised(attempt, e)
        process_handlers.get().clear()
        return report

    def _try_to_prepare(self, module: str, kind: str) -> str:
        """Returns why the process cannot run a kind of task, or "" if it can."""
        try:
            self._prepare(module, kind)
        except BaseException as e:
            return describe(e)
        return ""

    def _prepare(self, module: str, kind: str) -> None:
        if module not in self._modules:
            if not self._modules:
                self._setup.begin()
            if kind not in registry:
                frameworks.import_module(module)
            self._forward_logs()
            self._setup.complete()
            self._modules.add(module)
        if kind not in registry:
            raise LookupError(f"importing {module} defines no task {kind!r}: want a module-level function")

    def _forward_logs(self) -> None:
        forward.install(self._setup.levels, lambda fields: self.tell("log", fields))

    def on_signal(self, number: int, frame: FrameType | None) -> None:
        """Ignores a signal, unless the listening thread has sent it to stop the handler."""
        if not self._mid_message:
            self._interrupt()

    def _interrupt(self) -> None:
        """Raises Stopped, once, so that the handler's cleanup is not interrupted again."""
        if (attempt := self._running) is not None and attempt._stopping:
            self._running, self._interrupted = None, True
            raise Stopped(attempt.stopping)

    def tell(self, *message: Any) -> None:
        """Sends the worker a message, after the output and progress that precede it."""
        self._exclusively(self._send, message)

    def append(self, fence: int, kind: int, data: bytes) -> None:
        """Adds output or progress to the journal."""
        self._exclusively(self._journal.append, fence, kind, data)

    def _send(self, message: tuple[Any, ...]) -> None:
        self._journal.flush()
        self._pipe.send(message)

    def _exclusively(self, write: Callable[..., None], *arguments: Any) -> None:
        """Calls a function that writes to the worker. Neither other threads nor a stop can interrupt the function."""
        if os.getpid() != self._pid:
            return  # a handler's fork would write into the middle of this process's messages
        main = threading.get_ident() == self._main_thread
        with self._sending:
            self._mid_message = main
            try:
                write(*arguments)
            except OSError:
                self._exit_with_worker()
            finally:
                self._mid_message = False
        if main:
            self._interrupt()

    def ask(self, verb: str, fence: int, subject: Any) -> Future[str]:
        """Sends the worker a request, and returns a future for the response.

        `verb` is "admit" to admit a step, or "record" to record a step.
        """
        if os.getpid() != self._pid:
            raise RuntimeError("steps belong to the handler's own process, not to its children")
        number = next(self._numbers)
        answer = self._answers[number] = Future()
        answer.set_running_or_notify_cancel()  # a handler that stops cannot cancel the future
        self.tell(verb, fence, number, subject)
        return answer

    def _listen(self) -> None:
        attempt: _PoolAttempt | None = None
        try:
            while True:
                verb, *data = self._pipe.recv()
                if verb == "prepare":
                    self._jobs.put((data[0], data[1]))
                elif verb == "run":
                    attempt = _PoolAttempt(data[0], self)
                    self._jobs.put(attempt)
                elif verb == "answer":
                    self._answers.pop(data[0]).set_result(data[1])
                elif verb == "stop" and attempt is not None:
                    attempt.stop(data[0])
                    _wake_main_thread()
                elif verb == "exit":
                    self._jobs.put(None)
        except (EOFError, OSError):
            self._exit_with_worker()

    def _exit_with_worker(self) -> NoReturn:
        """Kills this process and its descendants, because the worker has died and the task will be reassigned."""
        Tree(self._pid).kill()
        os._exit(1)


def _flush_output() -> None:
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(Exception):  # a handler may have closed it
            stream.flush()


def _wake_main_thread() -> None:
    if sys.platform == "win32":
        _thread.interrupt_main(signal.SIGTERM)
    else:  # a real signal also ends a system call
        signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGTERM)


class _PoolAttempt(Attempt):
    """The attempt object inside a pool process. It forwards everything that the handler reports to the worker."""

    def __init__(self, assignment: dict[str, Any], child: _Child) -> None:
        super().__init__(assignment)
        self._child = child
        self._state: dict[str, Any] = {}

    def _progress(self, state: dict[str, Any], message: str) -> None:
        self._state = state or self._state  # each record is complete, because the worker reads only the latest
        self._child.append(self.fence, PROGRESS, marshal.dumps((self._state, message)))

    def _note_step(self, name: str, running: bool) -> None:
        super()._note_step(name, running)
        self._child.tell("step", self.fence, name, running)  # send it now, because the step may hold the GIL later

    def _admit_step(self, is_in_saga: bool) -> bool:
        return self._child.ask("admit", self.fence, is_in_saga).result() == "yes"

    def _end_saga_step(self) -> None:
        self._child.tell("saga_step_ended", self.fence)

    def _count_task_waits(self, change: int) -> None:
        self._child.tell("task_waits", self.fence, change)

    def _write(self, data: bytes, stderr: bool) -> None:
        for at in range(0, len(data), WINDOW):  # the pipe blocks while the worker has no room
            self._child.append(self.fence, STDERR if stderr else STDOUT, data[at : at + WINDOW])

    def record(self, step: dict[str, Any]) -> Future[str]:
        return self._child.ask("record", self.fence, step)


def _resident_bytes() -> int:
    """Returns this process's resident memory in bytes. Without /proc it returns the peak instead, and on Windows 0."""
    if sys.platform == "win32":
        return 0
    with contextlib.suppress(OSError), open("/proc/self/statm", "rb") as f:
        return int(f.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")
    import resource  # Windows has no such module

    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return peak if sys.platform == "darwin" else peak * 1024
