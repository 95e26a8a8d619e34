"""Manages database connections around a task as Django does around a request.

Each task starts with working connections, and broken connections are closed when the task finishes.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import AsyncGenerator, AsyncIterator, Generator, Iterator, Sequence
from typing import Any

import django
from asgiref.sync import ThreadSensitiveContext, sync_to_async
from django.apps import apps
from django.core.cache import close_caches
from django.db import close_old_connections, connections, reset_queries

from .._handler import hooks
from .._transport.background import has_left_pool
from .._worker import Attempt, middleware
from .._worker.attempt import Host
from . import commit, databases, pools, queries, workflows

_inherit_databases = databases.Inherit()
# The persistent connections of threads that are between two tasks, each with the link of its worker.
_idle_connections: dict[Any, Host] = {}


def install() -> None:
    """Installs the middleware, and the hooks that set Django up in pool processes. Calling it again is harmless."""
    if not any(isinstance(m, Connections) for m in middleware.installed):
        # This middleware is the outermost, because the application's middleware may use the database too.
        middleware.replace_all([Connections(), *middleware.installed])
    workflows.install()
    hooks.on_process_start(set_up)
    hooks.on_process_start(workflows.install)
    hooks.on_process_start(queries.cancel_when_stopped)
    hooks.on_worker_start(_set_up_worker)
    hooks.on_worker_stop(_close_idle_connections)


def set_up() -> None:
    """Calls django.setup(), unless Django is already set up or the application configures its settings in code."""
    if not apps.ready and os.environ.get("DJANGO_SETTINGS_MODULE"):
        django.setup()


def _set_up_worker(worker: object) -> None:
    set_up()
    if _inherit_databases not in hooks.process_start:
        # This hook runs first, because other hooks may query the database.
        hooks.process_start.insert(0, _inherit_databases)


def _close_idle_connections(worker: object) -> None:
    """Closes the persistent connections that belong to stopped workers."""
    for connection, link in _idle_connections.copy().items():
        if link.closed and _idle_connections.pop(connection, None) is not None:
            workflows.close_shared(connection)


class Connections(middleware.Middleware):
    """Middleware that prepares and cleans up connections, as Django's signals request_started and request_finished do.

    The connections of an inline attempt are left alone, because the test's transaction must stay open.
    """

    observer = True  # other observers may use the database too, so this middleware has to surround them

    def handle(self, attempt: Attempt) -> Generator[None, Any]:
        if attempt.inline:
            # In a worker, the handler would have its own connection, and would not see the caller's transactions.
            with commit.ignoring_open_transactions():
                yield
            return
        _prepare_thread()
        workflows.begin_on_thread(attempt.steps)
        try:
            yield
        finally:
            _clean_up_thread(attempt.link)

    async def handle_async(self, attempt: Attempt) -> AsyncGenerator[None, Any]:
        if attempt.inline:
            yield
            return
        async with _own_orm_thread():
            yield

    def _around_collector_call(self, attempts: Sequence[Attempt], count: int) -> contextlib.AbstractAsyncContextManager[None]:
        in_worker = any(attempt.link is not None for attempt in attempts)
        return _own_orm_thread() if in_worker else contextlib.nullcontext()

    @contextlib.contextmanager
    def _on_collector_thread(self, link: Host) -> Iterator[None]:
        _prepare_thread()
        try:
            yield
        finally:
            _clean_up_thread(link)


def _prepare_thread() -> None:
    """Gives this thread working connections."""
    databases.apply()
    pools.check_connections()
    reset_queries()
    close_old_connections()
    for connection in connections.all(initialized_only=True):
        _idle_connections.pop(connection, None)
        # Check each connection before its use, as CONN_HEALTH_CHECKS does. Otherwise, after a restart of the database,
        # a task could spend all its attempts on the stale connections of different threads.
        connection.health_check_enabled = True


def _clean_up_thread(link: Host | None) -> None:
    """Closes this thread's broken and expired connections. The remaining connections are closed when the worker stops."""
    workflows.drop_open_transactions()
    if has_left_pool():  # the thread is about to exit
        connections.close_all()
    close_old_connections()
    close_caches()
    for connection in connections.all(initialized_only=True):
        if link is not None and connection.connection is not None:
            _idle_connections[connection] = link


@contextlib.asynccontextmanager
async def _own_orm_thread() -> AsyncIterator[None]:
    """Runs the ORM calls inside the block on a dedicated thread, as under ASGI, and closes its connections afterwards."""
    pools.check_connections()
    async with ThreadSensitiveContext():
        try:
            yield
        finally:
            await sync_to_async(workflows.close_all)()
