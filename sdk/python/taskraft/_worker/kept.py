"""Manages kept handlers, which stay in memory without occupying a slot while their tasks are suspended.

A kept handler continues where it stopped when its task resumes, which avoids a replay. Dropping a kept handler unwinds
it and frees its memory.

A suspension may interrupt work that a handler does outside its steps. The task then gets a second run, which is a
replay with higher time limits (see _workflow/allowance.py).
"""

from __future__ import annotations

import copy
import functools
import inspect
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NamedTuple

from .._transport.background import leave_pool
from .._transport.size_limits import decoded_size
from .attempt import Attempt
from .handler_reports import HandlerReporter
from .heart import Heart
from .identity import Identity
from .report import Report, released, suspended
from .slot_holders import SlotHolders
from .table import Table

# The most `def` handlers that stay in memory while their tasks are suspended. Each of them occupies a thread.
MAX_THREADS = 256
# A second run (a replay with higher time limits) counts as at least this many bytes of `max_kept_bytes`. `max_kept`
# does not apply to second runs, so only this minimum limits their number.
SECOND_RUN_BYTES = 8 << 10
# How often, in seconds, the worker asks the masters whether the tasks of its suspended handlers have finished.
CHECK_INTERVAL = 2.0
# Seconds in middleware after which an attempt counts as blocked. The attempt may be waiting for a lock or a semaphore
# that a suspended handler still holds.
BLOCKED = 0.1
# After an attempt was blocked in middleware, no suspended handler is kept in memory for this many seconds. Such a
# handler could hold the middleware's lock again.
PAUSE = 10.0


class KeptLimits(NamedTuple):
    """The limits on the suspended handlers that stay in memory: the options `max_kept` and `max_kept_bytes`."""

    handlers: int
    size: int


@dataclass(slots=True)
class _KeptHandler:
    attempt: Attempt
    fence: int
    size: int
    on_thread: bool
    # The part of `size`, in bytes, that is buffered output which the handler has written since its suspension.
    output_size: int = 0


class _HandlerSet:
    """Suspended handlers that stay in memory, by task ID and oldest first, with their total size and number of threads."""

    def __init__(self) -> None:
        self.by_task: dict[int, _KeptHandler] = {}
        self.size = 0
        self.threads = 0

    def add(self, handler: _KeptHandler) -> None:
        self.by_task[handler.attempt.task] = handler
        self.size += handler.size
        self.threads += handler.on_thread

    def remove(self, task: int) -> None:
        if handler := self.by_task.pop(task, None):
            self.size -= handler.size
            self.threads -= handler.on_thread

    def measure_output(self) -> None:
        for handler in self.by_task.values():
            if handler.attempt.output is not None:
                growth = handler.attempt.output.buffered - handler.output_size
                handler.output_size += growth
                handler.size += growth
                self.size += growth


class Kept:
    """Keeps a worker's handlers in memory while their tasks are suspended, so that the tasks resume without a replay.

    One instance serves one cluster. This class is thread-safe.

    A handler holds the same Attempt object for its whole run. A copy of that object reports each suspension. When the
    task resumes, the original object replaces the new attempt in the worker's table.

    Second runs, which are replays with higher time limits, are evicted only if their output exceeds the memory limit.
    They may use half of the bytes and half of the threads.
    """

    def __init__(self, me: Identity, table: Table, heart: Heart, finish: Callable[[Attempt, Report], None], limits: KeptLimits) -> None:
        self._me = me
        self._table = table
        self._heart = heart
        self._finish = finish
        self._limits = limits
        self.reporter = HandlerReporter(me, self.discard)
        self._slot_holders = SlotHolders(table.slots, lambda task, fence: self.reporter.report(task, fence, {"resume": True}))
        self._changed = threading.Condition()
        self._first_runs = _HandlerSet()
        self._second_runs = _HandlerSet()
        # The attempts whose handlers are in memory without a slot. Each handler is either waiting for its task to
        # resume, or is being unwound.
        self._detached: set[Attempt] = set()
        self._paused_until = 0.0
        self._next_check = 0.0
        self._closed = False

    def has_room(self, attempt: Attempt) -> bool:
        """Reports whether a handler can stay in memory while its task is suspended, if necessary by evicting older
        handlers.
        """
        if attempt._stopping or attempt.assignment.get("no_keep") or "broadcast" in attempt.assignment:
            return False
        if self._closed or not self._limits.handlers or time.monotonic() < self._paused_until:
            return False
        size = self._second_runs.size + _size_of(attempt)
        if not _is_second_run(attempt):
            return size <= self._limits.size
        return size <= self._limits.size // 2 and self._second_runs.threads + _on_thread(attempt) <= MAX_THREADS // 2

    def may_hold_slot(self, attempt: Attempt) -> bool:
        """Reports whether a handler may wait in its slot instead of being suspended.

        This applies to a second run (a replay with higher time limits) that cannot stay in memory without a slot.
        """
        return self._slot_holders.admit(attempt)

    def keep(self, attempt: Attempt, suspend: dict[str, Any]) -> bool:
        """Keeps a suspended handler in memory, reports the suspension to the masters, and frees the handler's slot.

        Call this method on the handler's thread. Returns False, and does nothing, if the handler cannot be kept.
        """
        handler = _KeptHandler(attempt, attempt.fence, _size_of(attempt), _on_thread(attempt))
        if self._me.check_children(suspend["start"]):
            return False
        with self._changed:
            ended = copy.copy(attempt)
            if not self.has_room(attempt) or self._find(attempt.task) or not self._table.replace(ended):
                return False
            ended.on_stop(functools.partial(self.discard, attempt.task, attempt.fence))
            attempt._detach()
            report = suspended(ended, suspend)
            handlers = self._second_runs if _is_second_run(attempt) else self._first_runs
            handlers.add(handler)
            self._detached.add(attempt)
            evicted = self._evict()
        for old in evicted:
            old.steps.suspension.discard()
        if handler.on_thread:
            leave_pool()
        self._slot_holders.leave(attempt)
        self._finish(ended, report)
        return True

    def _evict(self) -> list[Attempt]:
        """Removes the oldest handlers until the limits are met, and returns their attempts.

        The caller must hold the lock, and must discard the handlers after releasing the lock.
        """
        first, second = self._first_runs, self._second_runs
        evicted: list[Attempt] = []
        while True:
            if len(first.by_task) > self._limits.handlers or first.size + second.size > self._limits.size:
                # Evict ordinary handlers first. Second runs (replays with higher time limits) had room when they were
                # added, so they exceed the limit only if they have written output since.
                oldest = next(iter((first.by_task or second.by_task).values()))
            elif first.threads + second.threads > MAX_THREADS:
                oldest = next(handler for handler in first.by_task.values() if handler.on_thread)
            else:
                return evicted
            self._remove(oldest.attempt.task, oldest.fence)
            self.reporter.report(oldest.attempt.task, oldest.fence, oldest.attempt.steps.suspension.drop_report(expired=False))
            evicted.append(oldest.attempt)

    def resume(self, attempts: list[Attempt]) -> list[Attempt]:
        """Hands each new attempt to its task's suspended handler, if that handler is still in memory.

        Returns the attempts whose handlers must be started from the beginning.
        """
        fresh = []
        for new in attempts:
            resumes = int(new.assignment.get("resumes", 0))
            if resumes and self._continue(new, resumes):
                continue
            if self._detached and (outdated := self._find(new.task)):
                self.discard(new.task, outdated.fence)
            if resumes:  # the assignment has only part of the history, so it cannot be replayed
                self._table.finish(new, released(new))
            else:
                fresh.append(new)
        return fresh

    def _continue(self, new: Attempt, fence: int) -> bool:
        with self._changed:
            handler = self._find(new.task)
            if handler is None or handler.fence != fence or handler.attempt._stopping:
                return False
            attempt = handler.attempt
            self._remove(new.task, fence)
            self._detached.remove(attempt)
            attempt._follow(new.assignment)
            self._table.replace(attempt)
        new.on_stop(lambda: attempt.stop(new._stopping))  # another thread may already have found `new` in the table
        self._heart.standby.cover([attempt])
        attempt.steps.suspension.resume(new.assignment)
        return True

    def _find(self, task: int) -> _KeptHandler | None:
        return self._first_runs.by_task.get(task) or self._second_runs.by_task.get(task)

    def _all(self) -> list[_KeptHandler]:
        with self._changed:
            return [*self._first_runs.by_task.values(), *self._second_runs.by_task.values()]

    def _remove(self, task: int, fence: int) -> Attempt | None:
        with self._changed:
            handler = self._find(task)
            if handler is None or handler.fence != fence:
                return None
            self._first_runs.remove(task)
            self._second_runs.remove(task)
            return handler.attempt

    def drop(self, task: int, fence: int, expired: bool) -> None:
        """Unwinds a suspended handler to free its memory, and tells the masters that the handler is gone.

        `expired` means that the handler has used up the time for which it may be kept.
        """
        with self._changed:
            attempt = self._remove(task, fence)
            if attempt is None:
                return
            news = attempt.steps.suspension.drop_report(expired)
            if self._closed and "cut_off" in news:  # another worker can take over at once
                news["resume"] = True
            self.reporter.report(task, fence, news)
        attempt.steps.suspension.discard()

    def discard(self, task: int, fence: int) -> None:
        """Unwinds a suspended handler without telling the masters. Use it if the masters no longer expect the handler."""
        attempt = self._remove(task, fence)
        if attempt is not None:
            attempt.steps.suspension.discard()

    def expire(self, now: float) -> None:
        """Unwinds the suspended handlers that have stayed in memory for too long.

        If a running attempt is blocked in middleware, this method also unwinds the handlers that may hold the lock it
        needs.
        """
        handlers = self._all()
        blocking = bool(handlers) and any(now - attempt._entering > BLOCKED for attempt in self._table.running())
        if blocking:
            self._paused_until = now + PAUSE
        for handler in handlers:
            suspension = handler.attempt.steps.suspension
            if suspension.is_overdue(now, blocking):
                self.drop(handler.attempt.task, handler.fence, expired=True)
        if now >= self._next_check:
            self._next_check = now + CHECK_INTERVAL
            self._check(now)

    def _check(self, now: float) -> None:
        with self._changed:
            self._first_runs.measure_output()
            self._second_runs.measure_output()
            evicted = self._evict()
        for attempt in evicted:
            attempt.steps.suspension.discard()
        # Skip recently suspended handlers, so that a short wait costs no request.
        waiting = [(h.attempt.task, h.fence) for h in self._all() if now - h.attempt.steps.suspension.since > CHECK_INTERVAL / 2]
        if waiting:
            self.reporter.ask_about(waiting)
        self._slot_holders.wake_next()  # the last task that was woken may have gone to another worker

    def ended(self, attempt: Attempt) -> bool:
        """Records that a handler has finished.

        Returns True if the handler ended while its task was suspended. The caller then has nothing to report, because
        the attempt has already reported the suspension.
        """
        self._slot_holders.leave(attempt)
        if attempt not in self._detached:  # needs no lock, because only the handler itself adds its attempt
            return False
        with self._changed:
            if attempt not in self._detached:
                return False
            unexpected = self._remove(attempt.task, attempt.fence)
            if unexpected is not None:
                self.reporter.report(attempt.task, attempt.fence, {"cut_off": True, "resume": True})
            self._detached.remove(attempt)
            self._changed.notify_all()
            return True

    def close(self) -> None:
        """Unwinds all suspended handlers that are in memory, and keeps no further handlers."""
        with self._changed:
            self._closed = True
        for handler in self._all():
            self.drop(handler.attempt.task, handler.fence, expired=False)

    def wait_unwound(self, timeout: float) -> bool:
        """Waits up to `timeout` seconds until all suspended handlers have finished unwinding. Returns True if they
        have.
        """
        with self._changed:
            return self._changed.wait_for(lambda: not self._detached, timeout)


def _is_second_run(attempt: Attempt) -> bool:
    return attempt.steps.suspension.allowance.second_run


def _size_of(attempt: Attempt) -> int:
    size = decoded_size(attempt.assignment.get("payload", "")) + attempt.steps.history.memory()
    return max(size, SECOND_RUN_BYTES) if _is_second_run(attempt) else size


def _on_thread(attempt: Attempt) -> bool:
    return not inspect.iscoroutinefunction(attempt.handler.function)
