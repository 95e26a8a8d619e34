"""The handlers that stay alive, without a slot, while their tasks are suspended."""

from __future__ import annotations

import copy
import functools
import inspect
import threading
import time
from collections.abc import Callable
from typing import Any, NamedTuple

from ..background import leave_pool
from ..durations import seconds
from .attempt import Attempt
from .heart import Heart
from .identity import Identity
from .report import Report, released, suspended
from .table import Table

MAX_THREADS = 256  # of kept `def` handlers
GRACE = 10.0  # seconds for which a handler waits for an assignment that is due
BLOCKED = 0.1  # seconds in middleware after which an attempt may be waiting for a permit of a kept handler
PAUSE = 10.0  # seconds for which no handler is kept after that


class _Entry(NamedTuple):
    attempt: Attempt
    until: float
    on_thread: bool


class Kept:
    """The kept handlers of a worker in one cluster. Many threads may use it.

    A handler holds one Attempt for its whole run. A copy reports each suspension, and the original
    takes the place of the attempt that resumes it.
    """

    def __init__(self, me: Identity, table: Table, heart: Heart, finish: Callable[[Attempt, Report], None], most: int) -> None:
        self._me, self._table, self._heart, self._finish, self._most = me, table, heart, finish, most
        self._changed = threading.Condition()
        self._entries: dict[int, _Entry] = {}  # by task
        self._threads = 0
        self._paused_until = 0.0
        self._detached: set[Attempt] = set()  # kept, or discarded and still unwinding

    def has_room(self, attempt: Attempt) -> bool:
        """Reports whether the handler of an attempt can be kept."""
        if attempt.stopping or attempt.assignment.get("no_keep") or "broadcast" in attempt.assignment:
            return False
        if time.monotonic() < self._paused_until:
            return False
        return len(self._entries) < self._most and (self._threads < MAX_THREADS or not _on_thread(attempt))

    def keep(self, attempt: Attempt, suspend: dict[str, Any]) -> bool:
        """Reports a suspension and frees its slot. Call it on the handler's thread. False: nothing was done."""
        entry = _Entry(attempt, time.monotonic() + seconds(suspend["keep"]) + GRACE, _on_thread(attempt))
        if self._me.check_children(suspend["start"]):
            return False
        with self._changed:
            ended = copy.copy(attempt)
            if not self.has_room(attempt) or attempt.task in self._entries or not self._table.replace(ended):
                return False
            ended.on_stop(functools.partial(self.discard, attempt.task, attempt.fence))
            attempt._detach()
            self._entries[attempt.task] = entry
            self._threads += entry.on_thread
            self._detached.add(attempt)
        if entry.on_thread:
            leave_pool()
        self._finish(ended, suspended(ended, suspend))
        return True

    def resume(self, attempts: list[Attempt]) -> list[Attempt]:
        """Continues the handlers that new attempts resume, and returns the attempts that need a new run."""
        fresh = []
        for new in attempts:
            resumes = int(new.assignment.get("resumes", 0))
            if resumes and self._continue(new, resumes):
                continue
            if entry := self._entries.get(new.task):
                self.discard(new.task, entry.attempt.fence)
            if resumes:  # it has only a part of the history
                self._table.finish(new, released(new))
            else:
                fresh.append(new)
        return fresh

    def _continue(self, new: Attempt, fence: int) -> bool:
        with self._changed:
            entry = self._entries.get(new.task)
            if entry is None or entry.attempt.stopping or (attempt := self._remove(new.task, fence)) is None:
                return False
            self._detached.remove(attempt)
            attempt._follow(new.assignment)
            self._table.replace(attempt)
        new.on_stop(lambda: attempt.stop(new.stopping))  # another thread may have found it in the table
        self._heart.standby.cover([attempt])
        attempt.steps.suspension.resume(new.assignment)
        return True

    def _remove(self, task: int, fence: int) -> Attempt | None:
        with self._changed:
            if (entry := self._entries.get(task)) is None or entry.attempt.fence != fence:
                return None
            del self._entries[task]
            self._threads -= entry.on_thread
            return entry.attempt

    def discard(self, task: int, fence: int) -> None:
        """Has the handler unwind that this attempt has kept, unless another has resumed it."""
        if (attempt := self._remove(task, fence)) is not None:
            attempt.steps.suspension.discard()

    def expire(self, now: float) -> None:
        """Discards the handlers whose assignments are overdue, and all handlers if middleware blocks an attempt."""
        if self._entries and any(now - attempt._entering > BLOCKED for attempt in self._table.running()):
            self._paused_until = now + PAUSE
            self._discard_all()
        with self._changed:
            overdue = [(task, entry.attempt.fence) for task, entry in self._entries.items() if entry.until <= now]
        for task, fence in overdue:
            self.discard(task, fence)

    def ended(self, attempt: Attempt) -> bool:
        """Notes the end of a handler. True: it has no attempt, so there is nothing to report."""
        with self._changed:
            if attempt not in self._detached:
                return False
            self._remove(attempt.task, attempt.fence)
            self._detached.remove(attempt)
            self._changed.notify_all()
            return True

    def close(self) -> None:
        """Discards all handlers, and keeps no more."""
        with self._changed:
            self._most = 0
        self._discard_all()

    def _discard_all(self) -> None:
        """Also wakes the tasks, because a branch may have had more to do."""
        with self._changed:
            entries = list(self._entries.values())
        for entry in entries:
            with entry.attempt.steps.lock:
                entry.attempt.steps.suspension.wake()
            self.discard(entry.attempt.task, entry.attempt.fence)

    def wait_unwound(self, timeout: float) -> bool:
        """Waits until the discarded handlers have ended."""
        with self._changed:
            return self._changed.wait_for(lambda: not self._detached, timeout)


def _on_thread(attempt: Attempt) -> bool:
    return not inspect.iscoroutinefunction(attempt.handler.function)
