"""Implements the Taskraft backend for `django.tasks`."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Mapping, Sequence
from typing import Any

from asgiref.sync import sync_to_async
from django.apps import apps
from django.core import checks
from django.tasks import Task, TaskResult
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.exceptions import InvalidTask, InvalidTaskBackend, TaskResultDoesNotExist
from django.tasks.signals import task_enqueued
from django.utils import timezone

from .._client.client import Client, client, in_test_mode
from .._tasks.call import Call
from .._tasks.submitted import Submitted
from .._transport.blobs import missing_reference
from .._transport.numbers import unique_hex
from ..errors import Refused, TaskraftError
from . import commit, handlers, outbox, results
from .options import check_options
from .submit import after_commit, submit_to_outbox

_OPTION_KEYS = ("SUBMIT", "DATABASE", "CLUSTER", "TASK_OPTIONS")
_SUBMIT_MODES = ("immediately", "on_commit", "outbox")
_QUEUE_PATTERN = re.compile(r"[a-z0-9_.-]{1,64}")
_QUEUE_RULE = "a queue name has 1 to 64 of the characters a-z 0-9 _ . -"
_MAX_KIND_BYTES = 128  # the limit for a task's module path, which becomes its kind


class TaskraftBackend(BaseTaskBackend):
    """A backend for `django.tasks` that enqueues tasks in a Taskraft cluster.

    `manage.py taskraft_worker` runs the tasks. Django creates the backend from the setting `TASKS`, where `OPTIONS` can
    have these keys:

    - `SUBMIT`: When a task is submitted. `"on_commit"` waits for the open transactions, `"immediately"` does not wait,
      and `"outbox"` inserts the task into the outbox table. The default is `SUBMIT` of the setting `TASKRAFT`, or else
      `"on_commit"`.
    - `DATABASE`: The alias of the only database whose transaction counts. By default, `"on_commit"` waits for all
      databases, and the outbox uses `"default"`.
    - `CLUSTER`: The name of the cluster to use, if the client has several clusters.
    - `TASK_OPTIONS`: Default options for all tasks, such as `timeout`.

    Raises:
        InvalidTaskBackend: If `OPTIONS` has an unknown key, an unknown `SUBMIT` mode or an unsupported task option.

    Example:
        ```python
        import django
        from django.conf import settings
        from django.tasks import task

        settings.configure(
            INSTALLED_APPS=["taskraft.django"],
            TASKS={"default": {"BACKEND": "taskraft.django.backend.TaskraftBackend"}},
        )
        django.setup()

        @task
        def welcome(to):
            print(f"Welcome, {to}")

        result = welcome.enqueue("ada@example.org")
        print(result.id, result.status)
        ```
    """

    supports_async_task = True
    supports_defer = True
    supports_get_result = True
    supports_priority = True

    def __init__(self, alias: str, params: Mapping[str, Any]) -> None:
        super().__init__(alias, params)
        self.mode = self.options.get("SUBMIT", commit.default_mode())
        self.database = self.options.get("DATABASE")
        self.task_options = self.options.get("TASK_OPTIONS", {})
        try:
            for key in self.options:
                if key not in _OPTION_KEYS:
                    raise TypeError(f"there is no key {key!r}: want {', '.join(_OPTION_KEYS)}")
            if self.mode not in _SUBMIT_MODES:
                raise TypeError(f"SUBMIT is {self.mode!r}: want {', '.join(_SUBMIT_MODES)}")
            check_options(self.task_options)
        except TypeError as e:
            raise InvalidTaskBackend(f"TASKS[{alias!r}]['OPTIONS']: {e}") from None

    @property
    def client(self) -> Client:
        """The client for the backend's cluster."""
        name = self.options.get("CLUSTER")
        return client().cluster(name) if name else client()

    @property
    def _local(self) -> bool:
        return in_test_mode()

    def validate_task(self, task: Task) -> None:
        """Validates a task, and registers it for the workers of this process. Django calls this for each declared task.

        Raises:
            InvalidTask: If Django rejects the task, its queue name is invalid, or its module path exceeds 128 bytes.
        """
        super().validate_task(task)
        if not _QUEUE_PATTERN.fullmatch(task.queue_name):
            raise InvalidTask(f"Queue '{task.queue_name}' is not valid: {_QUEUE_RULE}.")
        if len(task.module_path.encode()) > _MAX_KIND_BYTES:
            raise InvalidTask(f"The path {task.module_path} is longer than {_MAX_KIND_BYTES} bytes.")
        handlers.register(task)

    def enqueue(self, task: Task, args: Sequence[Any], kwargs: Mapping[str, Any]) -> TaskResult:
        """Submits a task, either now or with the current transaction, as the option `SUBMIT` specifies.

        Args:
            task: The Django task to run.
            args: The task's positional arguments, which must be JSON values.
            kwargs: The task's keyword arguments, which must be JSON values.

        Returns:
            The task's result, with the status `READY`.

        Raises:
            InvalidTask: If `validate_task` rejects the task.
            TransactionManagementError: If the mode is `"on_commit"` and autocommit is off.
            TaskraftError: If the masters reject the task or cannot be reached. If the submit waits for a commit, the
                error may be raised only after that commit.
        """
        transactions = self._awaited_transactions()
        call, result = self._prepare(task, args, kwargs, submits_later=bool(transactions) or self.mode == "outbox")
        if transactions:
            commit.after_commits(transactions, commit.postponed(self.client, call, lambda: self._submit(call, result)))
        elif self.mode == "outbox" and self._local:
            after_commit(self.client, call, lambda: self._submit(call, result), self.database)
        else:
            self._submit(call, result)
        return result

    async def aenqueue(
        self, task: Task, args: Sequence[Any], kwargs: Mapping[str, Any]
    ) -> TaskResult:
        """Submits a task from async code. The arguments and the result are the same as for `enqueue`.

        Async code has no transaction of its own, so by default the task is submitted immediately. If the backend's
        `OPTIONS` set `SUBMIT` to `"on_commit"` or `"outbox"`, this method runs `enqueue` on the thread that owns the
        database connection.
        """
        if self.options.get("SUBMIT") in ("on_commit", "outbox"):
            return await super().aenqueue(task, args, kwargs)
        call, result = self._prepare(task, args, kwargs, submits_later=False)
        results.update(result, id=str((await self.client.submit(call)).id))
        await task_enqueued.asend(type(self), task_result=result)
        return result

    def _prepare(
        self, task: Task, args: Sequence[Any], kwargs: Mapping[str, Any], submits_later: bool
    ) -> tuple[Call[Any], TaskResult]:
        """Returns the call and the initial result of a task. With `submits_later`, the result gets a random id."""
        self.validate_task(task)
        if task.backend != self.alias:
            task = task.using(backend=self.alias)
        id = unique_hex(16) if submits_later else ""
        result = results.new(task, id, args, kwargs, timezone.now())
        if self.mode == "on_commit" and handlers.options_of(task).get("on_existing") == "replace":
            # Use the task's real id instead of a random id. A random id is stored in a label, which would be lost when
            # a later submit replaces the task.
            id = ""
        return handlers.call_of(task, result.args, result.kwargs, result.enqueued_at, id), result

    def _awaited_transactions(self) -> list[commit.Transaction]:
        """Returns the open transactions whose commits an enqueue waits for."""
        if self.mode != "on_commit":
            return []
        return commit.open_transactions(self.database)

    def _submit(self, call: Call[Any], result: TaskResult) -> None:
        if self.mode == "outbox" and not self._local:
            submit_to_outbox(call, self.database)
        else:
            submitted = self.client.submit_sync(call)
            if submitted.existing or handlers.ID_LABEL not in call.options.get("labels", {}):
                results.update(result, id=str(submitted.id))
            if submitted.existing and self.mode == "on_commit":
                with contextlib.suppress(TaskraftError, TaskResultDoesNotExist):
                    # The task already existed, so return the id that its first enqueue has returned.
                    results.update(result, id=self.get_result(result.id).id)
        task_enqueued.send(type(self), task_result=result)

    def get_result(self, result_id: str) -> TaskResult:
        """Returns the current state of a task.

        Args:
            result_id: The `id` of the task's `TaskResult`.

        Raises:
            TaskResultDoesNotExist: If there is no such Django task, or if the cluster no longer retains its record, its
                arguments or its return value.
        """
        record = self._get_django_record(result_id)
        if record.get("payload_removed"):
            raise TaskResultDoesNotExist(
                f"task {result_id} is {record['state']}, but its queue archives "
                "neither arguments nor return values"
            )
        if missing_reference(record["spec"], "payload") or missing_reference(record, "result"):
            raise TaskResultDoesNotExist(f"task {result_id} is {record['state']}, but retention has removed its large values")
        return results.from_record(handlers.declared[record["spec"]["kind"]], record)

    def get_task(self, result_id: str) -> Submitted[Any]:
        """Returns Taskraft's handle for a Django task, with which you can cancel the task, retry it or wait for it.

        Args:
            result_id: The `id` of the task's `TaskResult`.

        Raises:
            TaskResultDoesNotExist: If there is no such Django task, if the cluster no longer retains its record, or if
                the task is still in the outbox.
        """
        record = self._get_django_record(result_id)
        if record.get("in_outbox"):
            raise TaskResultDoesNotExist(f"task {result_id} is still in the outbox")
        return self.client.task(record["id"])

    def _get_django_record(self, result_id: str) -> dict[str, Any]:
        record = self._find(str(result_id))
        kind = record["spec"].get("kind") if record else None
        if record and kind not in handlers.declared:
            handlers.discover()
        if not record or kind not in handlers.declared:
            raise TaskResultDoesNotExist(result_id)
        return record

    async def aget_result(self, result_id: str) -> TaskResult:
        """Returns the current state of a task, as `get_result` does, from async code.

        Only the mode `"outbox"` runs the lookup on the thread that owns the request's database connection.
        """
        return await sync_to_async(self.get_result, thread_sensitive=self.mode == "outbox")(result_id)

    def _find(self, id: str) -> dict[str, Any] | None:
        """Returns the record for a result id, which is either a random id of 32 hex digits or a task id."""
        if re.fullmatch("[0-9a-f]{32}", id):
            if self._local:
                return self._find_in_test_mode(id)
            # Search the outbox first. A row is deleted only after its task has been submitted, so this order misses no
            # task.
            return self._find_in_outbox(id) or self._find_by_label(id)
        return self._find_by_task_id(int(id)) if re.fullmatch("[1-9][0-9]{0,18}", id) else None

    def _find_by_task_id(self, id: int) -> dict[str, Any] | None:
        try:
            return self.client.task(id).record_sync()
        except Refused as e:
            if e.reason not in ("TASK_NOT_FOUND", "FORGOTTEN"):
                raise
            return None

    def _find_in_outbox(self, id: str) -> dict[str, Any] | None:
        row = outbox.find(handlers.ID_LABEL, id, self.database) if self.mode == "outbox" else None
        if row is None:
            return None
        spec, refused = row
        state = "DEAD" if refused else "READY"
        return {"id": id, "spec": spec, "state": state, "error": refused, "in_outbox": True}

    def _find_by_label(self, id: str) -> dict[str, Any] | None:
        token = ""
        while True:  # a page can be empty, because the master examines only a limited number of tasks for each page
            found, token = self.client.tasks_page_sync(f"label.{handlers.ID_LABEL}={id}", token=token)
            if found or not token:
                return self._find_by_task_id(found[0].id) if found else None

    def _find_in_test_mode(self, id: str) -> dict[str, Any] | None:
        """Returns the record of the in-memory task whose id label is `id`, or None."""
        for task in getattr(self.client, "submitted", ()):
            if task.options.get("labels", {}).get(handlers.ID_LABEL) == id:
                return self._find_by_task_id(task.id)
        return None

    def check(self, **kwargs: Any) -> list[checks.CheckMessage]:
        """Runs Django's system check, which reports invalid queue names and a missing entry in `INSTALLED_APPS`."""
        found = [
            checks.Error(f"Queue '{queue}' is not valid.", hint=_QUEUE_RULE, id="taskraft.E001")
            for queue in sorted(self.queues)
            if not _QUEUE_PATTERN.fullmatch(queue)
        ]
        if not apps.is_installed("taskraft.django"):
            hint = "Add 'taskraft.django' to INSTALLED_APPS."
            found.append(checks.Error("The worker command is missing.", hint=hint, id="taskraft.E002"))
        return found
