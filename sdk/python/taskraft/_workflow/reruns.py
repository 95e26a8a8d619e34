"""Handles steps that failed without a record before the handler rejected a request.

Only histories written by earlier SDK releases have such steps. They list the names of the steps in a marker, so this
module calls them named steps. A replay needs their errors to repeat the rejection. It therefore runs the named steps
again (a rerun), although new steps normally wait until the rejection is repeated.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable

from .history import AFTER_ERRORS, RUN, History, Json, marker_name

# The suffix of the content type of a named step that succeeded while the handler still had to repeat a rejection.
RERUN = "; rerun=1"


class Reruns:
    """The steps that markers name, and the unrecorded step failures of one run. The caller must hold Steps.lock."""

    def __init__(self, history: History) -> None:
        self.succeeded: list[str] = []  # the named steps that have returned a result in this run
        self._history = history
        self._markers_read = 0
        self._named: dict[str, int] = {}  # by step name, the position of the first marker that names the step
        self.unnamed: set[str] = set()  # the steps that have failed without a record, and that no marker names
        self._failed_again: set[str] = set()  # the named steps that have failed in this run

    def marker_of(self, step: str, read: Callable[[Json], bytes]) -> int | None:
        """Returns the position of the first recorded marker that names a step, or None. `read` decrypts a marker."""
        for position in self._history.rerun_markers[self._markers_read :]:
            for name in json.loads(read(self._history.steps[position])):
                self._named.setdefault(name, position)
            self._markers_read += 1
        return self._named.get(step)

    def is_named(self, step: str) -> bool:
        """Reports whether a marker names a step. Only the markers that marker_of has already read are considered."""
        return step in self._named

    def barrier(self, step: str, owed: Iterable[Json]) -> int | None:
        """Returns the position from which results have to wait for the rerun of a named step, or None if none have to
        wait.

        The position is that of the step's marker. Later results wait because they could decide a race, or start new
        work that takes a lock which the rejection needs. A loop may also have called the step after the marker was
        recorded, and such a call delays no results.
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
        """Reports whether an earlier attempt has recorded a marker before it rejected a request."""
        history = self._history
        return bool(history.rerun_markers) and history.has((RUN, first_marker_name(request), 0))


def subject_of(request: Json) -> str:
    """Returns the part before the note in the name of a request's marker: the request's name, and its id or index."""
    return f"{request['name']} {request.get('request_id') or request.get('index', 0)}"


def first_marker_name(request: Json) -> str:
    """Returns the name of the first marker that lists the failed steps for a request.

    A request can have further, numbered markers, because a run may end between its marker and its rejection.
    """
    return marker_name(subject_of(request), AFTER_ERRORS)
