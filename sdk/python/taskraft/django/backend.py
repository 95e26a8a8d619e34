"""The backend for django.tasks."""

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
from .._transport.blobs import absent
from .._transport.numbers import unique_hex
from ..errors import Refused, TaskraftError
from . import commit, handlers, outbox, results
from .options import check_options
from .submit import after_commit, submit_to_outbox

_OPTIONS = ("SUBMIT", "DATABASE", "CLUSTER", "TASK_OPTIONS")
_MODES = ("immediately", "on_commit", "outbox")
_QUEUE = re.compile(r"[a-z0-9_.-]{1,64}")
_QUEUE_RULE = "a queue name has 1 to 64 of the characters a-z 0-9 _ . -"
_MAX_KIND = 128  # bytes


class TaskraftBackend(BaseTaskBackend):
    """Enqueues tasks in a Taskraft cluster. manage.py taskraft_worker runs them.

    OPTIONS are SUBMIT ("on_commit", "immediately" or "outbox"), DATABASE (the only alias whose
    transaction counts), CLUSTER (one of several), and TASK_OPTIONS (defaults such as timeout).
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
                if key not in _OPTIONS:
                    raise TypeError(f"there is no key {key!r}: want {', '.join(_OPTIONS)}")
            if self.mode not in _MODES:
                raise TypeError(f"SUBMIT is {self.mode!r}: want {', '.join(_MODES)}")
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
        """Django calls this for every task that is declared, which is how workers learn of it."""
        super().validate_task(task)
        if not _QUEUE.fullmatch(task.queue_name):
            raise InvalidTask(f"Queue '{task.queue_name}' is not valid: {_QUEUE_RULE}.")
        if len(task.module_path.encode()) > _MAX_KIND:
            raise InvalidTask(f"The path {task.module_path} is longer than {_MAX_KIND} bytes.")
        handlers.register(task)

    def enqueue(self, task: Task, args: Sequence[Any], kwargs: Mapping[str, Any]) -> TaskResult:
        """Submits a task, now or with the current transaction."""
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
        """Submits a task. Async code has no transaction of its own, so only an explicit SUBMIT needs the database's thread."""
        if self.options.get("SUBMIT") in ("on_commit", "outbox"):
            return await super().aenqueue(task, args, kwargs)
        call, result = self._prepare(task, args, kwargs, submits_later=False)
        results.update(result, id=str((await self.client.submit(call)).id))
        await task_enqueued.asend(type(self), task_result=result)
        return result

    def _prepare(
        self, task: Task, args: Sequence[Any], kwargs: Mapping[str, Any], submits_later: bool
    ) -> tuple[Call[Any], TaskResult]:
        self.validate_task(task)
        if task.backend != self.alias:
            task = task.using(backend=self.alias)
        id = unique_hex(16) if submits_later else ""
        result = results.new(task, id, args, kwargs, timezone.now())
        if self.mode == "on_commit" and handlers.options_of(task).get("on_existing") == "replace":
            id = ""  # the next submit would replace the label, so the result gets the task's own id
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
                    results.update(result, id=self.get_result(result.id).id)  # as its first result has it
        task_enqueued.send(type(self), task_result=result)

    def get_result(self, result_id: str) -> TaskResult:
        """Returns the current state of a task, as long as the cluster retains its record."""
        record = self._django_record(result_id)
        if record.get("payload_removed"):
            raise TaskResultDoesNotExist(
                f"task {result_id} is {record['state']}, but its queue archives "
                "neither arguments nor return values"
            )
        if absent(record["spec"], "payload") or absent(record, "result"):
            raise TaskResultDoesNotExist(f"task {result_id} is {record['state']}, but retention has removed its large values")
        return results.from_record(handlers.declared[record["spec"]["kind"]], record)

    def get_task(self, result_id: str) -> Submitted[Any]:
        """Returns Taskraft's task for a result, to cancel it, retry it or wait for it.

        Raises TaskResultDoesNotExist as get_result does, and also while the task is in the outbox.
        """
        record = self._django_record(result_id)
        if record.get("in_outbox"):
            raise TaskResultDoesNotExist(f"task {result_id} is still in the outbox")
        return self.client.task(record["id"])

    def _django_record(self, result_id: str) -> dict[str, Any]:
        record = self._find(str(result_id))
        kind = record["spec"].get("kind") if record else None
        if record and kind not in handlers.declared:
            handlers.discover()
        if not record or kind not in handlers.declared:
            raise TaskResultDoesNotExist(result_id)
        return record

    async def aget_result(self, result_id: str) -> TaskResult:
        """See get_result. Only the outbox needs the thread of the request's connection."""
        return await sync_to_async(self.get_result, thread_sensitive=self.mode == "outbox")(result_id)

    def _find(self, id: str) -> dict[str, Any] | None:
        if re.fullmatch("[0-9a-f]{32}", id):
            if self._local:
                return self._recorded(id)
            # The outbox comes first: a row is deleted only after its task has been submitted.
            return self._in_outbox(id) or self._labelled(id)
        return self._record(int(id)) if re.fullmatch("[1-9][0-9]{0,18}", id) else None

    def _record(self, id: int) -> dict[str, Any] | None:
        try:
            return self.client.task(id).record_sync()
        except Refused as e:
            if e.reason not in ("TASK_NOT_FOUND", "FORGOTTEN"):
                raise
            return None

    def _in_outbox(self, id: str) -> dict[str, Any] | None:
        row = outbox.find(handlers.ID_LABEL, id, self.database) if self.mode == "outbox" else None
        if row is None:
            return None
        spec, refused = row
        state = "DEAD" if refused else "READY"
        return {"id": id, "spec": spec, "state": state, "error": refused, "in_outbox": True}

    def _labelled(self, id: str) -> dict[str, Any] | None:
        token = ""
        while True:  # a page can be empty, because it examines a limited number of tasks
            found, token = self.client.tasks_page_sync(f"label.{handlers.ID_LABEL}={id}", token=token)
            if found or not token:
                return self._record(found[0].id) if found else None

    def _recorded(self, id: str) -> dict[str, Any] | None:
        """Searches the tasks of a test mode."""
        for task in getattr(self.client, "submitted", ()):
            if task.options.get("labels", {}).get(handlers.ID_LABEL) == id:
                return self._record(task.id)
        return None

    def check(self, **kwargs: Any) -> list[checks.CheckMessage]:
        """Django's system check of the backend."""
        found = [
            checks.Error(f"Queue '{queue}' is not valid.", hint=_QUEUE_RULE, id="taskraft.E001")
            for queue in sorted(self.queues)
            if not _QUEUE.fullmatch(queue)
        ]
        if not apps.is_installed("taskraft.django"):
            hint = "Add 'taskraft.django' to INSTALLED_APPS."
            found.append(checks.Error("The worker command is missing.", hint=hint, id="taskraft.E002"))
        return found
