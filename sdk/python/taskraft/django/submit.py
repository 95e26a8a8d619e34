"""Submits that depend on a database transaction."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from django.db import transaction

from .._client.client import Client, client, in_test_mode
from .._client.outbox import check_call, submit_row
from .._tasks.call import Call
from . import commit, outbox


def submit_on_commit(call: Call[Any], using: str | None = None, robust: bool = True) -> None:
    """Submits a task after the current transaction commits, or immediately outside a transaction.

    The task is lost if the process crashes between the commit and the submit: submit_to_outbox
    closes that gap. using is the alias of the database. A submit that fails after the commit is
    logged. Without robust it raises instead, after the transaction's other callbacks.
    """
    check_call(call)
    after_commit(client(), call, lambda: client().submit_sync(call), using, robust)


def after_commit(
    to: Client, call: Call[Any], submit: Callable[[], object], using: str | None, robust: bool = True
) -> None:
    """Has submit called after the commit, and raises now what is known to be wrong with the call."""
    connection = transaction.get_connection(using)
    if not connection.in_atomic_block:
        transaction.on_commit(submit, using)  # runs now, and raises to the caller
        return
    # A test wants to see the failure of an inline task.
    commit.after_commits([commit.Transaction(connection, None)], commit.postponed(to, call, submit), robust and not to.local)


def submit_to_outbox(call: Call[Any], using: str | None = None) -> None:
    """Inserts a task into the outbox, so that it exists if and only if the transaction commits.

    using is the alias of the database. The relay taskraft-outbox submits the task.
    """
    check_call(call)
    if in_test_mode():  # a test mode has no relay
        return submit_on_commit(call, using)
    submit_row(call, lambda task: outbox.insert(task, using))
