"""Replays old histories in which a step's unrecorded failure made the handler reject a request.

Earlier SDK releases did not record such a failure. They only listed the step's name in an extra history entry, a
marker. This module calls the listed steps named steps.

A replay needs the step's error to reach the rejection again, so it runs the step again (a rerun). This is an exception
to the rule that no new step starts until the rejection is repeated.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable

from .history import AFTER_ERRORS, RUN, History, Json, marker_name

# A suffix for a result's content type. It shows that the step ran again only to reproduce the error behind a rejection,
# but succeeded instead.
RERUN = "; rerun=1"


class Reruns:
    """Tracks the steps that have failed without a record, in this run or according to an old history.

    The caller must hold Steps.lock.
    """

    def __init__(self, history: History) -> None:
        # The steps that the history lists as failed, but that have returned a result in this run.
        self.succeeded: list[str] = []
        self._history = history
        self._markers_read = 0
        # By step name, the position of the first history entry that lists the step as failed.
        self._named: dict[str, int] = {}
        # The steps that have failed in this run without a record, and that the history does not list as failed.
        self.unnamed: set[str] = set()
        # The steps that the history lists as failed, and that have failed again in this run.
        self._failed_again: set[str] = set()

    def marker_of(self, step: str, read: Callable[[Json], bytes]) -> int | None:
        """Returns the position of the first history entry that lists a step as failed, or None if no entry does.

        `read` decrypts such an entry.
        """
        for position in self._history.rerun_markers[self._markers_read :]:
            for name in json.loads(read(self._history.steps[position])):
                self._named.setdefault(name, position)
            self._markers_read += 1
        return self._named.get(step)

    def is_named(self, step: str) -> bool:
        """Reports whether the history lists a step as failed. Only entries that marker_of has already read count."""
        return step in self._named

    def barrier(self, step: str, owed: Iterable[Json]) -> int | None:
        """Returns the position from which the replay holds back results while a failed step runs again.

        The position is that of the entry that lists the step as failed. Later results could decide a race, or start
        work that takes a lock which the rejection needs.

        Returns None if no results have to wait. That is the case for a later call of the same step, for example in a
        loop.
        """
        position = self._named[step]
        is_before = step not in self._failed_again or self._history.steps[position]["name"] in map(first_marker_name, owed)
        return position if is_before else None

    def note_failure(self, step: str) -> None:
        """Notes that a step has failed without leaving an entry in the history."""
        if step in self._named:
            self._failed_again.add(step)
        else:
            self.unnamed.add(step)

    def note_result(self, step: str) -> None:
        """Notes that a step has succeeded, and that its result is in the history."""
        self.unnamed.discard(step)
        if step in self._named:
            self.succeeded.append(step)

    def has_marker(self, request: Json) -> bool:
        """Reports whether the history has an entry that lists the steps that failed before this request was rejected."""
        history = self._history
        return bool(history.rerun_markers) and history.has((RUN, first_marker_name(request), 0))


def subject_of(request: Json) -> str:
    """Returns the text that identifies a request in the names of history entries: its name, and its id or index."""
    return f"{request['name']} {request.get('request_id') or request.get('index', 0)}"


def first_marker_name(request: Json) -> str:
    """Returns the name of the first history entry that lists the failed steps for a request.

    A request can have further, numbered entries, because a run may end after the entry but before the rejection.
    """
    return marker_name(subject_of(request), AFTER_ERRORS)
