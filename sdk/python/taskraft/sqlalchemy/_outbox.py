"""The transactional outbox for SQLAlchemy. Applications import its functions from taskraft.sqlalchemy."""

from __future__ import annotations

from collections.abc import Awaitable
from typing import TYPE_CHECKING, Any, overload

from sqlalchemy import event, text
from sqlalchemy.engine import Connection
from sqlalchemy.orm import Session, SessionTransaction, scoped_session

from .._client import outbox
from .._client.client import client, in_test_mode
from .._tasks.call import Call

if TYPE_CHECKING:  # importing it needs greenlet
    from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession, async_scoped_session

_INSERT = text("INSERT INTO taskraft_outbox (task) VALUES (:task)")


def create_outbox(connection: Connection) -> None:
    """Creates the outbox table if it does not exist. In an Alembic migration, pass op.get_bind()."""
    database = "mysql" if connection.dialect.name == "mariadb" else connection.dialect.name
    connection.exec_driver_sql(outbox.schema(database))


@overload
def submit_to_outbox(session: Session | scoped_session[Any] | Connection, call: Call[Any]) -> None: ...
@overload
def submit_to_outbox(session: AsyncSession | async_scoped_session[Any] | AsyncConnection, call: Call[Any]) -> Awaitable[None]: ...
def submit_to_outbox(session: Any, call: Call[Any]) -> Awaitable[None] | None:
    """Inserts a task into the outbox, so that it exists if and only if the session's transaction commits.

    session may also be a connection. If it is asynchronous, await the result. The relay taskraft-outbox submits the task.
    """
    outbox.check_call(call)
    if callable(session):  # a scoped session, such as Flask-SQLAlchemy's db.session
        session = session()
    if hasattr(session, "run_sync"):
        inserted: Awaitable[None] = session.run_sync(submit_to_outbox, call)
        return inserted
    if not in_test_mode():
        outbox.submit_row(call, lambda task: session.execute(_INSERT, {"task": task}))
    elif isinstance(session, Session):
        _UncommittedCalls.of(session).add(session, call)
    else:
        _submit_at_commit(session, call)
    return None


class _UncommittedCalls:
    """Stands in for the outbox and its relay in a test mode, for one session."""

    def __init__(self) -> None:
        self._calls: dict[SessionTransaction | None, list[Call[Any]]] = {}  # by transaction or savepoint
        self._committed: SessionTransaction | None = None

    @classmethod
    def of(cls, session: Session) -> _UncommittedCalls:
        calls: _UncommittedCalls | None = session.info.get(cls)
        if calls is None:
            calls = session.info[cls] = cls()
            event.listen(session, "after_commit", calls._after_commit)
            event.listen(session, "after_transaction_end", calls._after_transaction_end)
        return calls

    def add(self, session: Session, call: Call[Any]) -> None:
        transaction = _innermost_transaction(session) or session.begin()
        self._calls.setdefault(transaction, []).append(call)

    def _after_commit(self, session: Session) -> None:
        """Only records the commit, because an inline handler could not use the session yet."""
        self._committed = _innermost_transaction(session)

    def _after_transaction_end(self, session: Session, transaction: SessionTransaction) -> None:
        calls = self._calls.pop(transaction, [])
        parent = transaction.parent
        if transaction is not self._committed:
            return
        if parent is not None:
            self._calls.setdefault(parent, []).extend(calls)
            return
        for call in calls:
            client().submit_sync(call)


def _innermost_transaction(session: Session) -> SessionTransaction | None:
    return session.get_nested_transaction() or session.get_transaction()


def _submit_at_commit(connection: Connection, call: Call[Any]) -> None:
    """Submits a call in a test mode, just before the commit: a connection has no event after it."""
    transaction = connection.get_transaction() or connection.begin()

    def submit(_: Connection) -> None:
        if connection.get_transaction() is transaction:
            client().submit_sync(call)

    event.listen(connection, "commit", submit, once=True)
