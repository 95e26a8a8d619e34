"""Submits that depend on a database transaction."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from typing import Any

from django.db import transaction

from .. import limits, timeouts
from ..call import Call
from ..chain import around_submit
from ..client import Client, client, in_test_mode
from ..errors import TaskraftError
from ..middleware import may_change_calls
from ..submitted import Submitted
from ..testing.modes import LocalClient
from ..twins import block
from . import outbox

log = logging.getLogger("taskraft")


def submit_on_commit(call: Call[Any], using: str | None = None, robust: bool = True) -> None:
    """Submits a task after the current transaction commits, or immediately outside a transaction.

    The task is lost if the process crashes between the commit and the submit: submit_to_outbox
    closes that gap. using is the alias of the database. A submit that fails after the commit is
    logged. Without robust it raises instead, and Django skips the transaction's later callbacks.
    """
    _check(call)
    after_commit(client(), call, lambda: client().submit_sync(call), using, robust)


def after_commit(
    to: Client, call: Call[Any], submit: Callable[[], object], using: str | None, robust: bool = True
) -> None:
    """Has submit called after the commit, and raises now what is known to be wrong with the call."""
    if not transaction.get_connection(using).in_atomic_block:
        transaction.on_commit(submit, using)  # runs now, and raises to the caller
        return
    call.encoded()
    size = len(call.payload)
    if not may_change_calls():
        limits.check_size(size, call.content_type)
    if isinstance(to, LocalClient):
        robust = False  # a test wants to see the failure of an inline task
    elif size > limits.DEFAULT_SIZE and not may_change_calls():
        masters, _ = to.for_queues({call.options.get("queue") or "default": 1})[0]
        limits.check_payload(masters, size)

    # The time counts from the commit. Otherwise a slow transaction would lose the task although the cluster is healthy.
    seconds = timeouts.enclosing_timeout()

    def submit_in_time() -> None:
        with timeouts.timeout(seconds):
            submit()

    def submit_or_log() -> None:
        try:
            submit_in_time()
        except TaskraftError as e:  # without DEBUG, Django sends its own record only to ADMINS
            log.error("the submit of a task of kind %s failed after its transaction had committed: %s", call.kind, e)
            raise

    transaction.on_commit(submit_or_log if robust else submit_in_time, using, robust)


def submit_to_outbox(call: Call[Any], using: str | None = None) -> None:
    """Inserts a task into the outbox, so that it exists if and only if the transaction commits.

    using is the alias of the database. The relay taskraft-outbox submits the task.
    """
    _check(call)
    if in_test_mode():  # a test mode has no relay
        return submit_on_commit(call, using)

    async def insert(calls: Sequence[Call[Any]]) -> list[Submitted[Any]]:
        limits.check_size(len(calls[0].payload), calls[0].content_type)
        outbox.insert(calls[0].spec(), using)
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
