"""Integrates Taskraft with SQLAlchemy.

Applications use `create_outbox` and `submit_to_outbox`. The rest of this module tracks transactions and connections
around the steps and waits of a workflow, for example to detect a step that returns with uncommitted writes. A worker
installs the tracking if the application has imported `sqlalchemy`.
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

    step: str  # the step in which the transaction started, or "" if it started outside any step
    writers: set[str] = field(default_factory=set)  # the steps that have executed a write in the transaction
    # For each open savepoint, a copy of `writers` from the time when the savepoint was created.
    savepoints: list[set[str]] = field(default_factory=list)


class _HandlerResources:
    """The connections and transactions that one run of a handler holds."""

    def __init__(self) -> None:
        # The connections that are checked out of pools, as the id() of each connection record.
        self.borrowed: set[int] = set()
        self.owners: dict[weakref.ref[Any], _Transaction] = {}

    def transactions(self) -> list[tuple[Any, _Transaction]]:
        return [(owner, found) for ref, found in self.owners.copy().items() if (owner := ref()) is not None]


_handlers: weakref.WeakKeyDictionary[HandlerRun, _HandlerResources] = weakref.WeakKeyDictionary()
_borrowers: weakref.WeakValueDictionary[int, _HandlerResources] = weakref.WeakValueDictionary()


def install() -> None:
    """Starts tracking all engines and sessions, in this process and in pool processes.

    A worker calls this function by itself if `sqlalchemy` is imported. Calling it again is harmless.
    """
    hooks.on_process_start(install)
    if any(isinstance(library, _SQLAlchemy) for library in libraries):
        return
    libraries.append(_SQLAlchemy())
    event.listen(Pool, "checkout", _on_checkout)
    event.listen(Pool, "checkin", _on_checkin)
    event.listen(Engine, "begin", _on_begin)
    event.listen(Engine, "after_cursor_execute", _on_execute)
    event.listen(Engine, "commit", _on_end)
    event.listen(Engine, "rollback", _on_end)
    event.listen(Engine, "savepoint", _begin_savepoint)
    event.listen(Engine, "release_savepoint", lambda connection, *_: _end_savepoint(connection, is_rollback=False))
    event.listen(Engine, "rollback_savepoint", lambda connection, *_: _end_savepoint(connection, is_rollback=True))
    event.listen(Session, "after_transaction_create", lambda session, one: _on_begin(session) if one.parent is None else None)
    event.listen(Session, "after_transaction_end", lambda session, one: _on_end(session) if one.parent is None else None)


def _current_resources() -> _HandlerResources | None:
    steps = of_attempt.get(None)
    return None if steps is None else _handlers.get(steps) or _handlers.setdefault(steps, _HandlerResources())


def _on_checkout(connection: Any, record: Any, proxy: Any) -> None:
    if handler := _current_resources():
        handler.borrowed.add(id(record))
        _borrowers[id(record)] = handler


def _on_checkin(connection: Any, record: Any) -> None:
    if handler := _borrowers.pop(id(record), None):
        handler.borrowed.discard(id(record))


def _on_begin(owner: Any) -> None:
    if (handler := _current_resources()) and not getattr(owner, "_is_autocommit_isolation", bool)():
        handler.owners[weakref.ref(owner)] = _Transaction(inside.get())


def _transaction_of(owner: Any) -> _Transaction | None:
    handler = _current_resources()
    return None if handler is None else handler.owners.get(weakref.ref(owner))


def _on_execute(connection: Any, cursor: Any, statement: str, parameters: Any, context: Any, many: bool) -> None:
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


def _on_end(owner: Any) -> None:
    if handler := _current_resources():
        handler.owners.pop(weakref.ref(owner), None)


def _unflushed_object_ids(owner: Any) -> set[int]:
    if not isinstance(owner, Session):
        return set()
    return set(map(id, (*owner.new, *filter(owner.is_modified, owner.dirty), *owner.deleted)))


class _SQLAlchemy(Library):
    @contextlib.contextmanager
    def step(self, steps: HandlerRun, name: str) -> Iterator[FindOpenWrite]:
        def reachable() -> list[tuple[Any, _Transaction]]:  # without the transactions of concurrent steps
            found = _handlers[steps].transactions() if steps in _handlers else []
            return [(owner, transaction) for owner, transaction in found if transaction.step in ("", name) or steps.running == 1]

        def has_open_write() -> bool:
            return any(name in one.writers or _unflushed_object_ids(owner) - before.get(one, set()) for owner, one in reachable())

        before = {transaction: _unflushed_object_ids(owner) for owner, transaction in reachable()}
        yield has_open_write

    async def release(self, steps: HandlerRun, blocking: bool) -> bool:
        return steps not in _handlers or not _handlers[steps].borrowed
