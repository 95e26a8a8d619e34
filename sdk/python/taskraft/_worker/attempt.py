"""One execution of a task, as its handler sees it."""

from __future__ import annotations

import asyncio
import binascii
import contextlib
import contextvars
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any, Protocol

from .._core.durations import seconds
from .._workflow.context import of_attempt
from ..errors import Stopped
from .live import Live, count_state, fraction_state, message_text, output_bytes

lazy from .._workflow.failed_steps import Try
lazy from .._workflow.state import Steps
lazy from .activity import Activity
lazy from .output_buffer import OutputBuffer

if TYPE_CHECKING:
    from .._client.task import Task
    from ..sealed import Keys
    from .identity import Identity
    from .recorder import Recorder

OVERDUE = 10.0  # seconds
LONGEST_STOP = 3600.0  # seconds for which the masters wait for a stopped attempt, unless its queue has a stop_grace
DEFAULT_ATTEMPTS = 3
FREE_UNWELL = 5  # releases in a row that use no attempt: MaxUnwell of the masters

_opening = threading.Lock()  # several threads of a handler may write its first output

current: contextvars.ContextVar[Attempt] = contextvars.ContextVar("taskraft_attempt")


def attempt() -> Attempt:
    """Returns the attempt that the calling handler is. Outside of one it raises LookupError."""
    running = current.get(None)
    if running is None:
        raise LookupError("no handler runs here: a direct call of a task has no attempt, so submit it, in a test with the inline mode")
    return running


class Keeper(Protocol):
    """Keeps handlers alive during their waits: see Kept."""

    def has_room(self, attempt: Attempt) -> bool: ...
    def keep(self, attempt: Attempt, suspend: dict[str, Any]) -> bool: ...
    def may_hold_slot(self, attempt: Attempt) -> bool: ...
    def drop(self, task: int, fence: int, expired: bool) -> None: ...
    def discard(self, task: int, fence: int) -> None: ...


class Host(Protocol):
    """The part of its worker's Link that an attempt uses."""

    me: Identity
    recorder: Recorder
    closed: bool

    @property
    def kept(self) -> Keeper: ...
    def record(self, attempt: Attempt, step: dict[str, Any]) -> Future[str]: ...

    def open_output(self, attempt: Attempt) -> OutputBuffer: ...
    def claim(self, attempt: Attempt) -> bool: ...


class Attempt:
    """One execution of a task.

    fence is higher than that of every earlier attempt: pass it to systems that must not take the
    same step twice.

    If a handler is kept alive during a wait, its Attempt becomes the one that continues it.
    """

    handler: Task[Any, Any]  # the decorated function
    inline = False  # true in a test mode, which has no worker
    _error: BaseException | None = None  # why an inline attempt has failed
    _dry = False  # true in a replay test, which calls no step's function
    _entering = float("inf")  # since when middleware has kept the handler from starting
    _activity: Activity | None = None  # set when its handler begins in this process
    _in_pool = False  # its handler runs in a pool process, which is killed if it does not stop
    _saw_stop = False  # the handler may have cut its work short
    _was_cancelled = False  # its coroutine has got the stop as a cancellation, and may have cut its work short
    _awaited_calls = 0  # of collectors, for which the handler waits after its timeout. It does not hang meanwhile
    _abandoned = False  # its task was given back while the handler kept its slot
    _epoch: int | None = None  # of the standby when the worker asked for it; None once it has begun
    _advanced = False  # it has recorded a step or started a wait
    _pauses = 0  # while it is not 0, the clock moves the deadline along
    _pausing = threading.Lock()
    _task_waits = 0  # how many of the handler's calls of a client wait for other tasks
    _counting = threading.Lock()
    _uploading: Future[str] | None = None  # the answer to its latest step that had to wait for an upload
    _saga_steps = 0  # running steps of open sagas, which a cancellation waits for
    _deferred_until: float | None = None  # set by a cancellation: when it waits for them no longer
    _deferring = threading.Lock()

    def __init__(self, assignment: dict[str, Any]) -> None:
        self.assignment = assignment  # as the API's JSON has it
        self.task = int(assignment["task"])
        self.fence = int(assignment["fence"])
        self.kind: str = assignment.get("kind", "")
        self.queue: str = assignment.get("queue", "")
        self.number: int = assignment.get("attempt", 1)
        self._stopping = ""
        self.stopped_at = 0.0  # on the monotonic clock
        self.overdue = float("inf")  # when to log that the handler goes on all the same
        self.live: Live | None = None
        self.output: OutputBuffer | None = None
        self.steps = Steps(self)
        self.link: Host | None = None  # of the worker that runs it
        timeout = assignment.get("timeout")
        self.deadline = time.monotonic() + seconds(timeout) if timeout else float("inf")
        self._end: Callable[[], None] | None = None
        self._stop_listeners: list[Callable[[], None]] = []  # they end the waits of the handler's threads
        self._running_steps: dict[str, float] = {}  # since when, the oldest first
        self._timed_out_in: Try | None = None

    @contextlib.contextmanager
    def _timer_paused(self) -> Iterator[None]:
        """Surrounds an upload. The masters extend an attempt that waits for room, and stop one that they have not extended."""
        with self._pausing:
            self._pauses += 1
        try:
            yield
        finally:
            with self._pausing:
                self._pauses -= 1

    def _note_step(self, name: str, running: bool) -> None:
        """Notes that the function of a step is called, or has ended."""
        if running:
            self._running_steps[name] = time.monotonic()
        else:
            self._running_steps.pop(name, None)

    def _admit_step(self, is_in_saga: bool) -> bool:
        """Is called before a step starts while a saga is open. False: it must not, because a cancellation is waiting."""
        with self._deferring:
            if self._deferred_until is not None and not self._stopping:
                return False
            self._saga_steps += is_in_saga
            return True

    def _end_saga_step(self) -> None:
        """Notes that an admitted step of a saga is recorded, or has failed."""
        with self._deferring:
            self._saga_steps -= 1
            was_last = not self._saga_steps
        if was_last:
            self._stop_deferring()

    def _stop_deferring(self) -> None:
        """Delivers a cancellation that is waiting."""
        if self._deferred_until is not None:
            self._stop_now("cancelled")

    def _count_task_waits(self, change: int) -> None:
        """Notes that the handler begins to wait for another task (1), or has stopped (-1)."""
        with self._counting:
            self._task_waits += change

    def _is_ruled_permanent(self, error: BaseException) -> bool:
        """Reports whether the task's retry_on or no_retry_on makes an error permanent.

        A stop or a suspension takes precedence, because it may have caused the error.
        """
        is_suspending = self.steps.park and self.steps.error is None
        return not (self._stopping or is_suspending) and self.handler.retry_rule.is_permanent(error)

    def _oldest_step(self) -> Try | None:
        """Returns the step whose function has been running for longest."""
        return next((Try(*one) for one in self._running_steps.copy().items()), None)

    def _note_skipped(self, name: str) -> None:
        """Notes a step that a dry attempt does not run."""

    def _has_level(self, level: int) -> bool | None:
        """Reports whether the cluster has a feature level. None: it has to be asked."""
        return None if self.link is None else self.link.recorder.requests.has_level(level)

    def _restart_spec(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        """Returns this task with other arguments, as the API's JSON has it."""
        handler = self.handler.using(queue=self.queue)  # a sealed payload is bound to its queue
        if handler.keys is not None and not handler.keys.seals_results_of(self):
            handler.keys = None
        return handler.call(*args, **kwargs).spec()

    def _can_keep(self) -> bool:
        return self.link is not None and self.link.kept.has_room(self)

    def _keep(self, suspend: dict[str, Any]) -> bool:
        return self.link is not None and self.link.kept.keep(self, suspend)

    def _may_hold_slot(self) -> bool:
        return self.link is None or self.link.kept.may_hold_slot(self)

    def _drop(self, fence: int) -> None:
        if self.link is not None:
            self.link.kept.drop(self.task, fence, expired=True)

    def _detach(self) -> None:
        """Ends the attempt of a kept handler. Its further output waits for the next one."""
        self.live, self.output, self.deadline = None, None, float("inf")

    def _follow(self, assignment: dict[str, Any]) -> None:
        """Becomes the attempt that continues a kept handler."""
        new = Attempt(assignment)
        if "payload_blob" in assignment:
            assignment["payload"] = self.assignment["payload"]
        self.assignment, self.fence, self.number = assignment, new.fence, new.number
        self.queue, self.deadline, self._advanced = new.queue, new.deadline, False
        if self.live is not None:
            self.live.follow(assignment["fence"])

    def __repr__(self) -> str:
        return f"<attempt {self.number} of task {self.task}, kind {self.kind}>"

    @property
    def cluster(self) -> str:
        """The cluster of the task, within which its id and fence are unique; "": there is one."""
        return self.link.me.cluster if self.link else str(self.assignment.get("cluster", ""))

    @property
    def payload(self) -> bytes:
        """The payload as it was submitted."""
        return binascii.a2b_base64(self.assignment.get("payload", ""))

    @property
    def labels(self) -> dict[str, str]:
        """The task's labels."""
        return dict(self.assignment.get("labels", ()))

    @property
    def request_id(self) -> str:
        """The request_id with which the task was submitted, or "". Client.by_request_id finds the task by this name."""
        return str(self.assignment.get("request_id") or "")

    @property
    def failures(self) -> int:
        """How many attempts have failed since the task's last recorded step or new wait.

        Unlike number, it does not count suspensions, snoozes and shutdowns.
        """
        return 0 if self._advanced else int(self.assignment.get("failures", 0))

    @property
    def max_attempts(self) -> int:
        """How many failed attempts make the task DEAD."""
        return int(self.assignment.get("max_attempts") or DEFAULT_ATTEMPTS)

    @property
    def is_last(self) -> bool:
        """Whether a failure now would use up the task's attempts."""
        return self.failures + 1 >= self.max_attempts

    @property
    def _unwell_may_be_fatal(self) -> bool:
        """Whether an Unwell now may make the task DEAD.

        The masters count it as a failure if FREE_UNWELL such releases have just preceded it. They tell a worker
        neither why earlier attempts ended nor the state after a report, so snoozes and other releases count here too.
        """
        return self.is_last and self.number - 1 - self.failures >= FREE_UNWELL and not self.inline

    @property
    def gpus(self) -> list[int]:
        """The worker's GPUs that the handler may use, numbered from 0, if the task needs "gpu"."""
        return list(self.assignment.get("gpus", ()))

    @property
    def traceparent(self) -> str:
        """The W3C Trace Context of the attempt, or "" if the task is not traced."""
        return str(self.assignment.get("traceparent", ""))

    @property
    def tracestate(self) -> str:
        """The W3C `tracestate` that goes with traceparent."""
        return str(self.assignment.get("tracestate", ""))

    @property
    def stopping(self) -> str:
        """Why the handler has to stop, or "": "timed_out", "cancelled", "lost" (the task may run elsewhere) or "draining".

        A handler that has read a reason may return early, so its result no longer completes the task.
        """
        why = self._stopping
        if why:
            self._saw_stop = True
        return why

    @property
    def _feature_level(self) -> int:
        """The cluster's feature level, as far as the worker has made use of it."""
        return self.link.me.level if self.link else int(self.assignment.get("feature_level", 0))

    def check(self) -> None:
        """Raises Stopped if the handler has to end. For long loops on threads."""
        if self.stopping:
            raise Stopped(self.stopping)

    def progress(self, fraction: float, message: str = "") -> None:
        """Reports how far the handler is, from 0 to 1, and in words. It corrects or ignores invalid values, and never raises."""
        self._note_report()
        self._progress(fraction_state(fraction), message_text(message))

    def progress_of(self, done: float, total: float, message: str = "") -> None:
        """Reports how far the handler is: done of total. Like progress, it never raises."""
        self._note_report()
        self._progress(count_state(done, total), message_text(message))

    def write(self, text: str | bytes, *, stderr: bool = False) -> None:
        """Adds to the attempt's standard output or standard error, which `taskraft task logs` shows.

        It blocks only in a task with complete_output, while the masters are too far behind.
        """
        if data := output_bytes(text):
            self._note_report()
            self._write(data, bool(stderr))

    def _note_report(self) -> None:
        if self._activity is not None:
            self._activity.reports += 1

    def flush(self) -> None:
        """Does nothing, because output is sent by itself. print, logging and redirect_stdout call it on a file."""

    async def drain_output(self) -> None:
        """Waits until there is room for more output, so that write does not block the event loop."""
        while self.output is not None and self.output.full:
            await asyncio.sleep(0.005)

    def _write(self, data: bytes, stderr: bool) -> None:
        if self.output is None and self.link is not None:
            with _opening:
                self.output = self.output or self.link.open_output(self)
        if self.output is not None:
            self.output.write(data, stderr)

    def _progress(self, state: dict[str, Any], message: str) -> None:
        if self.live is None:
            self.live = Live(self.assignment["task"], self.assignment["fence"])
        self.live.progress(state, message)

    def has_news(self) -> bool:
        """Reports whether there is progress that no master has."""
        return self.live is not None and self.live.news() is not None

    def record(self, step: dict[str, Any]) -> Future[str]:
        """Has the masters record a step. Their answer is a StepOutcome, or why they refuse it."""
        assert self.link is not None  # the worker sets it before the handler begins
        a = self.assignment
        return self.link.record(self, {"task": a["task"], "fence": a["fence"], **step})

    def log_fields(self) -> dict[str, Any]:
        """Returns the attributes that log records get while the handler runs."""
        return {
            "taskraft_task_id": self.task,
            "taskraft_kind": self.kind,
            "taskraft_queue": self.queue,
            "taskraft_attempt": self.number,
        }

    def enter(self, keys: Keys | None) -> None:
        """Makes this the attempt of the present context. keys are those of its task."""
        current.set(self)
        self.steps.keys = keys
        of_attempt.set(self.steps)

    def stop(self, why: str) -> None:
        """Tells the handler to end. The first reason stays.

        A cancellation waits for the running steps of sagas, because only a recorded step can be compensated.
        """
        if why == "cancelled":
            grace = seconds(self.assignment.get("stop_grace", "")) or LONGEST_STOP
            with self._deferring:
                self._deferred_until = self._deferred_until or time.monotonic() + grace
                if self._saga_steps:
                    return
        self._stop_now(why if self._deferred_until is None or why == "lost" else "cancelled")

    def _stop_now(self, why: str) -> None:
        if not self._stopping:
            if why == "timed_out":
                self._timed_out_in = self._oldest_step()
            self.stopped_at, self._stopping = time.monotonic(), why
            self.overdue = self.stopped_at + OVERDUE
            if self._end is not None:
                self._end()
            for listener in self._stop_listeners.copy():
                listener()

    def _put_off_cancellation(self) -> bool:
        """Is called when the SDK has caught the cancellation. True: the handler gets it at its next await, and succeeds if it has none."""
        task = asyncio.current_task()
        if task is None or task is not self.steps._root or task.cancelling() != 1 or not self._was_cancelled:
            return False
        task.uncancel()
        self._was_cancelled = False
        task.get_loop().call_soon(lambda: self._end and self._end())  # the end of the handler replaces _end
        return True

    def on_stop(self, end: Callable[[], None]) -> None:
        """Sets how the handler learns that it has to end."""
        self._end = end
        if self._stopping:
            end()
