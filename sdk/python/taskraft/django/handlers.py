"""Converts a task of django.tasks to a call for producers, and to a handler for workers.

The task's kind is its module path. The payload has "args" and "kwargs", and optionally the other fields that a
TaskResult shows. A worker runs only functions that are declared as tasks, and never imports a module that a payload
names.
"""

from __future__ import annotations

import contextlib
import datetime
import functools
import inspect
import sys
import weakref
from collections.abc import AsyncGenerator, Generator, Mapping, Sequence
from typing import Any, cast

from asgiref.sync import sync_to_async
from django.apps import apps
from django.tasks import Task as DjangoTask
from django.tasks import TaskContext, TaskResult, TaskResultStatus, signals
from django.utils import timezone
from django.utils.json import normalize_json
from django.utils.module_loading import autodiscover_modules

from .. import _values as values
from .._client.client import client
from .._client.task import Task, registry
from .._core.convert import unwrap
from .._core.notices import warn_once
from .._tasks.call import Call, Options, merged
from .._tasks.submitted import Submitted
from .._values.intentions import intention_in
from .._values.plain import check_arrives_equal, loosened, received
from .._values.tracebacks import is_permanent
from .._worker import Attempt, attempt, middleware
from .._worker.handler import read_arguments
from ..errors import CannotRun, Permanent, ProcessDied, Snooze, Stopped, TaskraftError, Unwell
from . import results

# The task label that stores a TaskResult's random id. If `enqueue` returns before the task is submitted, the task has
# no id yet, so the result gets a random id instead.
ID_LABEL = "django_id"

declared: dict[str, DjangoTask] = {}  # the registered Django tasks, by kind
_started: weakref.WeakKeyDictionary[Attempt, TaskResult] = weakref.WeakKeyDictionary()


def register(task: DjangoTask) -> None:
    """Registers a task for the workers of this process. A variant that `using()` has created is ignored."""
    kind = task.module_path
    if kind in declared and declared[kind].func is task.func and kind in registry:
        return
    declared[kind] = task
    if not any(isinstance(m, Finished) for m in middleware.installed):
        middleware.add_middleware(Finished())
    run = _run_async if inspect.iscoroutinefunction(task.func) else _run
    handler: Any = functools.partial(run, task)
    # A pool process finds the handler by importing its module.
    handler.__module__, handler.__name__ = task.func.__module__, task.name
    handler.__qualname__ = task.func.__qualname__
    definition: dict[str, Any] = getattr(task.func, "taskraft_definition", {"process": False})
    registry[kind] = Task(handler, kind, options={"queue": task.queue_name}, **definition)


def discover() -> None:
    """Imports the module `tasks` of each installed application, and registers its tasks."""
    autodiscover_modules("tasks")
    for app in apps.get_app_configs():
        # Register the tasks of other backends too, because `using()` can still send them to this backend.
        for member in list(getattr(sys.modules.get(f"{app.name}.tasks"), "__dict__", {}).values()):
            if issubclass(type(member), DjangoTask):
                register(member)


def options_of(task: DjangoTask) -> dict[str, Any]:
    """Returns the Taskraft options of a task, merged from its backend, its decorator and its Django attributes."""
    backend_options = getattr(task.get_backend(), "task_options", {})
    task_options = getattr(task.func, "taskraft_options", {})
    return {
        **merged(backend_options, task_options),
        "queue": task.queue_name,
        "priority": int(task.priority) or None,  # With None, the queue's priority applies.
        "run_at": task.run_after and results.aware(task.run_after),
    }


def call_of(
    task: DjangoTask,
    args: Sequence[Any],
    kwargs: Mapping[str, Any],
    enqueued_at: datetime.datetime | None = None,
    id: str = "",
) -> Call[Any]:
    """Returns the Call that submits a task. `id` is the result's random id, or empty if the result uses the task's id."""
    options = options_of(task)
    if id:
        options["labels"] = {**options.get("labels", {}), ID_LABEL: id}
    extras = {
        "backend": task.backend,
        "priority": task.priority,
        "run_after": options["run_at"],
        "enqueued_at": enqueued_at and results.aware(enqueued_at),
        "id": id,
    }
    payload = {"args": normalize_json(args), "kwargs": normalize_json(kwargs)}
    try:
        # normalize_json keeps dictionary keys that JSON would change.
        check_arrives_equal(payload, remedy="convert it to a string")
    except ValueError as e:
        raise values.EncodeError(str(e)) from None
    payload |= {key: value for key, value in extras.items() if value}
    return Call(task.module_path, values.encode(payload), cast(Options, options))


def _run(task: DjangoTask, payload: Any, /) -> Any:
    result = _start(task, payload, attempt())
    return _to_json_result(task, task.func(*_positional_arguments(result), **result.kwargs))


async def _run_async(task: DjangoTask, payload: Any, /) -> Any:
    # Use a thread, because signal receivers may use the ORM.
    result = await sync_to_async(_start)(task, payload, attempt())
    return _to_json_result(task, await task.func(*_positional_arguments(result), **result.kwargs))


def _start(task: DjangoTask, payload: Any, running: Attempt) -> TaskResult:
    result = _started[running] = _create_running_result(task, payload, running)
    _send_signal(signals.task_started, result)
    return result


def _create_running_result(task: DjangoTask, payload: Any, running: Attempt) -> TaskResult:
    try:
        result = results.enqueued(task, str(running.task), running.queue, payload)
    except ValueError as e:
        raise Permanent(f"read the payload of a task of kind {running.kind}: {e}") from None
    now = timezone.now()
    # An assignment does not name the workers of earlier attempts.
    workers = [""] * (running.number - 1) + [running.link.me.id if running.link else ""]
    results.update(
        result,
        status=TaskResultStatus.RUNNING,
        enqueued_at=result.enqueued_at or results.time_of(running.assignment.get("submit_time")),
        started_at=now,
        last_attempted_at=now,
        worker_ids=workers,
    )
    if running.number > 1:
        _add_earlier_attempts(result, running)
    return result


def _add_earlier_attempts(result: TaskResult, running: Attempt) -> None:
    """Adds the errors, workers and start time of earlier attempts to a result, if the worker can read the task's record."""
    with contextlib.suppress(TaskraftError, ValueError):
        if running.link is not None:
            task: Submitted[Any] = Submitted(running.link.me.masters, running.task)
        else:
            task = (getattr(result.task.get_backend(), "client", None) or client()).task(running.task)
        record = task.record_sync(timeout=5)
        earlier = results.from_record(result.task, record)
        workers = earlier.worker_ids[: running.number - 1]
        result.worker_ids[: len(workers)] = workers
        results.update(result, errors=earlier.errors, started_at=earlier.started_at or result.started_at)


def _positional_arguments(result: TaskResult) -> list[Any]:
    context = [TaskContext(task_result=result)] if result.task.takes_context else []
    return [*context, *result.args]


def _to_json_result(task: DjangoTask, value: Any) -> Any:
    """Converts a task's return value to JSON values.

    Django's own backends fail a task that returns a value such as a Decimal. This function converts the value and logs
    a warning instead, because the work is done and a retry would repeat it.
    """
    try:
        value = normalize_json(value)
    except (TypeError, ValueError, RecursionError) as error:
        try:
            value = received(_convert_leniently(value))
        except (values.EncodeError, RecursionError):
            raise error from None
        warn_once(f"the result of {task.module_path} is converted to JSON, but Django's own backends would reject it: {error}")
    # Encode the value here, so that an encoding error appears in the TaskResult with its own class.
    values.encode(value)
    return value


def _convert_leniently(value: Any) -> Any:
    """Converts bytes, mappings and sequences as normalize_json does, and other values as for a `@taskraft.task` result."""
    value = unwrap(value)
    if isinstance(value, bytes):
        with contextlib.suppress(UnicodeDecodeError):
            return value.decode()
    elif isinstance(value, Mapping):
        return {_convert_leniently(key): _convert_leniently(item) for key, item in value.items()}
    elif isinstance(value, Sequence) and not isinstance(value, str):
        return [_convert_leniently(item) for item in value]
    return loosened(value)


class Finished(middleware.Middleware):
    """Middleware that sends Django's signal task_finished.

    The middleware is an observer, because a task can still fail after its function has returned.
    """

    observer = True

    def handle(self, attempt: Attempt) -> Generator[None, Any]:
        try:
            value = yield
        except BaseException as e:
            # Send the signal inside the except block, because Django's receiver logs the current exception.
            _fail(attempt, e)
            raise
        _succeed(attempt, value)

    async def handle_async(self, attempt: Attempt) -> AsyncGenerator[None, Any]:
        try:
            value = yield
        except BaseException as e:
            if attempt in _started:
                await sync_to_async(_fail)(attempt, e)  # asgiref passes the current exception on to the thread.
            raise
        if attempt in _started:
            await sync_to_async(_succeed)(attempt, value)


def _succeed(running: Attempt, value: Any) -> None:
    if (result := _started.pop(running, None)) is not None:
        status = TaskResultStatus.SUCCESSFUL
        results.update(result, status=status, finished_at=timezone.now(), _return_value=value)
        _send_signal(signals.task_finished, result)


def _fail(running: Attempt, error: BaseException) -> None:
    """Adds an exception to the attempt's result.

    If the task will not run again, marks it FAILED and sends task_finished.
    """
    result = _started.pop(running, None)
    again = (running.steps.failure and not is_permanent(error)) or running._stopping in ("draining", "lost")
    if again or isinstance(intention_in(error), (Snooze, CannotRun, Unwell)):
        return
    if result is None and running.kind in declared and isinstance(error, (ProcessDied, Stopped)):
        # The task had started in a pool process that has exited, so its result has to be rebuilt here.
        with contextlib.suppress(Permanent):
            (payload,), _ = read_arguments(running.handler, running)
            result = _create_running_result(declared[running.kind], payload, running)
    if result is None:
        return
    stopping = "cancelled" if running.steps.has_compensated else running._stopping
    result.errors.append(results.stop_error(stopping) or results.error_of(error))
    if running.is_last or is_permanent(error) or stopping == "cancelled":
        results.update(result, status=TaskResultStatus.FAILED, finished_at=timezone.now())
        _send_signal(signals.task_finished, result)


def _send_signal(signal: Any, result: TaskResult) -> None:
    """Sends a Django signal. An exception from a receiver is logged, and does not change the task's outcome."""
    signal.send_robust(type(result.task.get_backend()), task_result=result)
