"""The pytest fixtures, which pytest finds automatically once the package is installed."""

from __future__ import annotations

import asyncio
import collections
import functools
import os
import threading
from collections.abc import Collection, Iterator

import pytest

from . import testing
from ._client.client import Client, use
from ._client.task import registry
from ._handler import hooks
from ._periodic import not_applied
from ._transport.settings import Settings
from ._worker import Worker


@pytest.fixture
def _taskraft_process() -> Iterator[testing.Master]:
    port = int(os.environ.get("TASKRAFT_TEST_PORT", 0))
    with testing.Master(port=port, flags=["--raft-timing", "lan"]) as master:  # elects sooner
        yield master


@pytest.fixture
def taskraft_master(_taskraft_process: testing.Master) -> Iterator[testing.Master]:
    """A real master that tasks are submitted to, and a worker for all imported tasks.

    Each test gets a new master, so no task, key, schedule or queue setting is left from another
    test. Its ports are free ones, or TASKRAFT_TEST_PORT and the two after it. Periodic tasks are
    not scheduled. While the application is inside `async with Worker()`, that worker alone runs its
    tasks.
    """
    client = _taskraft_process.client
    client.stand_in = rest = _Rest(client)
    before = use(client)
    in_pool = hooks.on_process_start(functools.partial(_use_master, client.settings))
    try:
        rest.take_over(())
        if rest.worker is not None:
            rest.worker.wait_known()
        yield _taskraft_process
    finally:
        client.stand_in = None
        if rest.worker is not None:
            rest.worker.stop()
        hooks.remove_hook(in_pool)
        use(before)


class _Rest:
    """The fixture's worker, for the tasks that no worker on the application's event loop handles."""

    def __init__(self, client: Client) -> None:
        self.worker: Worker | None = None
        self._client, self._tasks = client, dict(registry)
        self._claims: collections.Counter[str] = collections.Counter()
        self._lock = threading.Lock()

    def make_way(self, kinds: Collection[str], loop: asyncio.AbstractEventLoop) -> None:
        with self._lock:
            self._claims.update(kinds)
            self._replace()

    def take_over(self, kinds: Collection[str]) -> None:
        with self._lock:
            self._claims.subtract(kinds)
            self._replace()

    def _replace(self) -> None:
        tasks = {kind: task for kind, task in self._tasks.items() if not self._claims[kind]}
        if self.worker is not None:
            if self.worker.tasks.keys() == tasks.keys():
                return
            self.worker.stop()
        self.worker = Worker(*tasks.values(), slots=8, drain_timeout=0, client=self._client) if tasks else None
        if self.worker is not None:
            with not_applied():
                self.worker.start()


def _use_master(settings: Settings) -> None:
    """Keeps a pool process from submitting to the cluster that the environment names."""
    use(Client(settings))


@pytest.fixture
def taskraft_inline() -> Iterator[testing.LocalClient]:
    """Runs each task before its submit returns, without a server. See taskraft.testing.inline."""
    with testing.inline() as client:
        yield client


@pytest.fixture
def taskraft_recorder() -> Iterator[testing.LocalClient]:
    """Records the submitted tasks, without a server. See taskraft.testing.record."""
    with testing.record() as client:
        yield client
