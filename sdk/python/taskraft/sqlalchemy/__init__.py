"""The integration with SQLAlchemy.

Applications use create_outbox and submit_to_outbox. The rest of the module watches transactions around steps and waits. A worker
installs that if the application has imported sqlalchemy.
"""

from __future__ import annotations

import contextlib
import weakref
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from sqlalchemy import event
from sqlalchemy.engine import Engine
from sqlalchemy.orm import Session
from sqlalchemy.pool import Pool

from .._handler import hooks
from .._workflow.context import inside, of_attempt
from .._workflow.protocols import HandlerRun
from .._workflow.resources import FindOpenWrite, Library, is_write, libraries
from ._outbox import create_outbox as create_outbox
from ._outbox import submit_to_outbox as submit_to_outbox


@dataclass(eq=False)
class _Transaction:
    """The open transaction of a Connection or a Session."""

    step: str  # in which it began
    writers: set[str] = field(default_factory=set)  # the steps that have executed a change in it
    savepoints: list[set[str]] = field(default_factory=list)  # writers, when each open savepoint began


class _Handler:
    """What one run of a handler holds."""

    def __init__(self) -> None:
        self.borrowed: set[int] = set()  # from pools, by the ids of their records
        self.owners: dict[weakref.ref[Any], _Transaction] = {}

    def transactions(self) -> list[tuple[Any, _Transaction]]:
        return [(owner, found) for ref, found in self.owners.copy().items() if (owner := ref()) is not None]


_handlers: weakref.WeakKeyDictionary[HandlerRun, _Handler] = weakref.WeakKeyDictionary()
_borrowers: weakref.WeakValueDictionary[int, _Handler] = weakref.WeakValueDictionary()


def install() -> None:
    """Listens to all engines and sessions, also in pool processes. It can be called again."""
    hooks.on_process_start(install)
    if any(isinstance(library, _SQLAlchemy) for library in libraries):
        return
    libraries.append(_SQLAlchemy())
    event.listen(Pool, "checkout", _checkout)
    event.listen(Pool, "checkin", _checkin)
    event.listen(Engine, "begin", _begin)
    event.listen(Engine, "after_cursor_execute", _execute)
    event.listen(Engine, "commit", _end)
    event.listen(Engine, "rollback", _end)
    event.listen(Engine, "savepoint", _begin_savepoint)
    event.listen(Engine, "release_savepoint", lambda connection, *_: _end_savepoint(connection, is_rollback=False))
    event.listen(Engine, "rollback_savepoint", lambda connection, *_: _end_savepoint(connection, is_rollback=True))
    event.listen(Session, "after_transaction_create", lambda session, one: _begin(session) if one.parent is None else None)
    event.listen(Session, "after_transaction_end", lambda session, one: _end(session) if one.parent is None else None)


def _running() -> _Handler | None:
    steps = of_attempt.get(None)
    return None if steps is None else _handlers.get(steps) or _handlers.setdefault(steps, _Handler())


def _checkout(connection: Any, record: Any, proxy: Any) -> None:
    if handler := _running():
        handler.borrowed.add(id(record))
        _borrowers[id(record)] = handler


def _checkin(connection: Any, record: Any) -> None:
    if handler := _borrowers.pop(id(record), None):
        handler.borrowed.discard(id(record))


def _begin(owner: Any) -> None:
    if (handler := _running()) and not getattr(owner, "_is_autocommit_isolation", bool)():
        handler.owners[weakref.ref(owner)] = _Transaction(inside.get())


def _transaction_of(owner: Any) -> _Transaction | None:
    handler = _running()
    return None if handler is None else handler.owners.get(weakref.ref(owner))


def _execute(connection: Any, cursor: Any, statement: str, parameters: Any, context: Any, many: bool) -> None:
    if inside.get() and is_write(statement) and (transaction := _transaction_of(connection)):
        if getattr(connection.connection, "autocommit", False) is not True:
            transaction.writers.add(inside.get())


def _begin_savepoint(connection: Any, name: str | None) -> None:
    if transaction := _transaction_of(connection):
        transaction.savepoints.append(set(transaction.writers))


def _end_savepoint(connection: Any, is_rollback: bool) -> None:
    if (transaction := _transaction_of(connection)) and transaction.savepoints:
        writers = transaction.savepoints.pop()
        if is_rollback:
            transaction.writers = writers


def _end(owner: Any) -> None:
    if handler := _running():
        handler.owners.pop(weakref.ref(owner), None)


def _unflushed(owner: Any) -> set[int]:
    if not isinstance(owner, Session):
        return set()
    return set(map(id, (*owner.new, *filter(owner.is_modified, owner.dirty), *owner.deleted)))


class _SQLAlchemy(Library):
    @contextlib.contextmanager
    def step(self, steps: HandlerRun, name: str) -> Iterator[FindOpenWrite]:
        def reachable() -> list[tuple[Any, _Transaction]]:  # not those of steps that run beside it
            found = _handlers[steps].transactions() if steps in _handlers else []
            return [(owner, transaction) for owner, transaction in found if transaction.step in ("", name) or steps.running == 1]

        def has_open_write() -> bool:
            return any(name in one.writers or _unflushed(owner) - before.get(one, set()) for owner, one in reachable())

        before = {transaction: _unflushed(owner) for owner, transaction in reachable()}
        yield has_open_write

    async def release(self, steps: HandlerRun, blocking: bool) -> bool:
        return steps not in _handlers or not _handlers[steps].borrowed
