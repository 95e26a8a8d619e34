"""Delays submits until the database transactions of their thread have committed.

Some atomic blocks are ignored, because they belong to surrounding code. These are the blocks of a TestCase, which never
commit, and the blocks around a workflow step or an inline handler. Inside such a block, a submit waits for the release
of the outermost savepoint that was created within the block. For example, if a test calls a view that opens its own
atomic block, the view's submits are sent when that inner block exits.
"""

from __future__ import annotations

import contextlib
import contextvars
import dataclasses
import functools
import logging
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple, TypeVar

from django.conf import settings
from django.db import connections
from django.db.transaction import TransactionManagementError

from .._client.client import Client
from .._core import timeouts
from .._tasks.call import Call
from .._tasks.spec_checks import check_spec
from .._tasks.submitted import Submitted
from .._transport import size_limits
from .._worker.middleware import may_change_calls
from ..errors import TaskraftError

log = logging.getLogger("taskraft")

R = TypeVar("R")

# For each connection, the number of atomic blocks that were already open when the current step or inline handler
# started. Submits do not wait for those blocks.
_outer_depths: contextvars.ContextVar[dict[Any, int] | None] = contextvars.ContextVar("taskraft_outer_depths", default=None)


class Transaction(NamedTuple):
    """An open transaction that a submit waits for."""

    connection: Any
    # The savepoint whose release the submit waits for, or None if the submit waits for a real commit.
    savepoint: str | None


def default_mode() -> str:
    """Returns the value of SUBMIT in the setting TASKRAFT, which defaults to "on_commit"."""
    return str((getattr(settings, "TASKRAFT", None) or {}).get("SUBMIT", "on_commit"))


def open_transactions(alias: str | None = None) -> list[Transaction]:
    """Returns the transactions that a submit on this thread waits for, in the database `alias` or in all databases.

    Like Django's on_commit, this function raises TransactionManagementError if autocommit is off. Such a connection may
    never commit, so a waiting submit could be lost.
    """
    found = []
    outer_depths = _outer_depths.get() or {}
    for connection in connections.all(initialized_only=True):
        if alias not in (None, connection.alias):
            continue
        if _commits_manually(connection) and connection not in outer_depths:
            raise TransactionManagementError(
                f"a submit cannot wait for the commit, because autocommit is off in database {connection.alias!r}: use "
                "taskraft.django.submit_to_outbox(task.call(…)), or taskraft.client().submit_sync(task.call(…)) after the commit"
            )
        if not connection.in_atomic_block:
            continue
        blocks = connection.atomic_blocks
        test_depth = sum(block._from_testcase for block in blocks)
        outer_depth = max(test_depth, outer_depths.get(connection, 0))
        own_depth = len(blocks) - outer_depth
        if own_depth <= 0:
            continue
        if outer_depth == 0 and connection.commit_on_exit:
            found.append(Transaction(connection, None))
        elif savepoint := next(filter(None, connection.savepoint_ids[-own_depth:]), None):
            found.append(Transaction(connection, savepoint))
    return found


def _commits_manually(connection: Any) -> bool:
    """Returns True if the application has turned autocommit off, and therefore commits by itself."""
    if connection.in_atomic_block:
        return not connection.commit_on_exit
    return connection.connection is not None and not connection.autocommit


@contextlib.contextmanager
def ignoring_open_transactions() -> Iterator[None]:
    """Keeps the submits inside the block from waiting for the transactions that are open now."""
    in_transaction = [one for one in connections.all(initialized_only=True) if one.in_atomic_block or _commits_manually(one)]
    depths = {connection: len(connection.atomic_blocks) for connection in in_transaction}
    before = _outer_depths.set(depths)
    try:
        yield
    finally:
        _outer_depths.reset(before)


def submit[R](to: Client, call: Call[R]) -> Submitted[R]:
    """Submits a task when all open transactions have committed, or immediately if there is none."""
    transactions = [] if default_mode() == "immediately" else open_transactions()
    if not transactions:
        return to.submit_sync(call)
    handle: _Uncommitted[R] = _Uncommitted(call.kind)
    after_commits(transactions, postponed(to, call, lambda: handle._become(to.submit_sync(call))))
    return handle


def postponed(to: Client, call: Call[Any], send: Callable[[], object]) -> Callable[[], None]:
    """Validates a call now, and returns a callback for `after_commits` that calls `send`.

    An invalid call raises here where possible, while the transaction can still roll back.
    """
    options = call.options.copy()
    options.pop("after", None)  # a dependency that was submitted in the same transaction has no id yet
    checked = dataclasses.replace(call, options=options)
    checked.encoded()
    size = len(call.payload)
    if not may_change_calls():
        size_limits.check_size(size, call.content_type)
        check_spec(checked.spec(), size_limits.MAX_SIZE)

    # Middleware needs the submit's context variables, such as its trace. The submit's timeout starts only at the
    # commit. Otherwise a slow transaction would lose the task although the cluster is healthy.
    context = contextvars.copy_context()
    seconds = timeouts.enclosing_timeout()

    def send_in_time() -> None:
        timeouts.lift_all()
        try:
            with timeouts.timeout(seconds):
                send()
        # Log the error here, because without DEBUG, Django sends its own log record only to ADMINS.
        except TaskraftError as e:
            log.error("the submit of a task of kind %s failed after its transaction had committed: %s", call.kind, e)
            raise

    return lambda: context.run(send_in_time)


def after_commits(transactions: Sequence[Transaction], send: Callable[[], None], robust: bool = False) -> None:
    """Calls `send` after all the transactions have committed. If any of them rolls back, `send` is never called.

    With `robust`, Django logs an exception from `send` instead of raising it.
    """
    uncommitted = set(transactions)

    def committed(transaction: Transaction) -> None:
        uncommitted.discard(transaction)
        if not uncommitted:
            send()

    for transaction in transactions:
        connection = transaction.connection
        hooks = vars(connection).get("_taskraft_hooks") or _ConnectionHooks(connection)
        connection.on_commit(_CommitCallback(hooks, transaction.savepoint, functools.partial(committed, transaction), robust), robust)


class _ConnectionHooks:
    """Wraps two methods of a connection, to run code after its commit callbacks and after a savepoint is released.

    Django has no hook for either moment.
    """

    def __init__(self, connection: Any) -> None:
        # The errors of failed submits while the connection runs its callbacks, and None at other times.
        self.errors: list[Exception] | None = None
        self._connection = connection
        self._release_savepoint = connection.savepoint_commit
        self._run_commit_hooks = connection.run_and_clear_commit_hooks
        connection.savepoint_commit = self._savepoint_commit
        connection.run_and_clear_commit_hooks = functools.partial(self._run_all, [self._after_commit])
        connection._taskraft_hooks = self

    def _run_all(self, callbacks: Sequence[Callable[[], None]]) -> None:
        """Runs all callbacks, and only then raises the error of the first failed submit.

        Raising earlier would make Django skip the remaining callbacks.
        """
        outer_errors = self.errors
        errors: list[Exception] = []
        self.errors = errors
        try:
            for callback in callbacks:
                callback()
        finally:
            self.errors = outer_errors
        if errors:
            raise errors[0]

    def _after_commit(self) -> None:
        """Runs Django's commit callbacks. If an application's callback raises, the remaining submits are still sent."""
        entries = self._connection.run_on_commit  # Django removes each entry from this list before it calls the entry.
        try:
            self._run_commit_hooks()
        except Exception:
            for _, callback, _ in entries:
                if isinstance(callback, _CommitCallback):
                    with contextlib.suppress(TaskraftError):  # `postponed` has already logged the error.
                        callback()
            raise

    def _savepoint_commit(self, savepoint: str) -> None:
        self._release_savepoint(savepoint)
        entries = self._connection.run_on_commit
        due = [entry[1] for entry in entries if isinstance(entry[1], _CommitCallback) and entry[1].savepoint == savepoint]
        if due:
            entries[:] = [entry for entry in entries if entry[1] not in due]
            self._run_all(due)


class _CommitCallback:
    """One submit's entry in a connection's on_commit list."""

    def __init__(self, hooks: _ConnectionHooks, savepoint: str | None, committed: Callable[[], None], robust: bool) -> None:
        self.savepoint = savepoint
        self._robust = robust
        self._hooks = hooks
        self._committed = committed

    def __call__(self) -> None:
        try:
            self._committed()
        except Exception as e:
            # `errors` is None when Django's captureOnCommitCallbacks calls this callback directly.
            if self._robust or self._hooks.errors is None:
                raise
            self._hooks.errors.append(e)


class _Uncommitted(Submitted[R]):
    """The handle of a task whose submit waits for a commit. Using the handle before the commit raises TaskraftError."""

    def __init__(self, kind: str) -> None:
        self._kind = kind

    def _become(self, task: Submitted[R]) -> None:
        """Turns this object into the handle that the submit has returned.

        The class is copied too, as test modes use a subclass.
        """
        self.__dict__ = task.__dict__
        self.__class__ = type(task)  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"<task of kind {self._kind}, not submitted>"

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        raise TaskraftError(
            f"the task of kind {self._kind} is submitted only when its transaction commits: use the handle after the atomic "
            "block, or submit immediately with taskraft.client().submit_sync(task.call(…))"
        )
