"""The worker's side of the process pool."""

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
from . import child, forward
from .setup import Setup

log = logging.getLogger("taskraft")

LOOK = 0.05  # seconds between two looks at whether a handler has to stop, or its process has died
EXIT_TIME = 5.0  # seconds for a retired process to run its exit handlers
START_TIMEOUT = 600.0  # seconds for the imports and hooks of a process, unless its task's timeout is longer
START_SHARE = 0.01  # of its timeout, an attempt may lose this much to the start of its process

# Not fork: a copy of a process with threads may find a lock that nobody will open.
_spawn = multiprocessing.get_context("spawn")


@dataclass(frozen=True)
class Limits:
    """When a pool process is replaced, and how long a stopped handler may clean up."""

    tasks: int  # 0: no limit
    memory: int  # bytes; 0: no limit
    grace: float  # seconds

    @classmethod
    def of(cls, tasks: int, memory: int | str, grace: float) -> Limits:
        """Checks the options of a Worker."""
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
    """Processes that each run one handler at a time, and are kept for the next."""

    def __init__(
        self,
        tasks: Mapping[str, Task[Any, Any]],
        finish: Finish,
        modules: Sequence[str],
        limits: Limits,
    ) -> None:
        self._tasks, self._finish, self._modules, self._limits = tasks, finish, modules, limits
        self._threads = Threads("taskraft-process", sys.maxsize)  # also for those that start or retire
        self._changed = threading.Condition()
        self._idle: list[_Process] = []
        self._all: set[_Process] = set()
        self._closed = False
        self._owner = this_process()

    def close(self) -> None:
        """Ends all processes. The idle ones run their exit handlers first."""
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
        """Runs an attempt. A process that has died before the handler began costs it nothing."""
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
                report = released(attempt)  # the task comes back with its whole timeout, and the process is kept for it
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
            for process in [one for one in self._idle if not one.usable]:  # it has failed to start while it was idle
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
            if not self._all:  # this runs before multiprocessing's handler, which would wait
                atexit.unregister(self._kill_all)
                atexit.register(self._kill_all)
            self._all.add(process)
        return process

    def _keep(self, process: _Process) -> bool:
        """Keeps a process for the next attempt, unless it has reached a limit."""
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
    """Waits for the preparation of a process. False: the attempt must be handed back, because the masters' timeout runs meanwhile."""
    if process.prepared.is_set():
        return True
    began = time.monotonic()
    # A task's deadline would not move with another attempt.
    timeout = math.inf if attempt.assignment.get("timeout_is_final") else attempt.deadline - began
    while not process.prepared.wait(min(LOOK, timeout / 4)):
        if attempt._stopping or time.monotonic() - began > timeout / 2:
            return False
    return process.start_error is not None or time.monotonic() - began <= START_SHARE * timeout


class _Process:
    """One pool process. One thread at a time uses it: until prepared is set, that is the thread of its preparation."""

    def __init__(self, setup: Setup) -> None:
        if (python := interpreter()) and python != sys.executable:
            _spawn.set_executable(python)
        self._pipe, theirs = _spawn.Pipe()
        with theirs:
            self._process = _spawn.Process(target=child.serve, args=(theirs, setup), daemon=True)
            self._process.start()
        self.pid = self._process.pid or 0
        self.usable = True
        self.tasks = 0  # that it was given
        self.memory = 0  # bytes, after the last one
        self.kinds: set[str] = set()  # for which it is prepared, or is being prepared
        self.prepared = threading.Event()  # no preparation is under way
        self.start_error: ProcessDied | None = None
        self._prepare_until = 0.0  # on the monotonic clock; 0 aborts the preparation
        self._tree = Tree(self.pid)
        self._ended = False
        # A thread of its own writes, because a handler that holds the GIL keeps the pipe full.
        self._outbox: queue.SimpleQueue[tuple[Any, ...] | None] = queue.SimpleQueue()
        self._writer = threading.Thread(target=self._write, name="taskraft-pipe", daemon=True)
        self._writer.start()

    def _write(self) -> None:
        with contextlib.suppress(OSError):
            while (message := self._outbox.get()) is not None:
                self._pipe.send(message)

    def _receive(self) -> tuple[Any, ...] | None:
        """Returns the next message but a log record, or None after a moment. EOFError: it died."""
        if not self._pipe.poll(LOOK):
            # Its own forks may keep the pipe open.
            if not self._process.is_alive() and not self._pipe.poll():
                raise EOFError
            return None
        message: tuple[Any, ...] = self._pipe.recv()
        if message[0] != "log":
            return message
        with contextlib.suppress(Exception):  # of the application's filters
            forward.deliver(message[1])
        return None

    def begin_preparation(self, task: Task[Any, Any], timeout: float, threads: Threads) -> None:
        """Has the process import a task's module and run its hooks. That can outlast the attempt which needs it."""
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
        """Returns why the preparation has failed, or ""."""
        try:
            while time.monotonic() < self._prepare_until:
                message = self._receive()
                if message is not None and message[0] == "prepared":
                    return str(message[1])
                if message is not None:
                    self._reject_stale(message[0], *message[2:])
        except Exception:  # it has died, or an import has damaged the pipe
            self._process.join(EXIT_TIME)
            return f"it ended with code {self._process.exitcode} before the handler began"
        return f"its imports and hooks have not finished in {timeout:.0f} s"

    def run(self, task: Task[Any, Any], attempt: Attempt, grace: float, last_try: bool) -> Report | None:
        """Has the prepared process run a handler. None: it has died before the handler began."""
        if self.start_error is not None:
            return None if self.tasks else self._fail_unstarted(task, attempt, self.start_error)
        self.tasks += 1
        self._outbox.put(("run", {**attempt.assignment, "cluster": attempt.cluster, "feature_level": attempt._feature_level}))
        begun, ended, self.usable, kill_at = False, False, False, math.inf
        report: Report | None = None
        with contextlib.suppress(Exception):  # it has died, or a handler has damaged the pipe
            while report is None and time.monotonic() < kill_at:
                if attempt._stopping and kill_at == math.inf:
                    kill_at = self._stop(attempt, grace)
                elif (message := self._receive()) is None:
                    pass
                elif message[0] == "begun":
                    begun = True
                elif message[0] == "end":
                    _, fields, self.memory, interrupted = message
                    ended = self.usable = True
                    if self._tree.terminated and not interrupted:
                        break  # it may take the output of a terminated program for the whole
                    report = Report(*fields)
                else:
                    self._relay(attempt, *message)
        attempt._stop_deferring()  # the process may have died in a saga's step
        if kill_at < math.inf:  # the slot stays taken until all of the tree has gone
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
        if not ended:  # otherwise the observers in the process have seen the end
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
        """Tells the handler and its programs to stop, and returns when they are killed."""
        if attempt._stopping == "lost" and attempt.assignment.get("self_fence"):
            return 0.0  # another worker may start the task any moment
        self._tree.members()  # before the handler's exit orphans any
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
        elif verb == "progress":
            attempt._progress(*data)
        else:
            attempt._write(*data)

    def _reject_stale(self, verb: str, *data: Any) -> None:
        """Answers a thread that an earlier handler has left behind."""
        if verb == "record":
            self._outbox.put(("answer", data[0], "STEP_VOID"))
        elif verb == "admit":
            self._outbox.put(("answer", data[0], "yes"))  # its record is going to be rejected

    def _answer(self, attempt: Attempt, number: int, advances: bool, answer: Future[str]) -> None:
        attempt._advanced |= advances and answer.result() == "STEP_RECORDED"  # for the observers, if the process dies
        self._outbox.put(("answer", number, answer.result()))

    def end(self, kill_at: float) -> None:
        """Lets the process and its descendants exit, and kills what is left of them in time."""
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
            time.sleep(LOOK)
        self.kill()
        self._process.join()
        self._ended = True
        self._writer.join(EXIT_TIME)
        self._pipe.close()

    def kill(self) -> None:
        """Kills the process and its descendants. Any thread may call it."""
        if not self._ended:
            self._tree.kill()
            self._process.kill()  # it may not have its own session yet
