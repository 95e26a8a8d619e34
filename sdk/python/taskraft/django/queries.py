"""Cancels the PostgreSQL query of a handler that is stopped in a pool process.

By default, PostgreSQL notices a closed connection only when the query finishes. Until then the query holds its locks,
which block the task's next attempt. Outside a transaction, the query would also still commit.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import Any

from django.conf import settings
from django.db import connections
from django.db.backends.signals import connection_created

from ..errors import Stopped


def cancel_when_stopped() -> None:
    """Makes all current and future connections of this process cancel their query when the handler is stopped."""
    connection_created.connect(_add_execute_wrapper)
    # Without settings there are no connections yet. The handler's module configures Django later.
    if settings.configured:
        for connection in connections.all(initialized_only=True):
            _add_execute_wrapper(connection)


def _add_execute_wrapper(connection: Any, **signal: Any) -> None:
    if connection.vendor == "postgresql" and _execute_cancellably not in connection.execute_wrappers:
        # Insert at the front, because an execute_wrapper block removes the last wrapper when it exits.
        connection.execute_wrappers.insert(0, _execute_cancellably)


def _execute_cancellably(execute: Callable[..., Any], sql: str, params: Any, many: bool, context: dict[str, Any]) -> Any:
    """Executes a query, and cancels it on Stopped.

    Middleware could not do this, because an atomic block closes the connection before middleware sees the exception.
    """
    try:
        return execute(sql, params, many, context)
    except Stopped:
        connection = context["connection"]
        with contextlib.suppress(connection.Database.Error):
            connection.connection.cancel()
            # The connection still awaits the query's result. The handler's cleanup code gets a new connection.
            connection.close()
        raise
