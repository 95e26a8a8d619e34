"""Converts Taskraft's task records and errors to the TaskResult and TaskError of django.tasks."""

from __future__ import annotations

import base64
import datetime
import re
import sys
import traceback
from typing import Any

from django.conf import settings
from django.tasks import Task, TaskResult, TaskResultStatus, task_backends
from django.tasks.base import TaskError
from django.utils import timezone

from .. import _values as values
from .._values.shapes import shape_of

_STATUS_BY_STATE = {
    "SCHEDULED": TaskResultStatus.READY,
    "READY": TaskResultStatus.READY,
    "RUNNING": TaskResultStatus.RUNNING,
    "STOPPING": TaskResultStatus.RUNNING,
    "SUCCEEDED": TaskResultStatus.SUCCESSFUL,
    "DEAD": TaskResultStatus.FAILED,
    "CANCELLED": TaskResultStatus.FAILED,
}
# The prefix of an exception note with the full class paths. A task's error text has only the class name.
_CLASS_NOTE = "Exception class: "


def aware(time: datetime.datetime) -> datetime.datetime:
    """Returns an aware datetime. A naive time is interpreted in TIME_ZONE, as Django does without USE_TZ."""
    return time if time.tzinfo else time.replace(tzinfo=timezone.get_default_timezone())


def time_of(text: str | None) -> datetime.datetime | None:
    """Parses a timestamp of the API.

    Like timezone.now(), the result is aware with USE_TZ, and otherwise naive local time.
    """
    if not text:
        return None
    time: datetime.datetime = shape_of(datetime.datetime).read(text)
    if not settings.USE_TZ:
        return time.astimezone(timezone.get_default_timezone()).replace(tzinfo=None)
    return time


def update(frozen: object, **fields: Any) -> None:
    """Sets fields of a frozen dataclass, as Django's own backends do."""
    for name, value in fields.items():
        object.__setattr__(frozen, name, value)


def new(task: Task, id: str, args: Any, kwargs: Any, at: datetime.datetime | None) -> TaskResult:
    """Returns the result of a task that has not started."""
    return TaskResult(
        task=task,
        id=id,
        status=TaskResultStatus.READY,
        enqueued_at=at,
        started_at=None,
        last_attempted_at=None,
        finished_at=None,
        args=args,
        kwargs=kwargs,
        backend=task.backend,
        errors=[],
        worker_ids=[],
    )


def enqueued(declared: Task, id: str, queue: str, payload: Any) -> TaskResult:
    """Rebuilds the result that `enqueue` has returned, from the task's payload.

    Raises ValueError if the payload is invalid.
    """
    payload = {} if payload is None else payload
    if not isinstance(payload, dict) or payload and not {"args", "kwargs"} & payload.keys():
        raise ValueError('want an object with "args" and "kwargs"')
    args, kwargs = payload.get("args", []), payload.get("kwargs", {})
    if not isinstance(args, list) or not isinstance(kwargs, dict):
        raise ValueError('want a list in "args" and an object in "kwargs"')
    backend = payload.get("backend")
    # Copy the task by hand, because using() would reject a queue that the settings no longer list.
    task = object.__new__(type(declared))
    update(task, **{name: getattr(declared, name) for name in declared.__dataclass_fields__})
    update(
        task,
        queue_name=queue,
        priority=payload.get("priority", 0),
        run_after=time_of(payload.get("run_after")),
        backend=backend if backend in list(task_backends) else declared.backend,
    )
    return new(task, payload.get("id", id), args, kwargs, time_of(payload.get("enqueued_at")))


def from_record(declared: Task, record: dict[str, Any]) -> TaskResult:
    """Converts a task record in the API's JSON to a TaskResult."""
    spec = record["spec"]
    payload = values.decode(base64.b64decode(spec.get("payload", "")), spec.get("content_type", ""))
    result = enqueued(declared, str(record["id"]), spec["queue"], payload)
    enqueued_at = result.enqueued_at or time_of(record.get("submit_time"))

    def time(text: str | None) -> datetime.datetime | None:
        found = time_of(text)  # the time comes from the leader's clock, which may be behind the producer's clock
        return max(found, enqueued_at) if found and enqueued_at else found

    attempts = [*record.get("ended", ()), *filter(None, [record.get("attempt")])]
    forgotten = max(record.get("attempts", 0) - len(attempts), 0)  # a record lists only the last 16 attempts
    status = _STATUS_BY_STATE[record["state"]]
    failures = [a for a in attempts if a.get("cause") in ("failed", "timed_out")]
    errors = [_parse_error(a.get("error", ""), a["cause"]) for a in failures]
    if status == TaskResultStatus.FAILED:
        errors = _with_final_error(errors, record, bool(failures) and failures[-1] is attempts[-1])
    update(
        result,
        status=status,
        enqueued_at=enqueued_at,
        started_at=time(attempts[0].get("start_time")) if attempts else None,
        last_attempted_at=time(attempts[-1].get("start_time")) if attempts else None,
        finished_at=time(record.get("finish_time")),
        errors=errors,
        worker_ids=[""] * forgotten + [a.get("worker_id", "") for a in attempts],
    )
    if status == TaskResultStatus.SUCCESSFUL:
        data, content_type = record.get("result", ""), record.get("result_content_type", "")
        update(result, _return_value=values.read_result(data, content_type, None))
    return result


def _with_final_error(
    errors: list[TaskError], record: dict[str, Any], last_attempt_failed: bool
) -> list[TaskError]:
    """Returns the errors of a failed task, with the reason for the task's failure as the last error."""
    why = record.get("error") or record.get("reason", "")
    if record["state"] == "CANCELLED":
        return [*errors, _error("taskraft.errors.TaskCancelled", record.get("reason", ""))]
    if not last_attempt_failed:
        return [*errors, _error("taskraft.errors.TaskDead", why)]
    if errors[-1].exception_class_path == "builtins.TimeoutError":
        return errors
    return [*errors[:-1], _parse_error(why, "failed")]  # the record has the complete text of the last error


def error_of(exception: BaseException) -> TaskError:
    """Converts an exception in a worker to a TaskError.

    The function also adds a note with the class paths to the exception, from which `_parse_error` later restores the
    class.
    """
    paths = _class_paths(type(exception))
    error = TaskError(
        exception_class_path=paths[0], traceback="".join(traceback.format_exception(exception))
    )
    notes, note = getattr(exception, "__notes__", []), _CLASS_NOTE + ", ".join(paths)
    if type(exception).__module__ != "builtins" and note not in notes:
        update(exception, __notes__=[*notes, note])
    return error


def _class_paths(cls: type[BaseException]) -> list[str]:
    """Returns the import paths of an exception class and its bases, up to the first built-in class.

    Nested classes such as Order.DoesNotExist are omitted, because TaskError cannot import them.
    """
    paths = []
    for base in cls.__mro__:
        if _is_exception(path := f"{base.__module__}.{base.__qualname__}"):
            paths.append(path)
            if base.__module__ == "builtins":
                break
    return paths


def stop_error(why: str) -> TaskError | None:
    """Returns the TaskError for an attempt that was cancelled or timed out, as the task's record will show it.

    Returns None if the attempt was stopped for another reason.

    `why` is the value of `Attempt.stopping`.
    """
    if why == "cancelled":
        return _error("taskraft.errors.TaskCancelled", "")
    return _parse_error("", why) if why == "timed_out" else None


def _parse_error(text: str, cause: str) -> TaskError:
    """Converts the error text of an attempt to a TaskError. The text has the message first, and then the stack frames."""
    if cause == "timed_out":
        return _error("builtins.TimeoutError", "the attempt exceeded its timeout")
    head, has_frames, rest = text.partition('\n\n  File "')
    name = re.split("[:\n]", head)[0]
    path = f"builtins.{name}" if _is_exception(f"builtins.{name}") else "builtins.Exception"
    for noted in re.findall(f"^{_CLASS_NOTE}(.+)$", head, re.MULTILINE):
        # Accept only loaded exception classes: TaskError.exception_class imports the path, and the message may contain
        # untrusted text.
        if known := next(filter(_is_exception, noted.split(", ")), None):
            path, head = known, head.replace(f"\n{_CLASS_NOTE}{noted}", "")
    if has_frames:
        frames, _, causes = rest.partition("\n\n")
        head = f'Traceback (most recent call last):\n  File "{frames}\n{head}'
        head += f"\n\n{causes}" if causes else ""
    return TaskError(exception_class_path=path, traceback=f"{head}\n")


def _is_exception(path: str) -> bool:
    """Reports whether a path names an exception class in a module that is already imported."""
    module, _, name = path.rpartition(".")
    found = getattr(sys.modules.get(module), "__dict__", {}).get(name)
    return isinstance(found, type) and issubclass(found, BaseException)


def _error(path: str, message: str) -> TaskError:
    name = path.rpartition(".")[2]
    return TaskError(exception_class_path=path, traceback=f"{name}: {message}\n")
