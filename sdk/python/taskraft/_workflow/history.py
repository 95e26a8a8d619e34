"""A handler's view of its task's steps and waits.

The order of the steps decides every race, so a replay decides as the first run did. Nothing here
blocks or locks: Steps does that.
"""

from __future__ import annotations

import datetime
import itertools
import math
import re
import time
import zlib
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from typing import Any

from .._core.durations import duration
from .._transport.size_limits import decoded_size
from ..errors import Permanent
from .history_limits import HistorySize

RUN, SLEEP, SIGNAL, CALL = "STEP_RUN", "STEP_SLEEP", "STEP_SIGNAL", "STEP_CALL"
FAILURE, BACKOFF = "STEP_FAILURE", "STEP_BACKOFF"

MAX_NAME = 128  # bytes

# Ends the content type of a step inside another step, which a replay of the outer one does not ask for.
NESTED = "; nested=1"
PLAIN_PERMANENT = "application/json; permanent=1"  # the content type of the failure of a step without a policy
AFTER_ERRORS = "rejected after errors"  # the note of the markers of reruns.py
_NOTES = f"started|compensating|after cancelling|checking waits|runs again|validator accepted|validator refused|{AFTER_ERRORS}"
_MARKER = re.compile(rf" \(({_NOTES})( \d+)?\)$")

Json = dict[str, Any]
Key = tuple[str, str, int]  # kind, name and index
Moment = tuple[str, Key | None]  # the later of a time and a step whose time was not known yet

# A task that waits for this signal is inside a saga. When it is cancelled, it gets the signal and runs again to compensate.
CANCELLATION: Key = (SIGNAL, "saga (cancelled)", 0)


def key_of(step: Json) -> Key:
    """Returns what identifies a step or a wait within its task."""
    kind = SIGNAL if step["kind"] == "STEP_REPEATED_SIGNAL" else step["kind"]
    return kind, step.get("name", ""), step.get("index", 0)


def park_of(key: Key) -> Json:
    """Returns the API's Park for a key."""
    kind, name, index = key
    return {"kind": kind, "name": name, **({"index": index} if index else {})}


def marker_name(name: str, note: str) -> str:
    """Returns "NAME (NOTE)", shortened to fit: the name of a step that the SDK adds by itself."""
    data, suffix = name.encode(), f" ({note})"
    if len(data) + len(suffix) > MAX_NAME:
        suffix = f"~{zlib.crc32(data):08x}{suffix}"
    return data[: MAX_NAME - len(suffix)].decode(errors="ignore") + suffix


def moved(recorded: Key) -> Permanent:
    """Returns the error for a step that has become a child task, or the other way round."""
    old, new = ("a step", "a child task") if recorded[0] == RUN else ("a child task", "a step")
    advice = "restore the old code for this task, or use another name to do it again"
    return Permanent(f'"{recorded[1]}" is recorded as {old}, but the handler now uses it for {new}: {advice}')


def is_marker(name: str) -> bool:
    """Reports whether the SDK has added the step with this name by itself."""
    return bool(_MARKER.search(name)) or name == CANCELLATION[1]


def is_replayed(step: Json) -> bool:
    """Reports whether every replay of the same code gets a step, if the first run did."""
    if step["kind"] in (BACKOFF, "STEP_RESTART") or (step["kind"] == FAILURE and not step.get("result")):
        return False
    return not step.get("content_type", "").endswith(NESTED) and not is_marker(step.get("name", ""))


def count_received(steps: Iterable[Json], waits: Iterable[Json]) -> Counter[str]:
    """Returns for each name how many signals a handler is known to have received.

    Only an answer or a later wait reveals that of a signal that has come early.
    """
    counts: Counter[str] = Counter()
    for kind, name, index in map(key_of, waits):
        if kind == SIGNAL and name != CANCELLATION[1]:
            counts[name] = max(counts[name], index)
    for step in steps:
        kind, name, index = key_of(step)
        if kind == SIGNAL and name != CANCELLATION[1] and ("since" in step or "answered" in step):
            counts[name] = max(counts[name], index + 1)
    return counts


@dataclass(eq=False)
class SignalWait:
    """A wait for a signal. It gets its index last, so a cancelled wait leaves the signal alone."""

    name: str
    timeout: float | None
    read: Callable[[Json], Any]  # raises ValueError
    made: Moment = ("", None)  # History.seen when the handler made it
    takes_unreadable: bool = False  # it gets a signal that it cannot decode, instead of skipping it
    values: dict[int, Any] = field(default_factory=dict)  # by index: a value, or a ValueError


@dataclass
class Match:
    """What the history has for a SignalWait: a step, or else the wait to start."""

    wait: SignalWait
    indexes: list[int]  # of the signals that it skips, and last its own
    position: int | None
    park: Json


class History:
    """The steps and open waits of earlier attempts, and the changes that this attempt makes."""

    def __init__(self, assignment: Json) -> None:
        self.steps: list[Json] = []
        self.positions: dict[Key, int] = {}
        self.open: dict[Key, Json] = {}
        self.omitted: dict[str, Json] = {}  # by child task: the steps whose results have to be fetched
        self.used: set[Key] = set()  # names that cannot be used again
        self.asked: set[Key] = set()  # by the handler, which has got them, awaits them or has given them up
        self.closing: set[str] = set()  # names of signals that must not be pending when the task succeeds
        self.tries: dict[str, int] = {}  # by step: the index of its next failure
        self.permanent: dict[str, Json] = {}  # by step: a permanent error that is not recorded
        self.without_policy: set[str] = set()  # steps that the handler awaits, and whose failures leave no record
        self.rerun_markers: list[int] = []  # the positions of the markers of reruns.py
        self.compensations: Counter[str] = Counter()  # how often each name was added
        self.starts: dict[Key, Json] = {}  # not sent yet
        self.cancels: dict[Key, bool] = {}  # sent with the suspension. True: a running child task may finish its attempt.
        self.failures = 0  # given to the handler, with no step after them in the history
        self.followed = 0  # how many of those a marker of this attempt has followed
        self._acted = -1  # the position of the last step that began after all failures before it
        self.failed = 0  # how many failed tries this attempt has recorded
        self.failed_before: dict[str, int] = {}  # by step: failed, when its function was called
        self.seen: Moment = ("", None)  # when the latest step that the handler has got was recorded
        self._received: dict[str, set[int]] = {}  # by name, from _first on
        self._first: dict[str, int] = {}  # by name: the lowest index that was not received
        self._abandoned: set[str] = set()  # names for which the handler has given up a wait
        self._signals: dict[str, int] = {}  # by name: the index of the last one that was sent, or -1
        self._sent: dict[Key, Json] = {}  # the waits that this attempt has tried to start
        self._cursor = 0  # no earlier step holds up the replay
        self._given: float = -1  # the latest position that the handler has got
        self.cancellation: int | None = None  # the position of CANCELLATION
        self._published = {one["name"]: one for one in assignment.get("published", ())}  # by earlier runs
        self._publishes: Counter[str] = Counter()  # by name: this run's calls outside steps
        self._steps_size = HistorySize()
        self.fetched_size = 0  # bytes of the results of child tasks that were not in an assignment
        self.extend(assignment)
        waits = (w for w in (*self.steps, *self.open.values()) if "since" in w and w["kind"] not in (RUN, FAILURE) and is_replayed(w))
        self._begun = sorted(((_sortable(w["since"]), key_of(w)) for w in waits), reverse=True)  # by earlier runs
        self.compensates = any(kind == RUN and " (compensating" in name for kind, name, _ in self.positions)  # a saga may have failed

    def extend(self, assignment: Json) -> None:
        """Begins an attempt: the handler's first, or one that continues it."""
        for step in assignment.get("steps", ()):
            if (key := key_of(step)) not in self.positions:
                self._add(key, step)
        self.open = {key_of(w): w for w in assignment.get("waits", ())}
        deferred = {key: park for key, park in self._sent.items() if not self.has(key) and key not in self.cancels}
        self.starts, self._sent = deferred | self.starts, {}
        self.cancels = {key: lets_finish for key, lets_finish in self.cancels.items() if key in self.open}
        self.count = len(self.steps) + len(self.open) + len(self.starts)  # with running steps
        self.size = replace(self._steps_size)  # with the steps of this attempt
        self.recorded = 0  # by this attempt
        self.began = time.monotonic()

    def _add(self, key: Key, step: Json) -> None:
        kind, name, index = key
        self.steps.append(step)
        self.positions[key] = len(self.steps) - 1
        self._steps_size.add(step)
        if kind == RUN and f" ({AFTER_ERRORS}" in name and is_marker(name):
            self.rerun_markers.append(self.positions[key])
        if kind == RUN and "since" not in step and (FAILURE, name, 0) not in self.positions:
            self._acted = self.positions[key]
        elif key == CANCELLATION:
            self.cancellation = self.positions[key]
        elif kind == SIGNAL:
            self._signals[name] = max(self._signals.get(name, -1), -1 if step.get("error") else index)
        elif step.get("omitted"):
            self.omitted[step["task"]] = step

    def has(self, key: Key) -> bool:
        """Reports whether a step is recorded, or a wait was started."""
        return key in self.positions or key in self.open

    def memory(self) -> int:
        """Returns the bytes of the results and of the payloads of new calls, including large values."""
        calls = (park["call"] for park in (*self.starts.values(), *self._sent.values()) if "call" in park)
        return self.size.inline + self.size.blobs + self.fetched_size + sum(decoded_size(call.get("payload", "")) for call in calls)

    def count_calls(self) -> int:
        """Returns the number of child tasks that the handler waits for."""
        return sum(key[0] == CALL and key not in self.cancels for key in (*self.open, *self.starts))

    def digest_of(self, key: Key) -> int | None:
        """Returns the input digest of a call, 0 if it has none, or None if the call is new."""
        call = self.find(key) or self.open.get(key)
        return None if call is None else int(call.get("input_digest", 0))

    def unasked_before(self, position: int) -> Key | None:
        """Returns a step or a wait that earlier runs asked for before they got to a position, and this one has not."""
        while self._has_begun_before(position):
            if self._begun[-1][1] not in self.asked:  # else the loser of a race would not be cancelled
                return self._begun[-1][1]
            self._begun.pop()
        while self._cursor < min(position, len(self.steps)):
            step = self.steps[self._cursor]
            key = (RUN, step["name"], 0) if step["kind"] == FAILURE else key_of(step)
            if key not in self.asked and key[0] != SIGNAL and is_replayed(step):
                return key
            self._cursor += 1
        return None

    def _has_begun_before(self, position: int) -> bool:
        if not self._begun or position < 0:
            return False
        if position >= len(self.steps):
            return True
        since, step = self._begun[-1][0], self.steps[position]
        return since < _sortable(step.get("time", "")) or since == _sortable(step.get("since", ""))

    def skip_to(self, position: int) -> None:
        """Stops expecting the handler to ask for what comes before a position."""
        while self._has_begun_before(position):
            self._begun.pop()
        self._cursor = max(self._cursor, min(position, len(self.steps)))

    def unclaimed_twin(self, key: Key) -> Key | None:
        """Returns the call with the name of a step, or the other way round, if the handler has not asked for it."""
        twin = ({RUN: CALL, CALL: RUN}.get(key[0], ""), key[1], 0)
        if twin in self.asked or not self.has(twin):
            return None
        return twin if is_replayed(self.find(twin) or self.open[twin]) else None

    def find(self, key: Key) -> Json | None:
        """Returns a step of an earlier attempt."""
        position = self.positions.get(key)
        return None if position is None else self.steps[position]

    def see(self, step: Json) -> None:
        """Notes that the handler gets a step."""
        if "kind" not in step:  # this attempt has recorded it
            self._given = math.inf
            own = {"kind": FAILURE if "error" in step else RUN, **step}
            if is_replayed(own):
                self.seen = self.seen[0], key_of(own)
            return
        self._given = max(self._given, self.positions[key_of(step)])
        if is_replayed(step):
            self.seen = max(self.seen[0], _sortable(step.get("time", ""))), self.seen[1]
        if step.get("error") and self.positions[key_of(step)] > self._acted:
            self.failures += 1

    def count_publish(self, name: str, nested: bool) -> int:
        """Returns the number of a call that publishes. One inside a step does not count, because a replay does not reach it."""
        number = self._publishes[name] + 1
        if not nested:
            self._publishes[name] = number
        return number

    def count_published(self, name: str) -> int:
        """Returns the number of the last call with this name that an earlier run has made."""
        return int(self._published.get(name, {}).get("count", 0))

    def has_published(self, name: str, number: int) -> bool:
        """Reports whether an earlier run has made this call, or a later one."""
        return number <= self.count_published(name) and self._given < self._published[name].get("position", 0)

    def unreached(self) -> list[str]:
        """Returns the names of the steps, sleeps and calls of earlier runs that the handler has not asked for."""
        names = []
        for step in (*self.steps, *self.open.values()):
            key = (RUN, step["name"], 0) if step["kind"] == FAILURE else key_of(step)
            if key[0] != SIGNAL and key not in self.asked and is_replayed({**step, "kind": key[0]}):
                names.append(key[1])
        return list(dict.fromkeys(names))

    def ahead(self) -> set[Key]:
        """Returns the steps, waits and received signals of earlier runs that the handler has not asked for yet."""
        return {key for step in (*self.steps, *self.open.values()) if (key := self._unasked(step))}

    def _unasked(self, step: Json) -> Key | None:
        """Returns the key of a step or a wait if an earlier run has asked for it, and this one has not."""
        key = (RUN, step["name"], 0) if step["kind"] == FAILURE else key_of(step)
        was_asked_for = key[0] != SIGNAL or "since" in step or "answered" in step
        return key if was_asked_for and key not in self.asked and is_replayed({**step, "kind": key[0]}) else None

    def went_on(self, is_skipped: Callable[[Json], bool]) -> Key | None:
        """Returns what an earlier run did next from the point that this one has reached, unless it began to compensate or was cancelled."""
        if self._given == math.inf:
            return None
        for step in itertools.islice(self.steps, int(self._given) + 1, self.cancellation):
            if step["kind"] == RUN and " (compensating" in step["name"] and is_marker(step["name"]):
                return None
            if (key := self._unasked(step)) and not is_skipped(step):
                return key
        later = (wait for wait in self.open.values() if _sortable(wait.get("since", "")) >= self.seen[0])
        return next(filter(None, map(self._unasked, later)), None)

    def has_rested_later(self) -> bool:
        """Reports whether an earlier run has begun to compensate, or has caught up, after the point that this one has reached.

        Both wait for running steps.
        """
        later = () if self._given == math.inf else self.steps[int(self._given) + 1 :]
        return any(is_marker(step["name"]) and (step["kind"] == SLEEP or " (compensating" in step["name"]) for step in later)

    def follows_cancellation(self, key: Key) -> bool:
        """Reports whether a step was recorded after the task was cancelled."""
        return self.cancellation is not None and self.positions.get(key, -1) > self.cancellation

    def find_work_before_cancellation(self, progress: float) -> str | None:
        """Returns the name of a step or a child task that has ended after a position, and before the cancellation."""
        later = () if progress == math.inf else self.steps[int(progress) + 1 : self.cancellation]
        return next((step["name"] for step in later if step["kind"] in (RUN, CALL) and not is_marker(step["name"])), None)

    @property
    def has_passed_cancellation(self) -> bool:
        """Whether the handler has got a step that had not ended when the task was cancelled."""
        return self.cancellation is not None and self._given > self.cancellation

    @property
    def progress(self) -> float:
        """The latest position that the handler has got."""
        return self._given

    def await_cancellation(self, awaits: bool) -> None:
        """Starts or gives up the wait for CANCELLATION."""
        if awaits:
            self.cancels.pop(CANCELLATION, None)
            if not self.has(CANCELLATION):
                self.starts[CANCELLATION] = park_of(CANCELLATION)
        elif not self.starts.pop(CANCELLATION, None) and CANCELLATION in self.open:
            self.cancels[CANCELLATION] = False

    def _time_of(self, moment: Moment) -> str:
        known, key = moment
        if key is None:
            return known
        step = self.find(key)
        return "9999" if step is None else max(known, _sortable(step.get("time", "")))

    def fresh_marker(self, kind: str, name: str, note: str) -> Key:
        """Claims a marker's name that the task has not used."""
        key, n = (kind, marker_name(name, note), 0), 1
        while key in self.positions or key in self.used:
            n += 1
            key = (kind, marker_name(name, f"{note} {n}"), 0)
        self.used.add(key)
        return key

    def cancel(self, key: Key, lets_finish: bool = False) -> None:
        """Gives up a wait. With lets_finish, the masters do not interrupt a running child task, so that it gets an outcome."""
        if key[0] == SIGNAL:
            self._abandoned.add(key[1])
        elif self.starts.pop(key, None):
            self.count -= 1
        elif key in self.open:
            self.cancels[key] = self.cancels.get(key, False) or (lets_finish and key[0] == CALL)

    def match(self, waits: Iterable[SignalWait]) -> list[Match]:
        """Pairs signal waits, oldest first, with the signals that have not been received."""
        matches = []
        after: dict[str, int] = {}
        for wait in waits:
            matches.append(self._match(wait, after.get(wait.name, self._first.get(wait.name, 0))))
            after[wait.name] = matches[-1].indexes[-1] + 1
        return matches

    def _match(self, wait: SignalWait, index: int) -> Match:
        indexes, left = [], wait.timeout
        while True:
            while index in self._received.get(wait.name, ()):
                index += 1
            indexes.append(index)
            key = (SIGNAL, wait.name, index)
            self.asked.add(key)
            step = self.find(key)
            if step is None:
                timeout = {} if left is None else {"patience": duration(max(left, 0.001))}
                return Match(wait, indexes, None, park_of(key) | timeout)
            timed = "since" in step and not self._inherited(wait, step)
            if (timed or "since" not in step) if step.get("error") else (_readable(wait, step) or wait.takes_unreadable):
                return Match(wait, indexes, self.positions[key], {})
            if left is not None:
                left -= self.time_waited(wait, step)
            index += 1

    def time_waited(self, wait: SignalWait, signal: Json) -> float:
        """Returns the seconds of a wait's timeout that had passed when a signal arrived."""
        if "since" not in signal or self._inherited(wait, signal):
            return 0.0
        return (nanoseconds(signal["time"]) - nanoseconds(signal["since"])) / 1e9

    def _inherited(self, wait: SignalWait, timer: Json) -> bool:
        """Reports whether a timer belongs to an earlier wait for the signal, which was given up."""
        return wait.name in self._abandoned and _sortable(timer["since"]) < self._time_of(wait.made)

    def _replaces(self, wait: SignalWait, timer: Json) -> bool:
        """Is _inherited for an open timer. One suspension can start it and end the sleep that beats it."""
        if _sortable(timer["since"]) != self._time_of(wait.made):
            return self._inherited(wait, timer)
        length = (nanoseconds(timer["until"]) - nanoseconds(timer["since"])) / 1e9 if timer.get("until") else 0
        return abs(length - (wait.timeout or 0)) > 0.002

    def receive(self, match: Match) -> None:
        """Notes that the handler gets a signal, or its timeout."""
        name = match.wait.name
        received, first = self._received.setdefault(name, set()), self._first.get(name, 0)
        received.update(match.indexes)
        while first in received:
            received.remove(first)
            first += 1
        self._first[name] = first

    def received(self) -> dict[str, int]:
        """Returns for each name how many signals the handler has got."""
        return dict(self._first)

    def left_behind(self) -> list[Json]:
        """Returns the signals that the handler has not received.

        It ignores the names that the handler has not waited for, because new code may have removed them.
        """
        names = {name for kind, name, _ in self.asked if kind == SIGNAL}
        signals = (step for step in self.steps if key_of(step)[0] == SIGNAL and not step.get("error"))
        return [signal for signal in signals if signal["name"] in names and not self._has_received(signal)]

    def _has_received(self, signal: Json) -> bool:
        _, name, index = key_of(signal)
        return index < self._first.get(name, 0) or index in self._received.get(name, ())

    def is_pending(self, name: str) -> bool:
        """Reports whether a signal was sent that the handler has not received."""
        return self._signals.get(name, -1) >= self._first.get(name, 0)

    def loses_signals(self, name: str) -> bool:
        """Reports whether a success would drop a signal. One that was sent with signal-with-start passes to a successor."""
        indexes = range(self._first.get(name, 0), self._signals.get(name, -1) + 1)
        signals = filter(None, (self.find((SIGNAL, name, index)) for index in indexes))
        return any(not signal.get("passes_on") and not signal.get("error") for signal in signals)

    def receipts(self) -> list[Json]:
        """Returns the API's ReceivedSignals for a completion."""
        names = sorted(self._signals.keys() | self.closing)
        return [{"name": name, "count": self._first.get(name, 0), "none_pending": name in self.closing} for name in names]

    def changes(self, signals: list[Match]) -> tuple[list[Json], list[Json]]:
        """Returns the waits that a suspension starts and cancels. A signal wait that gets a new timer is in both."""
        awaited = {key_of(m.park): m for m in signals if m.position is None}
        cancel = dict(self.cancels)
        for key, timer in self.open.items():
            given_up = key[0] == SIGNAL and key[1] in self._abandoned
            if given_up and (key not in awaited or self._replaces(awaited[key].wait, timer)):
                cancel[key] = False
        start = [m.park for key, m in awaited.items() if key not in self.open or key in cancel]
        parks = [park_of(key) | {"let_finish": True} if lets_finish else park_of(key) for key, lets_finish in cancel.items()]
        return [*self.starts.values(), *start], parks

    def send(self, start: Iterable[Json], cancel: Iterable[Json] = ()) -> None:
        """Notes that the masters are getting these changes."""
        for key in map(key_of, cancel):
            for waits in (self.cancels, self.open, self._sent):
                waits.pop(key, None)
        for park in start:
            self.starts.pop(key := key_of(park), None)
            if key[0] != SIGNAL or key == CANCELLATION:  # match needs the masters' own record of its timer
                self.open[key] = self._sent[key] = park


def _readable(wait: SignalWait, step: Json) -> bool:
    index = step.get("index", 0)
    if index not in wait.values:
        try:
            wait.values[index] = (wait.read(step),)
        except ValueError as e:
            wait.values[index] = e
    return not isinstance(wait.values[index], ValueError)


def _sortable(text: str) -> str:
    return text.removesuffix("Z")  # so that a shorter fraction sorts first


def nanoseconds(text: str) -> int:
    """Reads a time in UTC as nanoseconds since 1970, which datetime does not have."""
    head, _, fraction = text.removesuffix("Z").partition(".")
    whole = datetime.datetime.fromisoformat(f"{head}+00:00").timestamp()
    return int(whole) * 10**9 + int(fraction.ljust(9, "0"))
