"""Holds a task's history, which consists of its recorded steps and open waits, as one run of a handler sees it.

The order of the steps decides every race, so a replay makes the same decisions as the first run. Nothing in this module
blocks or takes a lock. Steps does the locking.

Terms:
- A step's position is its index in the history.
- A wait is open from its start until its outcome is recorded as a step. The API calls a wait a Park.
- A call is a wait for a child task.
- A handler asks for a step or a wait when its code reaches the line that starts or replays it.
- A marker is a step that the SDK records for its own purposes, under a name of the form "NAME (NOTE)".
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

MAX_NAME = 128  # the longest name of a step, in bytes

# The suffix of the content type of a nested step. A replay skips the outer step's function, so it never asks for the
# nested step.
NESTED = "; nested=1"
# The content type that is recorded when a step without a retry policy raises Permanent.
PLAIN_PERMANENT = "application/json; permanent=1"
# Earlier SDK releases recorded an extra step that lists the steps that failed before a request was rejected. This text
# is part of that step's name (see reruns.py).
AFTER_ERRORS = "rejected after errors"
RUNS_AGAIN = "runs again"  # the note of the marker that follows a compensation's permanent failure
_NOTES = f"started|compensating|after cancelling|checking waits|{RUNS_AGAIN}|validator accepted|validator refused|{AFTER_ERRORS}"
_MARKER = re.compile(rf" \(({_NOTES})( \d+)?\)$")

Json = dict[str, Any]
Key = tuple[str, str, int]  # kind, name and index
# A point in time, given as a timestamp and an optional step. It stands for the timestamp or the step's recording time,
# whichever is later. The step is given by its key, because only a later attempt learns the step's time from the
# masters.
Moment = tuple[str, Key | None]

# A task waits for this signal while it is inside a saga. If the task is cancelled, the masters record the signal, and
# run the task again so that it compensates.
CANCELLATION: Key = (SIGNAL, "saga (cancelled)", 0)


def key_of(step: Json) -> Key:
    """Returns the key that identifies a step or a wait within its task."""
    kind = SIGNAL if step["kind"] == "STEP_REPEATED_SIGNAL" else step["kind"]
    return kind, step.get("name", ""), step.get("index", 0)


def park_of(key: Key) -> Json:
    """Returns the API's Park message for the wait with this key."""
    kind, name, index = key
    return {"kind": kind, "name": name, **({"index": index} if index else {})}


def marker_name(name: str, note: str) -> str:
    """Returns the name "NAME (NOTE)" for a marker, which is a step that the SDK adds to the history for itself.

    A name that is too long is truncated and gets a checksum.
    """
    data, suffix = name.encode(), f" ({note})"
    if len(data) + len(suffix) > MAX_NAME:
        suffix = f"~{zlib.crc32(data):08x}{suffix}"
    return data[: MAX_NAME - len(suffix)].decode(errors="ignore") + suffix


def describe_changed_kind(recorded: Key) -> Permanent:
    """Returns the error for a recorded step whose name is now used for a child task, or the other way round."""
    old, new = ("a step", "a child task") if recorded[0] == RUN else ("a child task", "a step")
    advised_keep_time = "restore the old code for this task, or use another name to do it again"
    return Permanent(f'"{recorded[1]}" is recorded as {old}, but the handler now uses it for {new}: {advised_keep_time}')


def is_marker(name: str) -> bool:
    """Reports whether a step name belongs to a marker, which the SDK records for its own purposes."""
    return bool(_MARKER.search(name)) or name == CANCELLATION[1]


def is_replayed(step: Json) -> bool:
    """Reports whether a step is of a type that a replay delivers to the handler.

    A replay does not deliver backoffs, restarts, failed tries that were retried, nested steps, or the SDK's own steps
    (markers).
    """
    if step["kind"] in (BACKOFF, "STEP_RESTART") or (step["kind"] == FAILURE and not step.get("result")):
        return False
    return not step.get("content_type", "").endswith(NESTED) and not is_marker(step.get("name", ""))


def count_received(steps: Iterable[Json], waits: Iterable[Json]) -> Counter[str]:
    """Returns, for each signal name, how many signals the handler is known to have received.

    A signal may arrive before the handler waits for it. Such a signal counts only if it was answered, or if the handler
    has waited for a later signal.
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
    """A wait for the next signal with a name.

    The wait is bound to a signal's index only when the signal is delivered, so a cancelled wait consumes no signal.
    """

    name: str
    timeout: float | None
    read: Callable[[Json], Any]  # decodes a signal's step, or raises ValueError
    made: Moment = ("", None)  # the value of History.seen when the handler started the wait
    takes_unreadable: bool = False  # whether a signal that cannot be decoded is delivered instead of skipped
    # The decoded signals by index. Each entry is a tuple with the value, or the ValueError from `read`.
    values: dict[int, Any] = field(default_factory=dict)


@dataclass
class Match:
    """The result of looking up a SignalWait in the history: either a step's position, or a wait that has to be started."""

    wait: SignalWait
    indexes: list[int]  # the indexes of the skipped signals, followed by the index that the wait gets
    # The position of the signal or its timeout, or None if the history has neither.
    position: int | None
    # The wait to start if `position` is None.
    park: Json


class History:
    """The steps and open waits of earlier attempts, and the changes that this attempt makes."""

    def __init__(self, assignment: Json) -> None:
        self.steps: list[Json] = []
        self.positions: dict[Key, int] = {}
        self.open: dict[Key, Json] = {}
        self.omitted: dict[str, Json] = {}  # The steps whose results have to be fetched, by the id of their child task.
        # The keys of the steps and waits that this run has used. A second use of a key is an error.
        self.used: set[Key] = set()
        # The steps and waits that the handler has asked for in this run, including finished and cancelled ones.
        self.asked: set[Key] = set()
        self.closing: set[str] = set()  # the signal names that must have no pending signal when the task succeeds
        # By step name, the index at which the tries continue if the handler calls a failed step again. An entry is set
        # when the step has used up its tries.
        self.tries: dict[str, int] = {}
        self.permanent: dict[str, Json] = {}  # the permanent failures that are not recorded, by step name
        # The steps without a retry policy that the handler is awaiting. Their failures usually leave no record.
        self.without_policy: set[str] = set()
        # The positions of the entries in which earlier SDK releases listed failed steps (see reruns.py).
        self.rerun_markers: list[int] = []
        self.compensations: Counter[str] = Counter()  # how often a compensation was added under each name
        self.starts: dict[Key, Json] = {}  # the new waits that have not been sent to the masters yet
        # The waits that the next suspension cancels. A value of True lets a running child task finish its attempt.
        self.cancels: dict[Key, bool] = {}
        # The number of failures that the handler has received, not counting those to which a recorded step has already
        # reacted. A manual retry could discard these failures (see _Step._mark_start).
        self.failures = 0
        # The value of `failures` when the SDK last added a step of its own (a marker) to the history in this run.
        self.marked_failures = 0
        # The position of the last step that may be a reaction to earlier failures. A step qualifies if it did not run
        # concurrently with any of those failures.
        self._last_reaction = -1
        self.failed = 0  # how many failed tries this attempt has recorded
        # By step name, the value of `failed` when the step's function was called. The difference shows how many tries
        # have failed while the step was running.
        self.failed_before: dict[str, int] = {}
        # The steps whose failures the masters have yet to confirm. A step that starts meanwhile is no reaction to them.
        self.unconfirmed_failures: set[str] = set()
        self.seen: Moment = ("", None)  # the recording time of the latest step that the handler has received
        # By signal name, the indexes of the signals that were received out of order, ahead of _first_unreceived.
        self._received: dict[str, set[int]] = {}
        self._first_unreceived: dict[str, int] = {}  # by signal name, the lowest index that was not received
        self._abandoned: set[str] = set()  # the signal names for which the handler has cancelled a wait
        self._signals: dict[str, int] = {}  # by signal name, the index of the last signal that was sent, or -1
        self._sent: dict[Key, Json] = {}  # the waits that this attempt has tried to start
        self._cursor = 0  # the handler has asked for, or skipped, all steps before this position
        # The names of the compensations that are recorded out of order, because they failed permanently and ran again
        # later, and of the steps inside them. Receiving their results must not advance the replay, which has yet to
        # reach the steps in between.
        self.late_steps: set[str] = set()
        # The highest position that the handler has received. It is infinite once the handler has received a new step.
        self._last_delivered: float = -1
        # The position of the signal that records the task's cancellation, or None if the history has no such signal.
        self.cancellation: int | None = None
        # The values that earlier runs have published, by name.
        self._published = {one["name"]: one for one in assignment.get("published", ())}
        self._publishes: Counter[str] = Counter()  # by name, how often this run has published outside steps
        self._steps_size = HistorySize()
        self.fetched_size = 0  # the bytes of child task results that were fetched separately from the assignment
        self.extend(assignment)
        waits = (w for w in (*self.steps, *self.open.values()) if "since" in w and w["kind"] not in (RUN, FAILURE) and is_replayed(w))
        # The start times and keys of the waits that earlier runs started. The oldest wait comes last.
        self._earlier_waits = sorted(((_sortable(w["since"]), key_of(w)) for w in waits), reverse=True)
        # Whether an earlier run has recorded that a saga is compensating.
        self.compensates = any(kind == RUN and " (compensating" in name for kind, name, _ in self.positions)

    def extend(self, assignment: Json) -> None:
        """Adds the steps and waits of an assignment.

        Call this method for the first attempt, and whenever a suspended handler resumes from memory.
        """
        for step in assignment.get("steps", ()):
            if (key := key_of(step)) not in self.positions:
                self._add(key, step)
        self.open = {key_of(w): w for w in assignment.get("waits", ())}
        deferred = {key: park for key, park in self._sent.items() if not self.has(key) and key not in self.cancels}
        self.starts, self._sent = deferred | self.starts, {}
        self.cancels = {key: lets_finish for key, lets_finish in self.cancels.items() if key in self.open}
        # The number of entries that count towards the history's limit, including running steps.
        self.count = len(self.steps) + len(self.open) + len(self.starts)
        self.size = replace(self._steps_size)  # includes the steps that this attempt records
        self.recorded = 0  # the number of steps that this attempt has recorded
        self.began = time.monotonic()

    def _add(self, key: Key, step: Json) -> None:
        kind, name, index = key
        self.steps.append(step)
        self.positions[key] = len(self.steps) - 1
        self._steps_size.add(step)
        if kind == RUN and f" ({AFTER_ERRORS}" in name and is_marker(name):
            self.rerun_markers.append(self.positions[key])
        if kind == RUN and "since" not in step and (FAILURE, name, 0) not in self.positions:
            self._last_reaction = self.positions[key]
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
        """Returns the bytes that step results and the payloads of new calls occupy, including values stored as blobs."""
        calls = (park["call"] for park in (*self.starts.values(), *self._sent.values()) if "call" in park)
        return self.size.inline + self.size.blobs + self.fetched_size + sum(decoded_size(call.get("payload", "")) for call in calls)

    def count_calls(self) -> int:
        """Returns the number of child tasks that the handler waits for."""
        return sum(key[0] == CALL and key not in self.cancels for key in (*self.open, *self.starts))

    def digest_of(self, key: Key) -> int | None:
        """Returns the input digest of a call, 0 if it has none, or None if the call is new."""
        call = self.find(key) or self.open.get(key)
        return None if call is None else int(call.get("input_digest", 0))

    def find_unasked_before(self, position: int) -> Key | None:
        """Finds a step or a wait that earlier runs asked for before `position`, and that this run has not reached yet.

        The replay uses the result to hold back later results, so that they arrive in their recorded order. Returns None
        if the code has reached them all.
        """
        while self._has_begun_before(position):
            # A wait counts even if it never finished. Otherwise a replay would not cancel the loser of a race.
            if self._earlier_waits[-1][1] not in self.asked:
                return self._earlier_waits[-1][1]
            self._earlier_waits.pop()
        while self._cursor < min(position, len(self.steps)):
            step = self.steps[self._cursor]
            key = (RUN, step["name"], 0) if step["kind"] == FAILURE else key_of(step)
            if key not in self.asked and key[0] != SIGNAL and is_replayed(step):
                return key
            self._cursor += 1
        return None

    def _has_begun_before(self, position: int) -> bool:
        """Reports whether a replay should reach the oldest wait in _earlier_waits before it gets the step at
        `position`.

        That is the case if the wait started before the step was recorded. It is also the case if the two started at the
        same time, like a sleep and a child task in one race.
        """
        if not self._earlier_waits or position < 0:
            return False
        if position >= len(self.steps):
            return True
        since, step = self._earlier_waits[-1][0], self.steps[position]
        return since < _sortable(step.get("time", "")) or since == _sortable(step.get("since", ""))

    def skip_to(self, position: int) -> None:
        """Stops expecting the handler to ask for the steps and waits before `position`."""
        while self._has_begun_before(position):
            self._earlier_waits.pop()
        self._cursor = max(self._cursor, min(position, len(self.steps)))

    def find_unclaimed_twin(self, key: Key) -> Key | None:
        """Returns the twin of a step or a call, if the history has one that the handler has not asked for.

        A step's twin is a call with the same name, and a call's twin is a step with the same name.
        """
        twin = ({RUN: CALL, CALL: RUN}.get(key[0], ""), key[1], 0)
        if twin in self.asked or not self.has(twin):
            return None
        return twin if is_replayed(self.find(twin) or self.open[twin]) else None

    def find(self, key: Key) -> Json | None:
        """Returns the step that an earlier attempt has recorded under this key, or None."""
        position = self.positions.get(key)
        return None if position is None else self.steps[position]

    def see(self, step: Json) -> None:
        """Notes that the handler receives a step, which advances the progress of the replay."""
        is_new = "kind" not in step  # a step without a kind was recorded by this attempt
        if step.get("error") and not is_new and self.positions[key_of(step)] > self._last_reaction:
            self.failures += 1
        if step["name"] in self.late_steps and (is_new or step["kind"] in (RUN, FAILURE, BACKOFF)):
            return
        if is_new:
            self._last_delivered = math.inf
            own = {"kind": FAILURE if "error" in step else RUN, **step}
            if is_replayed(own):
                self.seen = self.seen[0], key_of(own)
            return
        self._last_delivered = max(self._last_delivered, self.positions[key_of(step)])
        if is_replayed(step):
            self.seen = max(self.seen[0], _sortable(step.get("time", ""))), self.seen[1]

    def count_publish(self, name: str, nested: bool) -> int:
        """Counts a call of `publish`, and returns the call's number among the calls with this name.

        A call inside a step does not advance the counter, because a replay does not reach that call.
        """
        number = self._publishes[name] + 1
        if not nested:
            self._publishes[name] = number
        return number

    def count_published(self, name: str) -> int:
        """Returns the number of the last `publish` call that an earlier run made with this name, or 0."""
        return int(self._published.get(name, {}).get("count", 0))

    def has_published(self, name: str, number: int) -> bool:
        """Reports whether a replay should skip a `publish` call because an earlier run has already made it.

        `number` counts the calls with this name. For example, if the stored value comes from call 3, calls 1 to 3 are
        skipped.

        Skipping ends when the replay receives a step that is newer than the stored value, because any call after that
        step must be new.
        """
        return number <= self.count_published(name) and self._last_delivered < self._published[name].get("position", 0)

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
        """Returns the key of a step or a wait if only earlier runs have asked for it, and otherwise None."""
        key = (RUN, step["name"], 0) if step["kind"] == FAILURE else key_of(step)
        was_asked_for = key[0] != SIGNAL or "since" in step or "answered" in step
        return key if was_asked_for and key not in self.asked and is_replayed({**step, "kind": key[0]}) else None

    def note_compensation(self, name: str, is_skipped: Callable[[Json], bool]) -> bool:
        """Notes that a compensation starts, and reports whether it is late: its result is recorded out of order.

        That is the case if an earlier run has marked the compensation's failure, or if the history has a step before
        the result that this run has not reached. Steps for which `is_skipped` returns True are ignored.
        """
        if self._last_delivered == math.inf:
            return False
        between = itertools.islice(self.steps, int(self._last_delivered) + 1, self.positions.get((RUN, name, 0)))
        has_failed = (RUN, marker_name(name, RUNS_AGAIN), 0) in self.positions
        if has_failed or any(self._unasked(step) and not is_skipped(step) and step["name"] != name for step in between):
            self.late_steps.add(name)
        return name in self.late_steps

    def count_failures(self, name: str) -> int:
        """Returns the number of failed tries that earlier attempts have recorded for a step."""
        return next(index for index in itertools.count() if (FAILURE, name, index) not in self.positions)

    def find_next_recorded(self, is_skipped: Callable[[Json], bool]) -> Key | None:
        """Returns the step or wait that an earlier run did next, from this run's current point in the history.

        Returns None if no earlier run got further, or if the next event was a compensation or the task's cancellation.
        Steps for which `is_skipped` returns True are ignored.
        """
        if self._last_delivered == math.inf:
            return None
        for step in itertools.islice(self.steps, int(self._last_delivered) + 1, self.cancellation):
            if step["kind"] == RUN and " (compensating" in step["name"] and is_marker(step["name"]):
                return None
            if (key := self._unasked(step)) and not is_skipped(step):
                return key
        later = (wait for wait in self.open.values() if _sortable(wait.get("since", "")) >= self.seen[0])
        return next(filter(None, map(self._unasked, later)), None)

    def has_awaited_steps_later(self) -> bool:
        """Reports whether the rest of the history proves that an earlier run let its running steps finish.

        A run lets its steps finish before it compensates, and before the brief suspension of waits.catch_up. In both
        cases the SDK records a step of its own (a marker), and this method looks for such a step.
        """
        later = () if self._last_delivered == math.inf else self.steps[int(self._last_delivered) + 1 :]
        return any(is_marker(step["name"]) and (step["kind"] == SLEEP or " (compensating" in step["name"]) for step in later)

    def follows_cancellation(self, key: Key) -> bool:
        """Reports whether a step was recorded after the task was cancelled."""
        return self.cancellation is not None and self.positions.get(key, -1) > self.cancellation

    def find_work_before_cancellation(self, progress: float) -> str | None:
        """Returns the name of a step or a child task that finished after position `progress`, but before the
        cancellation.

        Returns None if there is no such step or child task.
        """
        later = () if progress == math.inf else self.steps[int(progress) + 1 : self.cancellation]
        return next((step["name"] for step in later if step["kind"] in (RUN, CALL) and not is_marker(step["name"])), None)

    @property
    def has_passed_cancellation(self) -> bool:
        """Whether the handler has received a step that was still unfinished when the task was cancelled."""
        return self.cancellation is not None and self._last_delivered > self.cancellation

    @property
    def progress(self) -> float:
        """The highest position that the handler has received, or infinity once it has received a new step."""
        return self._last_delivered

    def await_cancellation(self, awaits: bool) -> None:
        """Starts the wait for the CANCELLATION signal if `awaits` is true, and otherwise cancels that wait."""
        if awaits:
            self.cancels.pop(CANCELLATION, None)
            if not self.has(CANCELLATION):
                self.starts[CANCELLATION] = park_of(CANCELLATION)
        elif not self.starts.pop(CANCELLATION, None) and CANCELLATION in self.open:
            self.cancels[CANCELLATION] = False

    def _time_of(self, moment: Moment) -> str:
        """Converts a Moment to a sortable timestamp. A step whose time is still unknown sorts after all real times."""
        known, key = moment
        if key is None:
            return known
        step = self.find(key)
        return "9999" if step is None else max(known, _sortable(step.get("time", "")))

    def claim_marker(self, kind: str, name: str, note: str) -> Key:
        """Reserves and returns an unused key for a marker, which is a step that the SDK adds to the history for itself.

        The marker is named "NAME (NOTE)". If that name is taken, a number is added to the note.
        """
        key, n = (kind, marker_name(name, note), 0), 1
        while key in self.positions or key in self.used:
            n += 1
            key = (kind, marker_name(name, f"{note} {n}"), 0)
        self.used.add(key)
        return key

    def cancel(self, key: Key, lets_finish: bool = False) -> None:
        """Cancels a wait.

        With `lets_finish`, the masters let a running child task finish its attempt, so that it gets an outcome.
        """
        if key[0] == SIGNAL:
            self._abandoned.add(key[1])
        elif self.starts.pop(key, None):
            self.count -= 1
        elif key in self.open:
            self.cancels[key] = self.cancels.get(key, False) or (lets_finish and key[0] == CALL)

    def match(self, waits: Iterable[SignalWait]) -> list[Match]:
        """Pairs signal waits with the signals that have not been received. Pass the oldest wait first."""
        matches = []
        after: dict[str, int] = {}
        for wait in waits:
            matches.append(self._match(wait, after.get(wait.name, self._first_unreceived.get(wait.name, 0))))
            after[wait.name] = matches[-1].indexes[-1] + 1
        return matches

    def _match(self, wait: SignalWait, index: int) -> Match:
        """Finds the first signal or timeout from `index` on that applies to a wait.

        It skips signals that cannot be decoded, and the timeouts of cancelled waits.
        """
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
            timed = "since" in step and not self._is_inherited_timer(wait, step)
            if (timed or "since" not in step) if step.get("error") else (_try_decode(wait, step) or wait.takes_unreadable):
                return Match(wait, indexes, self.positions[key], {})
            if left is not None:
                left -= self.time_waited(wait, step)
            index += 1

    def time_waited(self, wait: SignalWait, signal: Json) -> float:
        """Returns the seconds of a wait's timeout that had passed when a signal arrived."""
        if "since" not in signal or self._is_inherited_timer(wait, signal):
            return 0.0
        return (nanoseconds(signal["time"]) - nanoseconds(signal["since"])) / 1e9

    def _is_inherited_timer(self, wait: SignalWait, timer: Json) -> bool:
        """Reports whether a timer belongs to an earlier, cancelled wait for the same signal."""
        return wait.name in self._abandoned and _sortable(timer["since"]) < self._time_of(wait.made)

    def _needs_new_timer(self, wait: SignalWait, timer: Json) -> bool:
        """Reports whether `wait` needs a new timer, because the open timer belongs to an earlier, cancelled wait.

        Normally the older start time reveals the old timer. The times can be equal, however, if the earlier wait lost a
        race within the suspension that started its timer. The timer's length then decides.
        """
        if _sortable(timer["since"]) != self._time_of(wait.made):
            return self._is_inherited_timer(wait, timer)
        length = (nanoseconds(timer["until"]) - nanoseconds(timer["since"])) / 1e9 if timer.get("until") else 0
        return abs(length - (wait.timeout or 0)) > 0.002

    def receive(self, match: Match) -> None:
        """Notes that the handler receives a signal, or the timeout of a signal wait."""
        name = match.wait.name
        received, first = self._received.setdefault(name, set()), self._first_unreceived.get(name, 0)
        received.update(match.indexes)
        while first in received:
            received.remove(first)
            first += 1
        self._first_unreceived[name] = first

    def received(self) -> dict[str, int]:
        """Returns, for each signal name, how many signals the handler has received."""
        return dict(self._first_unreceived)

    def unreceived_signals(self) -> list[Json]:
        """Returns the signals that the handler has not received.

        Names that the handler has not waited for are ignored, because new code may have removed those waits.
        """
        names = {name for kind, name, _ in self.asked if kind == SIGNAL}
        signals = (step for step in self.steps if key_of(step)[0] == SIGNAL and not step.get("error"))
        return [signal for signal in signals if signal["name"] in names and not self._has_received(signal)]

    def _has_received(self, signal: Json) -> bool:
        _, name, index = key_of(signal)
        return index < self._first_unreceived.get(name, 0) or index in self._received.get(name, ())

    def is_pending(self, name: str) -> bool:
        """Reports whether a signal was sent that the handler has not received."""
        return self._signals.get(name, -1) >= self._first_unreceived.get(name, 0)

    def loses_signals(self, name: str) -> bool:
        """Reports whether a signal with this name would be lost if the task succeeded now.

        A signal is not lost if its sender asked to start the task when needed (signal-with-start). The masters pass
        such a signal on to a new task.
        """
        indexes = range(self._first_unreceived.get(name, 0), self._signals.get(name, -1) + 1)
        signals = filter(None, (self.find((SIGNAL, name, index)) for index in indexes))
        return any(not signal.get("passes_on") and not signal.get("error") for signal in signals)

    def receipts(self) -> list[Json]:
        """Returns the API's ReceivedSignals messages for the report of a completed task."""
        names = sorted(self._signals.keys() | self.closing)
        return [{"name": name, "count": self._first_unreceived.get(name, 0), "none_pending": name in self.closing} for name in names]

    def changes(self, signals: list[Match]) -> tuple[list[Json], list[Json]]:
        """Returns the waits that a suspension has to start, and the waits that it has to cancel.

        A signal wait that needs a new timer is in both lists.
        """
        awaited = {key_of(m.park): m for m in signals if m.position is None}
        cancel = dict(self.cancels)
        for key, timer in self.open.items():
            given_up = key[0] == SIGNAL and key[1] in self._abandoned
            if given_up and (key not in awaited or self._needs_new_timer(awaited[key].wait, timer)):
                cancel[key] = False
        start = [m.park for key, m in awaited.items() if key not in self.open or key in cancel]
        parks = [park_of(key) | {"let_finish": True} if lets_finish else park_of(key) for key, lets_finish in cancel.items()]
        return [*self.starts.values(), *start], parks

    def send(self, start: Iterable[Json], cancel: Iterable[Json] = ()) -> None:
        """Notes that these waits are being started and cancelled by a request to the masters."""
        for key in map(key_of, cancel):
            for waits in (self.cancels, self.open, self._sent):
                waits.pop(key, None)
        for park in start:
            self.starts.pop(key := key_of(park), None)
            # Do not store a signal wait as open, because `match` needs the masters' own record of the wait's timer.
            if key[0] != SIGNAL or key == CANCELLATION:
                self.open[key] = self._sent[key] = park


def _try_decode(wait: SignalWait, step: Json) -> bool:
    """Decodes a signal into `wait.values` unless it is there already, and reports whether decoding has succeeded."""
    index = step.get("index", 0)
    if index not in wait.values:
        try:
            wait.values[index] = (wait.read(step),)
        except ValueError as e:
            wait.values[index] = e
    return not isinstance(wait.values[index], ValueError)


def _sortable(text: str) -> str:
    return text.removesuffix("Z")  # without the Z, a shorter fraction of a second sorts first


def nanoseconds(text: str) -> int:
    """Parses a UTC timestamp as nanoseconds since 1970. A `datetime` would lose the last three digits."""
    head, _, fraction = text.removesuffix("Z").partition(".")
    whole = datetime.datetime.fromisoformat(f"{head}+00:00").timestamp()
    return int(whole) * 10**9 + int(fraction.ljust(9, "0"))
