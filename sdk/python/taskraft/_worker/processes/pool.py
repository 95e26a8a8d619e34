"""Implements the worker's side of the process pool."""

from __future__ import annotations

import atexit
import contextlib
import contextvars
import functools
import logging
import math
import multiprocessing
import multiprocessing.resource_tracker
import queue
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from typing import Any

from ..._client.task import Task
from ..._core.per_process import interpreter, this_process
from ..._transport.background import Threads
from ..._values.tracebacks import describe
from ...errors import ProcessDied, Stopped
from ..attempt import Attempt
from ..handler import log_failure, observe_failure
from ..lanes import Finish
from ..process_tree import Tree
from ..report import Report, failed, raised, released, step_fields
from ..sizes import parse_size
from . import child, forward, journal
from .setup import Setup

log = logging.getLogger("taskraft")

POLL_INTERVAL = 0.05  # seconds between two checks of whether a handler has to stop, or its process has died
EXIT_TIME = 5.0  # seconds for a retired process to run its exit handlers
START_TIMEOUT = 600.0  # seconds for the imports and hooks of a process, unless its task's timeout is longer
START_SHARE = 0.01  # the fraction of its timeout that an attempt may spend waiting for its process to start

# Use spawn instead of fork, because the fork of a threaded process may inherit a lock that is never released.
_spawn = multiprocessing.get_context("spawn")


@dataclass(frozen=True)
class Limits:
    """The limits after which a pool process is replaced, and the time that a stopped handler has to clean up."""

    tasks: int  # 0: no limit
    memory: int  # bytes; 0: no limit
    grace: float  # seconds

    @classmethod
    def of(cls, tasks: int, memory: int | str, grace: float) -> Limits:
        """Validates the options of a Worker, and returns them as limits."""
        if tasks < 0:
            raise ValueError(f"max_tasks_per_process: got {tasks}, want 0 (no limit) or more")
        if not 0 <= grace < threading.TIMEOUT_MAX:
            raise ValueError(f"kill_grace: got {grace}, want seconds")
        size = parse_size(memory)
        if size != 0 and size < 1_000_000:  # a bare number may be meant as kilobytes
            want = "0 (no limit) or a size of at least 1MB, such as 512MiB"
            raise ValueError(f"max_memory_per_process: got {memory!r}, want {want}")
        return cls(tasks, size, grace)


class Processes:
    """A pool of processes. Each process runs one handler at a time, and is reused for later attempts."""

    def __init__(
        self,
        tasks: Mapping[str, Task[Any, Any]],
        finish: Finish,
        modules: Sequence[str],
        limits: Limits,
    ) -> None:
        self._tasks, self._finish, self._modules, self._limits = tasks, finish, modules, limits
        self._threads = Threads("taskraft-process", sys.maxsize)  # also runs the start and retirement of processes
        self._changed = threading.Condition()
        self._idle: list[_Process] = []
        self._all: set[_Process] = set()
        self._closed = False
        self._owner = this_process()

    def close(self) -> None:
        """Stops all processes. Idle processes run their exit handlers first."""
        if self._owner != this_process():
            return
        atexit.unregister(self._kill_all)
        with self._changed:
            self._closed, idle, self._idle = True, self._idle, []
        for process in idle:
            self._threads.run(functools.partial(self._retire, process))
        with self._changed:
            self._changed.wait_for(lambda: not self._all, EXIT_TIME + 1)
        self._kill_all()
        self._threads.close()

    def pids(self) -> list[int | None]:
        """Returns the pids of the pool's processes, including the resource tracker of multiprocessing."""
        tracker = getattr(multiprocessing.resource_tracker._resource_tracker, "_pid", None)
        return [tracker, *(process.pid for process in list(self._all))]

    def _kill_all(self) -> None:
        if self._owner == this_process():
            for process in list(self._all):
                process.kill()

    def start(self, attempts: list[Attempt]) -> None:
        """Begins the handlers of attempts."""
        self._threads.run(*(functools.partial(self._run, attempt) for attempt in attempts))

    def _run(self, attempt: Attempt) -> None:
        """Runs an attempt in a pool process.

        If the process dies before the handler starts, another process is tried without failing the attempt.
        """
        task, report, fresh = self._tasks[attempt.kind], None, 0
        while report is None:
            try:
                process = self._take(task, attempt)
            except Exception as e:  # out of memory, processes or descriptors
                log.exception("cannot start a pool process")
                self._finish(attempt, released(attempt, "UNWELL", describe(e)))
                return
            fresh += not process.tasks
            if _await_start(process, attempt):
                report = process.run(task, attempt, self._limits.grace, last_try=fresh > 1)
            else:
                report = released(attempt)  # the task is requeued with its full timeout, and the process is kept for it
            if report is None:
                self._retire(process)
        kept = self._keep(process)
        self._finish(attempt, report)
        if not kept:
            self._retire(process)

    def _take(self, task: Task[Any, Any], attempt: Attempt) -> _Process:
        """Returns a process that is prepared for the task, or is being prepared."""
        process = self._take_idle(task.kind) or self._add_process()
        if task.kind not in process.kinds:
            timeout = max(START_TIMEOUT, attempt.deadline - time.monotonic())
            process.begin_preparation(task, timeout, self._threads)
        return process

    def _take_idle(self, kind: str) -> _Process | None:
        with self._changed:
            # these processes failed to start while they were idle
            for process in [one for one in self._idle if not one.usable]:
                self._idle.remove(process)
                self._threads.run(functools.partial(self._retire, process))
            # The most recently used process wins a tie.
            best = max(reversed(self._idle), key=lambda one: (kind in one.kinds, one.prepared.is_set()), default=None)
            if best is None or not (kind in best.kinds or best.prepared.is_set()):
                return None
            self._idle.remove(best)
            return best

    def _add_process(self) -> _Process:
        process = _Process(Setup(self._modules))
        with self._changed:
            # Exit handlers run in reverse order, so registering again puts _kill_all before multiprocessing's exit
            # handler. That handler would wait for the processes.
            if not self._all:
                atexit.unregister(self._kill_all)
                atexit.register(self._kill_all)
            self._all.add(process)
        return process

    def _keep(self, process: _Process) -> bool:
        """Makes a process idle for the next attempt. Returns False if the caller has to retire the process instead."""
        limits = self._limits
        if not process.usable or 0 < limits.tasks <= process.tasks:
            return False
        if 0 < limits.memory < process.memory:
            log.info("pool process %d holds %d MiB and is replaced", process.pid, process.memory >> 20)
            return False
        with self._changed:
            if not self._closed:
                self._idle.append(process)
            return not self._closed

    def _retire(self, process: _Process) -> None:
        process.abort_preparation()
        process.end(time.monotonic() + min(EXIT_TIME, max(self._limits.grace, 1.0)))
        with self._changed:
            self._all.discard(process)
            self._changed.notify_all()


def _await_start(process: _Process, attempt: Attempt) -> bool:
    """Waits until a process is prepared.

    Returns False if the task should go back to its queue instead. That happens if the attempt was stopped, or if the
    wait has used up too much of the attempt's timeout.
    """
    if process.prepared.is_set():
        return True
    began = time.monotonic()
    # If the timeout is the task's deadline, releasing the attempt would gain no time.
    timeout = math.inf if attempt.assignment.get("timeout_is_final") else attempt.deadline - began
    while not process.prepared.wait(min(POLL_INTERVAL, timeout / 4)):
        if attempt._stopping or time.monotonic() - began > timeout / 2:
            return False
    return process.start_error is not None or time.monotonic() - began <= START_SHARE * timeout


class _Process:
    """The worker's handle for one pool process.

    Only one thread uses the handle at a time. Until `prepared` is set, the handle belongs to the thread that watches
    the process import its modules.
    """

    def __init__(self, setup: Setup) -> None:
        if (python := interpreter()) and python != sys.executable:
            _spawn.set_executable(python)
        memory = journal.allocate()
        self._journal = journal.JournalReader(memory)
        self._pipe, theirs = _spawn.Pipe()
        with theirs:
            self._process = _spawn.Process(target=child.serve, args=(theirs, memory, setup), daemon=True)
            self._process.start()
        self.pid = self._process.pid or 0
        self.usable = True
        self.tasks = 0  # the number of attempts that the process has been given
        self.memory = 0  # the resident memory in bytes after the last attempt
        self.kinds: set[str] = set()  # the task kinds that the process is prepared for, or is being prepared for
        self.prepared = threading.Event()  # set while no preparation is in progress
        self.start_error: ProcessDied | None = None
        self._prepare_until = 0.0  # the preparation's deadline in monotonic time; 0 aborts the preparation
        self._tree = Tree(self.pid)
        self._ended = False
        # A separate thread writes to the pipe, because a write blocks while a handler holds the GIL and the pipe is
        # full.
        self._outbox: queue.SimpleQueue[tuple[Any, ...] | None] = queue.SimpleQueue()
        self._writer = threading.Thread(target=self._write, name="taskraft-pipe", daemon=True)
        self._writer.start()

    def _write(self) -> None:
        with contextlib.suppress(OSError):
            while (message := self._outbox.get()) is not None:
                self._pipe.send(message)

    def _receive(self, attempt: Attempt | None = None) -> tuple[Any, ...] | None:
        """Returns the next message, or None after a short wait or after delivering a log record or a batch.

        Output and progress go to `attempt`, and are dropped without one. Raises EOFError if the process has died.
        """
        if not self._pipe.poll(POLL_INTERVAL):
            if attempt is not None:
                journal.deliver(self._journal.peek(), attempt)
            # The process's own forks may keep the pipe open after the process has died.
            if not self._process.is_alive() and not self._pipe.poll():
                raise EOFError
            return None
        message: tuple[Any, ...] = self._pipe.recv()
        if message[0] == "batch":
            records = self._journal.receive(message[1])
            if attempt is not None:
                journal.deliver(records, attempt)
            return None
        if message[0] != "log":
            return message
        with contextlib.suppress(Exception):  # from the application's log filters
            forward.deliver(message[1])
        return None

    def begin_preparation(self, task: Task[Any, Any], timeout: float, threads: Threads) -> None:
        """Tells the process to import a task's module and run its hooks.

        The preparation can outlast the attempt that needs it.
        """
        self.kinds.add(task.kind)
        self.prepared.clear()
        self._prepare_until = time.monotonic() + timeout
        self._outbox.put(("prepare", task.function.__module__, task.kind))
        threads.run(functools.partial(self._watch_preparation, timeout))

    def abort_preparation(self) -> None:
        """Kills the process if it is still being prepared."""
        self._prepare_until = 0.0
        self.prepared.wait()

    def _watch_preparation(self, timeout: float) -> None:
        try:
            if problem := self._await_preparation(timeout):
                self.start_error = ProcessDied(f"the pool process cannot be set up: {problem}")
                self.end(0.0)
                if self._prepare_until:
                    log.error("cannot start a pool process: %s", problem.partition("\n")[0], exc_info=self.start_error)
        finally:
            self.prepared.set()

    def _await_preparation(self, timeout: float) -> str:
        """Waits for the process's imports and hooks. Returns the reason for their failure, or "" if they succeed."""
        try:
            while time.monotonic() < self._prepare_until:
                message = self._receive()
                if message is not None and message[0] == "prepared":
                    return str(message[1])
                if message is not None:
                    self._reject_stale(message[0], *message[2:])
        except Exception:  # the process has died, or an import has corrupted the pipe
            self._process.join(EXIT_TIME)
            return f"it ended with code {self._process.exitcode} before the handler began"
        return f"its imports and hooks have not finished in {timeout:.0f} s"

    def run(self, task: Task[Any, Any], attempt: Attempt, grace: float, last_try: bool) -> Report | None:
        """Runs a handler in the prepared process, and returns the report.

        Returns None if the process died before the handler started, so that the caller can try another process.
        """
        if self.start_error is not None:
            return None if self.tasks else self._fail_unstarted(task, attempt, self.start_error)
        self.tasks += 1
        self._outbox.put(("run", {**attempt.assignment, "cluster": attempt.cluster, "feature_level": attempt._feature_level}))
        begun, ended, self.usable, kill_at = False, False, False, math.inf
        report: Report | None = None
        with contextlib.suppress(Exception):  # the process has died, or a handler has corrupted the pipe
            while report is None and time.monotonic() < kill_at:
                if attempt._stopping and kill_at == math.inf:
                    kill_at = self._stop(attempt, grace)
                elif (message := self._receive(attempt)) is None:
                    pass
                elif message[0] == "begun":
                    begun = True
                elif message[0] == "end":
                    _, fields, self.memory, interrupted = message
                    ended = self.usable = True
                    if self._tree.terminated and not interrupted:
                        # Discard the result. A subprocess was terminated, and the handler may have taken its partial
                        # output for complete.
                        break
                    report = Report(*fields)
                else:
                    self._relay(attempt, *message)
        if not ended:
            journal.deliver(self._journal.peek(), attempt)  # the last records of a process that has died or is stuck
        attempt._stop_deferring()  # the process may have died in a saga's step
        if kill_at < math.inf:  # the slot stays occupied until the whole process tree has exited
            self.end(kill_at)
        elif report is None:
            self.end(time.monotonic() + grace)
        if report is not None or not (begun or last_try or attempt._stopping):
            return report
        error: BaseException
        if attempt._stopping:
            error = Stopped(attempt._stopping)
            report = raised(attempt, error)
        else:
            when = "" if begun else " before the handler began"
            error = ProcessDied(f"the handler's process ended with code {self._process.exitcode}{when}")
            report = failed(attempt, str(error), **step_fields(attempt._oldest_step()))
        # If the pool process has reported the handler's end, its own observer middleware has already seen the outcome.
        if not ended:
            contextvars.Context().run(observe_failure, task, attempt, error)
        if "error" in report.body:
            log_failure(attempt, report, error)
        return report

    def _fail_unstarted(self, task: Task[Any, Any], attempt: Attempt, error: ProcessDied) -> Report:
        report = failed(attempt, str(error))
        contextvars.Context().run(observe_failure, task, attempt, error)
        log_failure(attempt, report, error)
        return report

    def _stop(self, attempt: Attempt, grace: float) -> float:
        """Tells the handler and its subprocesses to stop, and returns the monotonic time at which to kill them."""
        if attempt._stopping == "lost" and attempt.assignment.get("self_fence"):
            return 0.0  # another worker may start the task any moment
        self._tree.members()  # record the descendants before the handler's exit can orphan them
        self._outbox.put(("stop", attempt._stopping))
        self._tree.terminate()
        return time.monotonic() + grace

    def _relay(self, attempt: Attempt, verb: str, fence: int, *data: Any) -> None:
        if fence != attempt.fence:
            self._reject_stale(verb, *data)
        elif verb == "record":
            advances = not {"publish", "answers"} & data[1].keys()
            attempt.record(data[1]).add_done_callback(functools.partial(self._answer, attempt, data[0], advances))
        elif verb == "admit":
            is_admitted = not attempt._stopping and attempt._admit_step(data[1])
            self._outbox.put(("answer", data[0], "yes" if is_admitted else "no"))
        elif verb == "saga_step_ended":
            attempt._end_saga_step()
        elif verb == "step":
            attempt._note_step(*data)
        elif verb == "task_waits":
            attempt._count_task_waits(*data)

    def _reject_stale(self, verb: str, *data: Any) -> None:
        """Responds to a request from a thread that has outlived an earlier handler."""
        if verb == "record":
            self._outbox.put(("answer", data[0], "STEP_VOID"))
        elif verb == "admit":
            self._outbox.put(("answer", data[0], "yes"))  # the step will be rejected when it is recorded

    def _answer(self, attempt: Attempt, number: int, advances: bool, answer: Future[str]) -> None:
        # Remember that the workflow has made progress. If the process dies, the observer middleware runs in the worker
        # and needs this fact.
        attempt._advanced |= advances and answer.result() == "STEP_RECORDED"
        self._outbox.put(("answer", number, answer.result()))

    def end(self, kill_at: float) -> None:
        """Asks the process and its descendants to exit, and kills any that remain at the monotonic time `kill_at`."""
        self.usable = False
        if self._ended:
            return
        self._outbox.put(("exit",))
        self._outbox.put(None)
        self._tree.members()
        with contextlib.suppress(Exception):
            while time.monotonic() < kill_at:
                self._receive()
        self._process.join(min(max(kill_at - time.monotonic(), 0), EXIT_TIME))
        self._tree.terminate()
        while time.monotonic() < kill_at and self._tree.members():
            time.sleep(POLL_INTERVAL)
        self.kill()
        self._process.join()
        self._ended = True
        self._writer.join(EXIT_TIME)
        self._pipe.close()

    def kill(self) -> None:
        """Kills the process and its descendants. This method is thread-safe."""
        if not self._ended:
            self._tree.kill()
            self._process.kill()  # the process may not have its own session yet
