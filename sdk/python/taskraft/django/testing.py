"""The backend for tests, which needs no server."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from django.core.signals import setting_changed
from django.dispatch import receiver
from django.tasks import TaskResult

from .._transport.size_limits import DEFAULT_SIZE
from ..testing import LocalClient, LocalTask
from . import handlers, results
from .backend import TaskraftBackend

_clients: dict[str, LocalClient] = {}  # by alias, because Django has a backend for each thread


@receiver(setting_changed)  # type: ignore[untyped-decorator]
def _forget(*, setting: str, **_: Any) -> None:
    if setting == "TASKS":
        _clients.clear()


class TestBackend(TaskraftBackend):
    """Keeps tasks in memory, and runs them in the test's thread and transaction.

    Tasks run when you call drain, or at their submit if OPTIONS has "INLINE": True. Serialization,
    retries, middleware and signals work as in a worker. The mode "outbox" acts like "on_commit".
    """

    __test__ = False  # pytest would collect the class
    _local = True

    def __init__(self, alias: str, params: Mapping[str, Any]) -> None:
        options = dict(params.get("OPTIONS", {}))
        self._inline = options.pop("INLINE", False)
        self._max_payload = options.pop("MAX_PAYLOAD", DEFAULT_SIZE)
        super().__init__(alias, {**params, "OPTIONS": options})

    @property
    def client(self) -> LocalClient:
        """The client that has the tasks."""
        return _clients.setdefault(self.alias, LocalClient(self._inline, False, self._max_payload))

    @property
    def results(self) -> list[TaskResult]:
        """The current results of all tasks, in the order of their submits."""
        return [_result(task) for task in self.client.submitted if task.kind in handlers.declared]

    def drain(self) -> None:
        """Runs the unfinished tasks, and the tasks that they enqueue."""
        self.client.drain_sync()

    def clear(self) -> None:
        """Forgets all tasks. Call it in setUp."""
        self.client.clear()


def _result(task: LocalTask[Any]) -> TaskResult:
    return results.from_record(handlers.declared[task.kind], task.record_sync())
