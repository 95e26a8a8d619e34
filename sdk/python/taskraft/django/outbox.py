"""Creates, writes and searches the table of the transactional outbox in a Django database."""

from __future__ import annotations

import json
from typing import Any

from django.db import DEFAULT_DB_ALIAS, NotSupportedError, connections, router
from django.db.migrations.operations.base import Operation

from .._client import outbox


def schema(vendor: str) -> str:
    """Returns the statement that creates the table in a database of this vendor."""
    if vendor not in outbox.DATABASES:
        raise NotSupportedError(f"the outbox supports {', '.join(outbox.DATABASES)}, and not {vendor}")
    return outbox.schema(vendor)


class CreateOutbox(Operation):
    """A migration operation that creates the table `taskraft_outbox`, if the table does not exist.

    Add `CreateOutbox()` to the `operations` of a migration. Reversing the migration drops the table. The operation
    supports PostgreSQL, MySQL and SQLite, and raises `NotSupportedError` for other databases.
    """

    def state_forwards(self, app_label: str, state: Any) -> None:
        """Does nothing, because the table has no model."""

    def database_forwards(self, app_label: str, schema_editor: Any, *states: Any) -> None:
        if router.allow_migrate(schema_editor.connection.alias, app_label):
            schema_editor.execute(schema(schema_editor.connection.vendor), None)

    def database_backwards(self, app_label: str, schema_editor: Any, *states: Any) -> None:
        if router.allow_migrate(schema_editor.connection.alias, app_label):
            schema_editor.execute("DROP TABLE taskraft_outbox")

    def describe(self) -> str:
        return "Create Taskraft's outbox table"


def insert(task: str, using: str | None) -> None:
    """Inserts a task into the outbox of the database `using`. `task` is the task's spec in the API's JSON."""
    with connections[using or DEFAULT_DB_ALIAS].cursor() as cursor:
        cursor.execute("INSERT INTO taskraft_outbox (task) VALUES (%s)", [task])


def find(label: str, value: str, using: str | None) -> tuple[dict[str, Any], str] | None:
    """Returns the spec of the unsent outbox task whose `label` has this `value`, and its rejection reason.

    The reason is empty unless the task was rejected. Returns None if there is no such task.
    """
    connection = connections[using or DEFAULT_DB_ALIAS]
    task = "task::text" if connection.vendor == "postgresql" else "task"
    query = f"SELECT {task}, refused FROM taskraft_outbox WHERE sent_ids IS NULL AND {task} LIKE %s"
    with connection.cursor() as cursor:
        cursor.execute(query, [f"%{value}%"])
        for text, refused in cursor:  # LIKE also matches other tasks that merely contain the value.
            spec = json.loads(text)
            if (spec.get("labels") or {}).get(label) == value:
                return spec, refused or ""
    return None
