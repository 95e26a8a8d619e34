"""Cancels the PostgreSQL query of a handler that is stopped in a pool process.

By default PostgreSQL notices a closed connection only when the query ends. Until then the query
holds its locks, which block the task's next attempt, and outside a transaction it still commits.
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
    """Watches the present and future connections of this process."""
    connection_created.connect(_watch)
    if settings.configured:  # otherwise the handler's module configures them later
        for connection in connections.all(initialized_only=True):
            _watch(connection)


def _watch(connection: Any, **signal: Any) -> None:
    if connection.vendor == "postgresql" and _execute not in connection.execute_wrappers:
        connection.execute_wrappers.insert(0, _execute)  # an execute_wrapper block pops the last one


def _execute(execute: Callable[..., Any], sql: str, params: Any, many: bool, context: dict[str, Any]) -> Any:
    """Cancels here, because an atomic block closes the connection before middleware sees Stopped."""
    try:
        return execute(sql, params, many, context)
    except Stopped:
        connection = context["connection"]
        with contextlib.suppress(connection.Database.Error):
            connection.connection.cancel()
            connection.close()  # it still awaits the result; the handler's clean-up gets a new one
        raise
