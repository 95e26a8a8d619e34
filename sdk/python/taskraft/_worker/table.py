"""What a worker holds: attempts that run, and reports that no master has confirmed."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Any

from .attempt import Attempt
from .identity import MAX_BYTES, MAX_REPORTS
from .report import Report, note_outcome


class Slots:
    """How many tasks a worker runs at once, and what takes its slots, for whichever cluster."""

    def __init__(self, count: int, shared: bool = False) -> None:
        self.count = count
        self.shared = shared  # by the tables of several clusters
        self.taken = 0  # guarded by lock, which is that of all these tables
        self.lock = threading.Lock()
        self.changed = threading.Condition(self.lock)

    def free(self) -> int:
        """Returns how many are free; below 0, more runs than there are. Called with the lock."""
        return self.count - self.taken


class Table:
    """The attempts of a worker in one cluster by their fences. Many threads may use it."""

    def __init__(self, slots: Slots) -> None:
        self._slots = slots
        self.slots, self.shared = slots.count, slots.shared
        self._changed = slots.changed
        self._reporter = threading.Condition(slots.lock)  # there is something to report
        self._running: dict[int, Attempt] = {}
        self._reports: list[tuple[Attempt, Report]] = []
        self._sending: list[tuple[Attempt, Report]] = []
        self._streamed: dict[int, tuple[Attempt, Report]] = {}  # that await their outcomes
        self._closed = False

    def take(self, attempts: list[Attempt]) -> list[Attempt]:
        """Adds attempts that were assigned, and returns those that are new."""
        with self._changed:
            known = {a.fence for a, _ in self._reports + self._sending}.union(self._streamed)
            new = [a for a in attempts if a.fence not in self._running and a.fence not in known]
            for a in new:
                self._running[a.fence] = a
                self._slots.taken += "broadcast" not in a.assignment  # that takes no slot
            return new

    def finish(self, attempt: Attempt, report: Report) -> None:
        """Notes how an attempt has ended, and has it reported."""
        with self._slots.lock:  # of _changed, and quicker to take directly
            if self._running.pop(attempt.fence, None) is None:
                return  # it was handed back before
            self._slots.taken -= "broadcast" not in attempt.assignment
            if not attempt._abandoned:
                self._reports.append((attempt, report))
            if len(self._reports) == 1:
                self._reporter.notify()
            self._changed.notify_all()

    def abandon(self, attempt: Attempt, report: Report) -> bool:
        """Reports an attempt whose handler hangs, and keeps its slot. False: it has just finished."""
        with self._changed:
            if attempt.fence not in self._running:
                return False
            attempt._abandoned = True
            self._reports.append((attempt, report))
            self._reporter.notify()
            self._changed.notify_all()
            return True

    def replace(self, attempt: Attempt) -> bool:
        """Puts an attempt in the place of the running one with its fence, if there is one."""
        with self._changed:
            if found := attempt.fence in self._running:
                self._running[attempt.fence] = attempt
            return found

    def runs(self, attempt: Attempt) -> bool:
        """Reports whether an attempt has been neither finished nor handed back."""
        return attempt.fence in self._running

    def running(self) -> list[Attempt]:
        """Returns the attempts whose handlers run."""
        with self._changed:
            return list(self._running.values())

    def abort(self, aborts: list[dict[str, Any]]) -> None:
        """Stops the attempts whose fences the masters have declared invalid."""
        for abort in aborts:
            if (attempt := self._running.get(int(abort["fence"]))) is not None:
                attempt.stop(abort.get("reason", "lost"))

    def held(self) -> list[str]:
        """Returns the fences of everything that no master has confirmed."""
        with self._changed:
            return self._held()

    def begun(self) -> list[int]:
        """Returns the fences that held does, without those of attempts that wait to begin."""
        with self._changed:
            waiting = {a.fence for a in self._running.values() if a._epoch is not None}
            return [fence for fence in map(int, self._held()) if fence not in waiting]

    def _held(self) -> list[str]:
        reports = (*self._reports, *self._sending, *self._streamed.values())
        ended = [a.assignment["fence"] for a, _ in reports if a.fence not in self._running]
        return [a.assignment["fence"] for a in self._running.values()] + ended

    def room(self) -> tuple[int, list[str]]:
        """Returns for how many tasks to ask, which may be none, and what is held.

        The masters know the slots and what holds them, so they may be asked for all, also ahead of
        time: they give what is free by then, and a broadcast in any case. Only of handlers that go
        on though their task was taken from them, and of other clusters, they know nothing.
        """
        with self._changed:
            most = self.slots
            if self._slots.shared or any(a._stopping for a in self._running.values()):
                most = max(self._slots.free(), 0)
            return most, self._held()

    def excess(self, new: list[Attempt]) -> list[Attempt]:
        """Returns those of the attempts just taken for which there is no slot."""
        with self._changed:
            tasks = [a for a in new if "broadcast" not in a.assignment]
            free = self._slots.free()
            return tasks[free:] if free < 0 else []

    def wait_free(self, timeout: float) -> bool:
        """Waits until a slot is free."""
        with self._changed:
            return self._changed.wait_for(lambda: self._slots.free() > 0, timeout)

    def next_reports(self) -> list[tuple[Attempt, Report]]:
        """Waits for reports and returns what fits into a request; none once all is over."""
        with self._changed:
            self._reporter.wait_for(lambda: self._reports or self._closed)
            size = count = 0
            for _, report in self._reports[:MAX_REPORTS]:
                size += report.size
                if count and size > MAX_BYTES:
                    break
                count += 1
            self._sending, self._reports = self._reports[:count], self._reports[count:]
            return self._sending

    def settled(self) -> None:
        """Notes that a master has answered the reports that were under way."""
        with self._changed:
            self._sending = []
            self._changed.notify_all()

    def streamed(self) -> None:
        """Notes that the reports that were under way have gone to the stream."""
        with self._changed:
            self._streamed.update((one[0].fence, one) for one in self._sending)
            self._sending = []

    def confirm(self, outcomes: list[dict[str, Any]]) -> None:
        """Notes that the stream has brought the outcomes of reports."""
        with self._changed:
            reports = [self._streamed.pop(int(outcome["fence"]), None) for outcome in outcomes]
            if not self._streamed:
                self._changed.notify_all()
        for report, outcome in zip(reports, outcomes, strict=True):
            if report is not None:
                note_outcome(*report, outcome.get("outcome", ""))

    def report_again(self) -> list[int]:
        """Queues the reports whose stream is lost, and returns their fences."""
        with self._changed:
            lost, self._streamed = self._streamed, {}
            self._reports[:0] = lost.values()
            self._reporter.notify()
            return list(lost)

    def close(self) -> None:
        """Ends next_reports, once nothing is left."""
        with self._changed:
            self._closed = True
            self._reporter.notify_all()

    def wait_idle(self, timeout: float, ignored: Callable[[Attempt], bool] = lambda _: False) -> bool:
        """Waits until no handler runs, apart from those that are ignored."""
        with self._changed:
            return self._changed.wait_for(lambda: all(map(ignored, self._running.values())), timeout)

    def wait_settled(self, timeout: float) -> bool:
        """Waits until the masters have every report."""
        with self._changed:
            return self._changed.wait_for(
                lambda: not (self._reports or self._sending or self._streamed), timeout
            )
