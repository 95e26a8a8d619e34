"""Provides a backend of `django.tasks` for tests, which needs no master."""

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

# The clients by backend alias. They are global because Django creates a backend for each thread.
_clients: dict[str, LocalClient] = {}


@receiver(setting_changed)  # type: ignore[untyped-decorator]
def _reset_clients(*, setting: str, **_: Any) -> None:
    if setting == "TASKS":
        _clients.clear()


class TestBackend(TaskraftBackend):
    """A backend for tests that keeps tasks in memory, and runs them in the test's thread and transaction.

    Tasks run when you call `drain`. Serialization, retries, middleware and signals work as in a worker. The mode
    `"outbox"` acts like `"on_commit"`. In addition to the `OPTIONS` of `TaskraftBackend`, there are these keys:

    - `INLINE`: With `True`, each task runs when it is submitted. The default is `False`.
    - `MAX_PAYLOAD`: The size limit for the payloads of callbacks, in bytes. The default is 64 KiB.

    Example:
        ```python
        import django
        from django.conf import settings
        from django.tasks import default_task_backend, task

        settings.configure(
            INSTALLED_APPS=["taskraft.django"],
            TASKS={"default": {"BACKEND": "taskraft.django.testing.TestBackend"}},
        )
        django.setup()

        @task
        def add(a, b):
            return a + b

        add.enqueue(2, 3)
        default_task_backend.drain()
        assert default_task_backend.results[0].return_value == 5
        ```
    """

    __test__ = False  # this keeps pytest from collecting the class as a test
    _local = True

    def __init__(self, alias: str, params: Mapping[str, Any]) -> None:
        options = dict(params.get("OPTIONS", {}))
        self._inline = options.pop("INLINE", False)
        self._max_payload = options.pop("MAX_PAYLOAD", DEFAULT_SIZE)
        super().__init__(alias, {**params, "OPTIONS": options})

    @property
    def client(self) -> LocalClient:
        """The in-memory client that stores this backend's tasks."""
        return _clients.setdefault(self.alias, LocalClient(self._inline, False, self._max_payload))

    @property
    def results(self) -> list[TaskResult]:
        """The current results of all tasks, in the order of their submits."""
        return [_to_result(task) for task in self.client.submitted if task.kind in handlers.declared]

    def drain(self) -> None:
        """Runs the unfinished tasks, and the tasks that they enqueue."""
        self.client.drain_sync()

    def clear(self) -> None:
        """Deletes all tasks. Call this method in `setUp`, so that each test starts without tasks."""
        self.client.clear()


def _to_result(task: LocalTask[Any]) -> TaskResult:
    return results.from_record(handlers.declared[task.kind], task.record_sync())
