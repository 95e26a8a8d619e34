"""Implements the transactional outbox for SQLAlchemy. Applications import its functions from `taskraft.sqlalchemy`."""

from __future__ import annotations

from collections.abc import Awaitable
from typing import TYPE_CHECKING, Any, overload

from sqlalchemy import event, text
from sqlalchemy.engine import Connection
from sqlalchemy.orm import Session, SessionTransaction, scoped_session

from .._client import outbox
from .._client.client import client, in_test_mode
from .._tasks.call import Call

if TYPE_CHECKING:  # At run time, this import would need greenlet.
    from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession, async_scoped_session

_INSERT = text("INSERT INTO taskraft_outbox (task) VALUES (:task)")


def create_outbox(connection: Connection) -> None:
    """Creates the table `taskraft_outbox`, if it does not exist.

    Args:
        connection: A connection to PostgreSQL, MySQL, MariaDB or SQLite. In an Alembic migration, pass `op.get_bind()`.

    Raises:
        ValueError: If the database is of another kind.
    """
    database = "mysql" if connection.dialect.name == "mariadb" else connection.dialect.name
    connection.exec_driver_sql(outbox.schema(database))


@overload
def submit_to_outbox(session: Session | scoped_session[Any] | Connection, call: Call[Any]) -> None: ...
@overload
def submit_to_outbox(session: AsyncSession | async_scoped_session[Any] | AsyncConnection, call: Call[Any]) -> Awaitable[None]: ...
def submit_to_outbox(session: Any, call: Call[Any]) -> Awaitable[None] | None:
    """Inserts a task into the outbox table, so that the task exists if and only if the session's transaction commits.

    The relay `taskraft-outbox` reads the table and submits the task. `create_outbox` creates the table. A test mode has
    no relay, so there the task is submitted when the transaction commits.

    Args:
        session: A session, a scoped session or a connection, either blocking or asynchronous.
        call: The task to submit, such as `welcome.call(to)`.

    Returns:
        `None`, or for an asynchronous session or connection, an awaitable that you must await.

    Raises:
        TypeError: If `call` is not a `Call`.
        ValueError: If the call has the option `after_items`.
        Refused: If the call is invalid or its payload is too large.

    Example:
        ```python
        from sqlalchemy import create_engine
        from sqlalchemy.orm import Session

        import taskraft
        from taskraft.sqlalchemy import create_outbox, submit_to_outbox

        engine = create_engine("sqlite:///shop.db")
        with engine.begin() as connection:
            create_outbox(connection)

        with Session(engine) as session, session.begin():
            submit_to_outbox(session, taskraft.call("welcome", {"to": "ada@example.org"}))
        ```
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
    """Replaces the outbox and its relay in a test mode: holds one session's calls, and submits them after the commit."""

    def __init__(self) -> None:
        # The calls by the transaction or savepoint in which they were added.
        self._calls: dict[SessionTransaction | None, list[Call[Any]]] = {}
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
        """Records the commit without submitting yet, because an inline handler could not use the session at this point."""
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
    """Submits a call in a test mode just before the connection commits, because a Connection has no after-commit event."""
    transaction = connection.get_transaction() or connection.begin()

    def submit(_: Connection) -> None:
        if connection.get_transaction() is transaction:
            client().submit_sync(call)

    event.listen(connection, "commit", submit, once=True)
