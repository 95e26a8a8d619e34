"""What can go wrong, for those who submit tasks and for those who handle them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Literal

from ._core.durations import RetryDelay, retry_delay
from .records import TaskRecord

_DEFAULT_SNOOZE = 10.0  # seconds


def _reduce(self: BaseException) -> tuple[Any, ...]:
    """Pickles an exception whose constructor does not take its args.

    By default such an exception cannot be unpickled, which hangs a multiprocessing.Pool.
    """
    return _blank, (type(self),), {**vars(self), "args": self.args}


def _blank(cls: type[BaseException]) -> BaseException:
    return cls.__new__(cls)


class TaskraftError(Exception):
    """The base of all errors that calls of this package raise."""

    submitted: Sequence[Any] = ()
    """If submit_many has failed part way: the tasks of its first calls, which are stored."""


class Refused(TaskraftError):
    """The masters did not carry a call out, and would not if it came again.

    reason is one of the stable words of the API, such as "QUEUE_FULL"; fields has what is
    wrong with which field, and metadata what the reason documents. reason is empty if
    the address is wrong, or if a proxy refuses this request while it passes others.
    """

    def __init__(self, status: int, problem: dict[str, Any]) -> None:
        self.status = status
        self.reason: str = problem.get("reason", "")
        self.detail: str = problem.get("detail") or problem.get("title") or f"HTTP status {status}"
        self.fields: dict[str, str] = {
            f.get("field", ""): f.get("description", "") for f in problem.get("fields", ())
        }
        self.metadata: dict[str, str] = problem.get("metadata") or {}
        message = f"{self.detail} ({self.reason})" if self.reason else self.detail
        if self.reason == "MALFORMED_REQUEST" and "unknown key" in self.detail:
            message += "; if the masters are older than this SDK, upgrade them and run taskraft cluster finalize"
        super().__init__(message)

    __reduce__ = _reduce


class RequestRejected(Refused):
    """A task's handler has rejected a request. error is its reason, and id is the task's."""

    def __init__(self, status: int, problem: dict[str, Any]) -> None:
        super().__init__(status, problem)
        self.id, self.error = int(self.metadata.get("id", 0)), self.metadata.get("error", "")


class NoAnswer(Refused):
    """A request will get no answer, as when its task has finished. id and state are the task's."""

    def __init__(self, status: int, problem: dict[str, Any]) -> None:
        super().__init__(status, problem)
        self.id, self.state = int(self.metadata.get("id", 0)), self.metadata.get("state", "")


class NoValue(TaskraftError, LookupError):
    """A task has published no value under a name. id and state are the task's."""

    def __init__(self, id: int, name: str, state: str) -> None:
        self.id, self.name, self.state = id, name, state
        super().__init__(f"task {id} is {state}, and has published no value {name!r}")

    __reduce__ = _reduce


class NoMaster(TaskraftError):
    """No master carried the call out in time. Its text has each address with the reason.

    maybe tells whether a master may have carried it out all the same.
    """

    def __init__(self, text: str, maybe: bool = False) -> None:
        self.maybe = maybe
        super().__init__(text)


class CallTimeout(TaskraftError, TimeoutError):
    """A call has not finished within its timeout.

    maybe is true if a change, such as a submit, may have taken effect all the same.
    """

    def __init__(self, text: str, maybe: bool = False) -> None:
        self.maybe = maybe
        super().__init__(text)


class AskTimeout(CallTimeout):
    """A request has got no answer in time, and stays with its task. Repeat it with request_id to wait longer.

    id is the task's, or 0 if the request named a unique key and no master has responded.
    """

    def __init__(self, text: str, maybe: bool, id: int, request_id: str) -> None:
        self.id, self.request_id = id, request_id
        super().__init__(text, maybe)

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (str(self), self.maybe, self.id, self.request_id)


class NotTrusted(TaskraftError):
    """The server is no master of the cluster that the token or the CA is of."""


class OutputIncomplete(TaskraftError):
    """A part of an attempt's output is missing, or may be missing."""


class TaskFailed(TaskraftError):
    """A task ended without success. record is all that the masters know of it."""

    def __init__(self, record: dict[str, Any]) -> None:
        self.record = TaskRecord(record)
        self.id = int(record["id"])
        self.error: str = record.get("error", "")
        self.reason: str = record.get("reason", "")
        why = (self.reason or self.error) if record["state"] == "CANCELLED" else (self.error or self.reason)
        super().__init__(f"task {self.id} is {record['state']}" + (f": {why}" if why else ""))

    __reduce__ = _reduce


class TaskDead(TaskFailed):
    """The task failed for good."""


class TaskCancelled(TaskFailed):
    """The task was cancelled."""


class HandlerStuck(TaskraftError):
    """A worker has shut down because a handler was stuck for exit_when_stuck. id and kind are its task's."""

    def __init__(self, id: int, kind: str, seconds: float) -> None:
        self.id, self.kind = id, kind
        super().__init__(f"the handler of task {id}, kind {kind}, is stuck: it has not returned {seconds:g} s after it was told to stop")

    __reduce__ = _reduce


class Permanent(Exception):
    """Raise it in a handler, and the task is DEAD: to try again would not help."""


class StepFailed(Permanent):
    """A step has failed permanently.

    error is only the text of its last exception, so that a replay gets the same.
    """

    def __init__(self, step: str, error: str) -> None:
        self.step, self.error = step, error
        super().__init__(f"step {step!r} failed: {error}")

    __reduce__ = _reduce


class WaitTimeout(TimeoutError):
    """A durable wait has timed out. Later attempts get the same result."""


class RetryAfter(Exception):
    """Raise it in a handler, and the task has failed, and runs again after so many seconds.

    The delay may also be a timedelta, a datetime, text such as "5m", or the value of an HTTP Retry-After
    header. If the delay is missing or unreadable, seconds is None, and the task's backoff applies.
    """

    def __init__(self, seconds: RetryDelay, why: str = "") -> None:
        self.seconds = retry_delay(seconds)
        super().__init__(why or ("again after the backoff" if self.seconds is None else f"again after {self.seconds:g} s"))

    __reduce__ = _reduce


class Snooze(Exception):
    """Raise it in a handler to run the task again after so many seconds, at no attempt's cost.

    The delay is as in RetryAfter. If it is missing or unreadable, the task waits 10 s. With
    hold="queue" or hold="key", no other task of its queue or concurrency key starts meanwhile, for
    an hour at most. That is for a provider that has responded with 429.
    """

    _hold: str = ""  # private, because subclasses may have an attribute hold of their own

    def __init__(self, seconds: RetryDelay, why: str = "", *, hold: Literal["queue", "key"] | None = None) -> None:
        if hold not in (None, "queue", "key"):
            raise ValueError(f'hold: got {hold!r}, want "queue" or "key"')
        self._hold = hold or ""
        delay = retry_delay(seconds)
        self.seconds = _DEFAULT_SNOOZE if delay is None else delay
        super().__init__(why or f"not before {self.seconds:g} s have passed")

    __reduce__ = _reduce


class CannotRun(Exception):
    """Raise it in a handler when this worker lacks what others may have, such as a device.

    Another worker gets the task, at no attempt's cost, and this one no more of that kind.
    """


class Unwell(Exception):
    """Raise it in a handler when this machine is short of memory, disk or the like.

    Another worker gets the task, at no attempt's cost, and this one pauses for a while.
    """


class Parked(BaseException):
    """What ends a handler that has to wait: its task starts again later, without a failure.

    Let it pass. It is no Exception, so that `except Exception` does. park is what it waits for.
    """

    def __init__(self, park: dict[str, Any]) -> None:
        self.park = park
        super().__init__(f"waits for {park['name']!r}")

    __reduce__ = _reduce


class Stopped(BaseException):
    """What ends a handler in a thread that asks Attempt.check() after it had to stop.

    Like asyncio.CancelledError it is no Exception, so that `except Exception` lets it pass.
    """


class ProcessDied(TaskraftError):
    """The pool process of an attempt has died. Only observers and the log see this exception."""
