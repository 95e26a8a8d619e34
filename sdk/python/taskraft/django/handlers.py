"""A task of django.tasks as a call for producers, and as a handler for workers.

The kind is the task's module path. The payload has "args" and "kwargs", and optionally what else a
TaskResult shows. A worker runs only functions that are declared as tasks, and imports nothing that
a payload names.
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

ID_LABEL = "django_id"  # finds a task whose result had to have an id before the submit

declared: dict[str, DjangoTask] = {}  # by kind
_started: weakref.WeakKeyDictionary[Attempt, TaskResult] = weakref.WeakKeyDictionary()


def register(task: DjangoTask) -> None:
    """Lets the workers of this process run a task. Variants made by using() change nothing."""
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
    process = getattr(task.func, "taskraft_process", False)
    registry[kind] = Task(handler, kind, process, {"queue": task.queue_name})


def discover() -> None:
    """Imports the module `tasks` of each installed application, and registers its tasks."""
    autodiscover_modules("tasks")
    for app in apps.get_app_configs():
        # A task that is declared for another backend can still reach this one with using().
        for member in list(getattr(sys.modules.get(f"{app.name}.tasks"), "__dict__", {}).values()):
            if issubclass(type(member), DjangoTask):
                register(member)


def options_of(task: DjangoTask) -> dict[str, Any]:
    """Returns Taskraft's options for a task."""
    of_backend = getattr(task.get_backend(), "task_options", {})
    of_task = getattr(task.func, "taskraft_options", {})
    return {
        **merged(of_backend, of_task),
        "queue": task.queue_name,
        "priority": int(task.priority) or None,  # the queue's setting, unless the task has one
        "run_at": task.run_after and results.aware(task.run_after),
    }


def call_of(
    task: DjangoTask,
    args: Sequence[Any],
    kwargs: Mapping[str, Any],
    enqueued_at: datetime.datetime | None = None,
    id: str = "",
) -> Call[Any]:
    """Returns the call for a task. id is that of its result, if that is not the task's own id."""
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
        check_arrives_equal(payload, remedy="convert it to a string")  # Django keeps keys that JSON does not
    except ValueError as e:
        raise values.EncodeError(str(e)) from None
    payload |= {key: value for key, value in extras.items() if value}
    return Call(task.module_path, values.encode(payload), cast(Options, options))


def _run(task: DjangoTask, payload: Any, /) -> Any:
    result = _start(task, payload, attempt())
    return _checked(task, task.func(*_arguments(result), **result.kwargs))


async def _run_async(task: DjangoTask, payload: Any, /) -> Any:
    result = await sync_to_async(_start)(task, payload, attempt())  # receivers may use the ORM
    return _checked(task, await task.func(*_arguments(result), **result.kwargs))


def _start(task: DjangoTask, payload: Any, running: Attempt) -> TaskResult:
    result = _started[running] = _begin(task, payload, running)
    _send(signals.task_started, result)
    return result


def _begin(task: DjangoTask, payload: Any, running: Attempt) -> TaskResult:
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
        _add_history(result, running)
    return result


def _add_history(result: TaskResult, running: Attempt) -> None:
    """Adds what only the task's record tells of earlier attempts, if the worker can read it."""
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


def _arguments(result: TaskResult) -> list[Any]:
    context = [TaskContext(task_result=result)] if result.task.takes_context else []
    return [*context, *result.args]


def _checked(task: DjangoTask, value: Any) -> Any:
    """Returns a return value as plain JSON.

    Django's own backends fail a task that returns a Decimal or the like. But the work is done, and a retry would repeat it.
    """
    try:
        value = normalize_json(value)
    except (TypeError, ValueError, RecursionError) as error:
        try:
            value = received(_loosened(value))
        except (values.EncodeError, RecursionError):
            raise error from None
        warn_once(f"the result of {task.module_path} is converted to JSON, but Django's own backends would reject it: {error}")
    values.encode(value)  # here, so that the error in the result has its own class
    return value


def _loosened(value: Any) -> Any:
    """Converts the parts that normalize_json knows as it does, and the other parts as in a result of @taskraft.task."""
    value = unwrap(value)
    if isinstance(value, bytes):
        with contextlib.suppress(UnicodeDecodeError):
            return value.decode()
    elif isinstance(value, Mapping):
        return {_loosened(key): _loosened(item) for key, item in value.items()}
    elif isinstance(value, Sequence) and not isinstance(value, str):
        return [_loosened(item) for item in value]
    return loosened(value)


class Finished(middleware.Middleware):
    """Sends task_finished. It is an observer because a task can still fail after it has returned."""

    observer = True

    def handle(self, attempt: Attempt) -> Generator[None, Any]:
        try:
            value = yield
        except BaseException as e:
            _fail(attempt, e)  # here, because Django's receiver logs the current exception
            raise
        _succeed(attempt, value)

    async def handle_async(self, attempt: Attempt) -> AsyncGenerator[None, Any]:
        try:
            value = yield
        except BaseException as e:
            if attempt in _started:
                await sync_to_async(_fail)(attempt, e)  # asgiref passes the current exception on
            raise
        if attempt in _started:
            await sync_to_async(_succeed)(attempt, value)


def _succeed(running: Attempt, value: Any) -> None:
    if (result := _started.pop(running, None)) is not None:
        status = TaskResultStatus.SUCCESSFUL
        results.update(result, status=status, finished_at=timezone.now(), _return_value=value)
        _send(signals.task_finished, result)


def _fail(running: Attempt, error: BaseException) -> None:
    """Records an exception in the result, which has failed if the task will not run again."""
    result = _started.pop(running, None)
    again = (running.steps.failure and not is_permanent(error)) or running._stopping in ("draining", "lost")
    if again or isinstance(intention_in(error), (Snooze, CannotRun, Unwell)):
        return
    if result is None and running.kind in declared and isinstance(error, (ProcessDied, Stopped)):
        with contextlib.suppress(Permanent):  # it had started in a pool process, which is gone
            (payload,), _ = read_arguments(running.handler, running)
            result = _begin(declared[running.kind], payload, running)
    if result is None:
        return
    stopping = "cancelled" if running.steps.has_compensated else running._stopping
    result.errors.append(results.stop_error(stopping) or results.error_of(error))
    if running.is_last or is_permanent(error) or stopping == "cancelled":
        results.update(result, status=TaskResultStatus.FAILED, finished_at=timezone.now())
        _send(signals.task_finished, result)


def _send(signal: Any, result: TaskResult) -> None:
    """A receiver that raises is logged, and does not change the task's outcome."""
    signal.send_robust(type(result.task.get_backend()), task_result=result)
