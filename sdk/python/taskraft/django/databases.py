"""Makes a pool process use the same databases as its worker.

This matters in tests, where the worker uses test databases instead of the databases in the settings module.
"""

from __future__ import annotations

import os
from typing import Any

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.db import connections
from django.db.backends.base.base import BaseDatabaseWrapper

_ADDRESS_KEYS = ("ENGINE", "NAME", "USER", "PASSWORD", "HOST", "PORT")
_IN_MEMORY_REASON = "it is an in-memory SQLite database of the worker: set its TEST NAME to a file"
_BLOCKED_REASON = "the test has no database access: mark it django_db(transaction=True)"

# The worker's connection settings by database alias, until `apply` has applied them.
_pending: dict[str, dict[str, Any]] = {}
_unusable: dict[str, str] = {}  # By database alias, the reason why a pool process cannot use the database.


class Inherit:
    """A hook that runs when a pool process starts.

    Pickling the hook in the worker captures the worker's database settings.
    """

    def __getstate__(self) -> dict[str, Any]:
        blocked = BaseDatabaseWrapper.ensure_connection.__module__.startswith("pytest_django")
        addresses, unusable = {}, {}
        for alias, database in connections.settings.items():
            addresses[alias] = {key: database[key] for key in _ADDRESS_KEYS}
            if blocked or "mode=memory" in str(database["NAME"]):
                unusable[alias] = _BLOCKED_REASON if blocked else _IN_MEMORY_REASON
        return {"addresses": addresses, "unusable": unusable}

    def __call__(self) -> None:
        _pending.update(vars(self).get("addresses", {}))
        _unusable.update(vars(self).get("unusable", {}))
        if settings.configured or os.environ.get("DJANGO_SETTINGS_MODULE"):
            apply()  # Without settings, the task's module configures Django later, and the first attempt calls `apply`.


def apply() -> None:
    """Switches a pool process to its worker's databases. Does nothing in other processes, or when called again."""
    if not _pending:
        return
    connections.close_all()
    for alias, database in connections.settings.items():
        if alias in _pending and any(database[key] != _pending[alias][key] for key in _ADDRESS_KEYS):
            getattr(connections[alias], "close_pool", lambda: None)()
            del connections[alias]
            database.update(_pending[alias])
    _pending.clear()
    if _unusable:
        _reject_unusable_connections()


def _reject_unusable_connections() -> None:
    connect = BaseDatabaseWrapper.connect

    def checked(connection: Any) -> None:
        if reason := _unusable.get(connection.alias):
            raise ImproperlyConfigured(f"a pool process cannot use database {connection.alias!r}: {reason}")
        connect(connection)

    BaseDatabaseWrapper.connect = checked
