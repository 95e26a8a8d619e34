"""Submits that depend on a database transaction."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from django.db import transaction

from .. import limits
from ..call import Call
from ..chain import around_submit
from ..client import Client, client, in_test_mode
from ..errors import TaskraftError
from ..submitted import Submitted
from ..testing.checks import check_spec
from ..twins import block
from . import commit, outbox


def submit_on_commit(call: Call[Any], using: str | None = None, robust: bool = True) -> None:
    """Submits a task after the current transaction commits, or immediately outside a transaction.

    The task is lost if the process crashes between the commit and the submit: submit_to_outbox
    closes that gap. using is the alias of the database. A submit that fails after the commit is
    logged. Without robust it raises instead, after the transaction's other callbacks.
    """
    _check(call)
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
    _check(call)
    if in_test_mode():  # a test mode has no relay
        return submit_on_commit(call, using)

    async def insert(calls: Sequence[Call[Any]]) -> list[Submitted[Any]]:
        limits.check_size(len(calls[0].payload), calls[0].content_type)
        spec = calls[0].spec()
        check_spec(spec, limits.MAX_SIZE)
        outbox.insert(spec, using)
        return [_InOutbox()]

    block(around_submit([call], insert))


def _check(call: Call[Any]) -> None:
    """Finds mistakes now, while the transaction can still roll back."""
    if not isinstance(call, Call):
        raise TypeError(f"got {type(call).__name__}, want a call, such as send.call(to, text)")
    call.spec()


class _InOutbox(Submitted[Any]):
    """What middleware gets for a task that is only a row so far. Its id is 0."""

    def __init__(self) -> None:
        self.id, self.existing, self.replaced = 0, False, False

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        raise TaskraftError("the task is in the outbox, and no master knows it yet")
