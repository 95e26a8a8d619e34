"""Treats a task as Django treats a request: it gets working connections, and leaves none broken."""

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

_inherit = databases.Inherit()
_idle: dict[Any, Host] = {}  # the persistent connections of threads that are between two tasks


def install() -> None:
    """Installs the middleware, and has pool processes set Django up. It can be called again."""
    if not any(isinstance(m, Connections) for m in middleware.installed):
        # Outermost, because the application's middleware may use the database too.
        middleware.replace_all([Connections(), *middleware.installed])
    workflows.install()
    hooks.on_process_start(set_up)
    hooks.on_process_start(workflows.install)
    hooks.on_process_start(queries.cancel_when_stopped)
    hooks.on_worker_start(_set_up_worker)
    hooks.on_worker_stop(_close_idle)


def set_up() -> None:
    """Calls django.setup(), unless the application has, or configures its settings in code."""
    if not apps.ready and os.environ.get("DJANGO_SETTINGS_MODULE"):
        django.setup()


def _set_up_worker(worker: object) -> None:
    set_up()
    if _inherit not in hooks.process_start:
        hooks.process_start.insert(0, _inherit)  # first, because other hooks may query


def _close_idle(worker: object) -> None:
    """Closes the connections of the threads of workers that have stopped."""
    for connection, link in _idle.copy().items():
        if link.closed and _idle.pop(connection, None) is not None:
            workflows.close_shared(connection)


class Connections(middleware.Middleware):
    """Does for connections what the signals request_started and request_finished do.

    An inline attempt belongs to a test, whose transaction must stay open.
    """

    observer = True  # other observers may use the database too

    def handle(self, attempt: Attempt) -> Generator[None, Any]:
        if attempt.inline:
            with commit.ignoring_open_transactions():  # in a worker, the handler would have a connection of its own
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
        _idle.pop(connection, None)
        # As with CONN_HEALTH_CHECKS. Otherwise, after a restart of the database, a task could
        # spend all its attempts on the stale connections of different threads.
        connection.health_check_enabled = True


def _clean_up_thread(link: Host | None) -> None:
    """Closes this thread's broken and expired connections. The others are closed when the link's worker stops."""
    workflows.drop_open_transactions()
    if has_left_pool():  # the thread exits
        connections.close_all()
    close_old_connections()
    close_caches()
    for connection in connections.all(initialized_only=True):
        if link is not None and connection.connection is not None:
            _idle[connection] = link


@contextlib.asynccontextmanager
async def _own_orm_thread() -> AsyncIterator[None]:
    """As under ASGI, gives the ORM calls inside it a thread, whose connections end with it."""
    pools.check_connections()
    async with ThreadSensitiveContext():
        try:
            yield
        finally:
            await sync_to_async(workflows.close_all)()
