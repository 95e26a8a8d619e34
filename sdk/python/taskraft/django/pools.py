"""Keeps Django's PostgreSQL connection pools from giving a task a connection that the server has closed."""

from __future__ import annotations

import contextlib
import functools
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.db import connections


def check_connections() -> None:
    """Makes each connection pool check a connection before lending it. Calling this function again is harmless.

    CONN_HEALTH_CHECKS cannot be used instead. It has no effect on a pool that already exists, and it backs off after
    each stale connection, so that a large pool times out.
    """
    for alias, database in connections.settings.items():
        options = database["OPTIONS"].get("pool")
        if not options or database["CONN_HEALTH_CHECKS"]:
            continue
        if isinstance(options, dict) and "check" in options:  # the application has configured its own check
            continue
        # A task that uses this database gets the configuration error itself.
        with contextlib.suppress(ImproperlyConfigured):
            pool: Any = getattr(connections[alias], "pool", None)
            if hasattr(pool, "check_connection") and "getconn" not in vars(pool):
                pool.getconn = functools.partial(_get_working_connection, pool)


def _get_working_connection(pool: Any, timeout: float | None = None) -> Any:
    for _ in range(pool.max_size):
        connection = type(pool).getconn(pool, timeout)
        try:
            pool.check_connection(connection)
        except BaseException as e:
            connection.close()
            pool.putconn(connection)  # the pool replaces a closed connection
            if not isinstance(e, Exception):
                raise
        else:
            return connection
    return type(pool).getconn(pool, timeout)
