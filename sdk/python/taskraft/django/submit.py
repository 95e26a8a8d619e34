"""Submits tasks depending on the outcome of a database transaction."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from django.db import transaction

from .._client.client import Client, client, in_test_mode
from .._client.outbox import check_call, submit_row
from .._tasks.call import Call
from . import commit, outbox


def submit_on_commit(call: Call[Any], using: str | None = None, robust: bool = True) -> None:
    """Submits a task after the current transaction commits, or immediately if no transaction is open.

    A rollback drops the task. The task is also lost if the process crashes between the commit and the submit. Use
    `submit_to_outbox` if you cannot accept that risk.

    Args:
        call: The task to submit, such as `welcome.call(to)`.
        using: The alias of the database. The default is Django's default database.
        robust: With `True`, the default, a submit that fails after the commit is only logged. With `False`, the error
            is also raised, after the transaction's other callbacks have run.

    Raises:
        TypeError: If `call` is not a `Call`.
        TaskraftError: If the call is invalid, or if no transaction is open and the submit fails.

    Example:
        ```python
        import django
        from django.conf import settings
        from django.db import transaction

        import taskraft
        from taskraft.django import submit_on_commit

        settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}})
        django.setup()

        with transaction.atomic():
            submit_on_commit(taskraft.call("welcome", {"to": "ada@example.org"}))
        ```
    """
    check_call(call)
    after_commit(client(), call, lambda: client().submit_sync(call), using, robust)


def after_commit(
    to: Client, call: Call[Any], submit: Callable[[], object], using: str | None, robust: bool = True
) -> None:
    """Validates a call now, and calls `submit` after the commit, or immediately if no transaction is open."""
    connection = transaction.get_connection(using)
    if not connection.in_atomic_block:
        transaction.on_commit(submit, using)  # Django calls submit immediately, and its errors reach the caller.
        return
    # `robust` is ignored in a test mode, so that the test sees the failure of an inline task.
    commit.after_commits([commit.Transaction(connection, None)], commit.postponed(to, call, submit), robust and not to.local)


def submit_to_outbox(call: Call[Any], using: str | None = None) -> None:
    """Inserts a task into the outbox table, so that the task exists if and only if the transaction commits.

    The relay `taskraft-outbox` reads the table and submits the task. The migration operation `CreateOutbox` creates the
    table. In a test mode, which has no relay, this function acts like `submit_on_commit`.

    Args:
        call: The task to submit, such as `welcome.call(to)`.
        using: The alias of the database. The default is Django's default database.

    Raises:
        TypeError: If `call` is not a `Call`.
        ValueError: If the call has the option `after_items`.
        Refused: If the call is invalid or its payload is too large.

    Example:
        ```python
        import django
        from django.conf import settings
        from django.db import connection, transaction

        import taskraft
        from taskraft.django import CreateOutbox, submit_to_outbox

        settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}})
        django.setup()
        with connection.schema_editor() as editor:  # in a project, a migration does this
            CreateOutbox().database_forwards("shop", editor)

        with transaction.atomic():
            submit_to_outbox(taskraft.call("welcome", {"to": "ada@example.org"}))
        ```
    """
    check_call(call)
    if in_test_mode():  # a test mode has no relay
        return submit_on_commit(call, using)
    submit_row(call, lambda task: outbox.insert(task, using))
