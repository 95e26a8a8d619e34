"""The steps that have failed without a record before a rejection.

Only the histories of earlier SDKs have such steps, and name them in a marker. A replay needs their
errors to repeat the rejection, so it runs them although the rejection is owed.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable

from .history import AFTER_ERRORS, RUN, History, Json, marker_name

# Ends the content type of a named step that has succeeded while a rejection was owed.
RERUN = "; rerun=1"


class Reruns:
    """The names in the markers, and the failures of one run of a handler. Steps.lock guards it."""

    def __init__(self, history: History) -> None:
        self.succeeded: list[str] = []  # the named steps that have returned a result in this run
        self._history = history
        self._markers_read = 0
        self._named: dict[str, int] = {}  # by step: the position of the first marker that names it
        self.unnamed: set[str] = set()  # the failed steps that no marker has
        self._failed_again: set[str] = set()  # the named steps that have failed in this run

    def marker_of(self, step: str, read: Callable[[Json], bytes]) -> int | None:
        """Returns the position of the marker that names a step, if an earlier attempt has recorded one. read decrypts it."""
        for position in self._history.rerun_markers[self._markers_read :]:
            for name in json.loads(read(self._history.steps[position])):
                self._named.setdefault(name, position)
            self._markers_read += 1
        return self._named.get(step)

    def is_named(self, step: str) -> bool:
        """Reports whether a marker that marker_of has read names a step."""
        return step in self._named

    def barrier(self, step: str, owed: Iterable[Json]) -> int | None:
        """Returns the position of a named step's marker, if this call has failed before it in an earlier run.

        Later results wait for such a call. They could decide a race, or start new work that takes a
        lock which the rejection needs. The calls of a loop may have come after the marker.
        """
        position = self._named[step]
        is_before = step not in self._failed_again or self._history.steps[position]["name"] in map(first_marker_name, owed)
        return position if is_before else None

    def note_failure(self, step: str) -> None:
        """Notes that a step has failed without a record."""
        if step in self._named:
            self._failed_again.add(step)
        else:
            self.unnamed.add(step)

    def note_result(self, step: str) -> None:
        """Notes that a step has a recorded result."""
        self.unnamed.discard(step)
        if step in self._named:
            self.succeeded.append(step)

    def has_marker(self, request: Json) -> bool:
        """Reports whether an earlier attempt has recorded a marker before it rejected a request."""
        history = self._history
        return bool(history.rerun_markers) and history.has((RUN, first_marker_name(request), 0))


def subject_of(request: Json) -> str:
    """Returns what stands before the note in the name of a request's marker."""
    return f"{request['name']} {request.get('request_id') or request.get('index', 0)}"


def first_marker_name(request: Json) -> str:
    """Returns the name of a request's marker. A run that ends before its rejection leaves one, so later ones are numbered."""
    return marker_name(subject_of(request), AFTER_ERRORS)
