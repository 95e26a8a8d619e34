"""Stores the steps and waits of a workflow in a test mode, as the masters would store them."""

from __future__ import annotations

import base64
import datetime
import itertools
from typing import Any

from .._core.durations import seconds
from .._workflow.history import CANCELLATION, park_of
from .._workflow.replay_errors import ANSWERED, REJECTED

Json = dict[str, Any]

SIGNAL, CALL, VALUE, ANSWER = "STEP_SIGNAL", "STEP_CALL", "STEP_VALUE", "STEP_ANSWER"

_ATTEMPT_STEP_KINDS = ("STEP_RUN", "STEP_FAILURE")  # the kinds of the steps that an attempt records itself
# The fields that are copied when an unreceived signal is delivered again, after a restart or to a new task.
_CARRIED_OVER_FIELDS = ("result", "content_type", "request_id", "answered", "outcome", "outcome_binding", "passes_on")


def now() -> str:
    """Returns the current time in the API's format."""
    return datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def _wait_key(wait: Json) -> tuple[str, str, int]:
    return wait["kind"], wait.get("name", ""), wait.get("index", 0)


class History:
    """The in-memory history of one task.

    Timers expire in the order of their deadlines, on a simulated clock that jumps from one deadline to the next.
    """

    def __init__(self) -> None:
        self.steps: list[Json] = []
        self.round = 0
        self.failures = 0  # the number of failed attempts since the last step or new wait
        self._waits: dict[tuple[str, str, int], Json] = {}
        # Whether the handler is inside a saga, and therefore waits for the signal CANCELLATION.
        self.is_inside_saga = False
        self.is_compensating = False  # whether the task has received the signal CANCELLATION
        self._assigned_step_count = 0  # how many steps the latest attempt's assignment contained
        self._has_received_signal = False  # whether the handler received any signal before a restart
        self.clock = 0.0  # The simulated time in seconds. A child task's clock starts at its parent's time.
        self.values: dict[str, Json] = {}  # the latest published value of each name
        self.answers: dict[tuple[str, str], Json] = {}  # the answers to requests, by name and request id
        self._published: dict[str, Json] = {}  # the API's Published message for each name
        # The API's Published messages for the values that were published since the last step. If the attempt fails, the
        # next attempt publishes these values again.
        self.unsettled: dict[str, Json] = {}

    @classmethod
    def of_export(cls, steps: list[Json], waits: list[Json]) -> History:
        """Builds a History from the steps and waits of an exported record."""
        history = cls()
        history._waits = {_wait_key(wait): wait for wait in waits}
        for step in steps:
            # An export does not say how many `publish` calls led to a value. Use the value's version, which is an upper
            # bound.
            if step["kind"] == VALUE:
                history._published[step["name"]] = {"name": step["name"], "count": step["index"], "position": len(history.steps)}
            elif step["kind"] != ANSWER:
                history.steps.append(step)
        return history

    def export(self) -> Json:
        """Returns the fields of a task's record that describe the workflow."""
        steps = list(self.steps)
        for value in sorted(self.values.values(), key=lambda value: -value["position"]):
            steps.insert(value["position"], {field: value[field] for field in ("kind", "name", "index", "result", "content_type", "time")})
        waits = [{field: wait[field] for field in ("kind", "name", "index", "since") if field in wait} for wait in self._waits.values()]
        return {"steps": [*steps, *self.answers.values()], "waits": waits}

    def assignment(self) -> Json:
        """Returns the fields of an assignment that describe the workflow."""
        self._commit_published()
        self._assigned_step_count = len(self.steps)
        waits = [*self._waits.values(), *([park_of(CANCELLATION)] if self.is_inside_saga else [])]
        known = {"steps": list(self.steps), "waits": waits, "published": list(self._published.values())}
        return {**known, "round": self.round, "failures": self.failures}

    def publish(self, done: Json) -> None:
        """Records a published value, or the answer to a request."""
        name = done["name"]
        step = {field: done[field] for field in ("name", "result", "content_type", "error") if field in done} | {"time": now()}
        if request_id := done.get("answers"):
            self._commit_published()
            self.answers.setdefault((name, request_id), {**step, "kind": ANSWER, "request_id": request_id})
            outcome = {"outcome": REJECTED if "error" in step else ANSWERED, "outcome_binding": done.get("binding", False)}
            for signal in self.steps:
                if (signal["name"], signal.get("request_id")) == (name, request_id) and not signal.get("answered"):
                    signal.update(outcome, answered=True)
            return
        version = self.values.get(name, {}).get("index", 0) + 1
        self.values[name] = {**step, "kind": VALUE, "index": version, "position": len(self.steps)}
        if not done.get("nested"):
            self.unsettled[name] = {"name": name, "count": done["publish"], "position": len(self.steps)}

    def _commit_published(self) -> None:
        self._published.update(self.unsettled)
        self.unsettled.clear()

    def add(self, step: Json) -> None:
        """Records a step, and closes the open wait that has the same key."""
        self._commit_published()
        self._waits.pop(_wait_key(step), None)
        if step["kind"] != SIGNAL:
            self.failures = 0
        self.steps.append({**step, "time": now()})

    def end(self, wait: Json, outcome: Json) -> None:
        """Records the step that ends a wait."""
        kind, name, index = _wait_key(wait)
        if kind in (SIGNAL, CALL) and (waiting := self._waits.get(_wait_key(wait))):
            outcome = {**outcome, "since": waiting["since"]}
        self.add({"kind": kind, "name": name, "index": index, "input_digest": wait.get("input_digest", "0"), **outcome})

    def signal(self, name: str, outcome: Json) -> None:
        """Records the next signal with this name."""
        taken = {step["index"] for step in self.steps if _wait_key(step)[:2] == (SIGNAL, name)}  # a later wait may have timed out
        index = next(index for index in itertools.count() if index not in taken)
        self.end({"kind": SIGNAL, "name": name, "index": index}, outcome)

    def has_pending(self, receipts: list[Json]) -> bool:
        """Returns True if the task may not complete yet, because it has to receive a pending signal first."""
        received = {r["name"]: r["count"] for r in receipts if r["none_pending"]}
        return any(step["name"] in received for step in self._unreceived(received))

    def _unreceived(self, received: dict[str, int]) -> list[Json]:
        """Returns the signals that the handler has not received, given its count for each name. Timeouts are excluded."""
        sent = (step for step in self.steps if step["kind"] == SIGNAL and not step.get("error"))
        return [step for step in sent if step["index"] >= received.get(step["name"], 0)]

    def change_waits(self, start: list[Json], cancel: list[Json]) -> None:
        """Closes the waits in `cancel`, and opens the waits in `start`."""
        for wait in cancel:
            self._waits.pop(_wait_key(wait), None)
            self.is_inside_saga &= _wait_key(wait) != CANCELLATION
        since = now()
        for wait in start:
            if _wait_key(wait) == CANCELLATION:
                self.is_inside_saga = not self.is_compensating
                continue
            self.failures = 0
            deadline = self.clock + seconds(wait.get("patience", ""))
            self._waits.setdefault(_wait_key(wait), {**wait, "since": since, "deadline": deadline})

    def begin_compensation(self, reason: str) -> None:
        """Records the cancellation of a task that is inside a saga, and closes all waits but those for child tasks."""
        self._waits = {key: wait for key, wait in self._waits.items() if wait["kind"] == CALL}
        self.is_inside_saga, self.is_compensating, self.failures = False, True, 0
        # Let the cancellation precede the signals and results that the handler has not seen yet. Otherwise, an approval
        # that arrived just before the cancellation could complete the saga.
        later = self.steps[self._assigned_step_count :]
        self.steps[self._assigned_step_count :] = [step for step in later if step["kind"] in _ATTEMPT_STEP_KINDS]
        self.end(park_of(CANCELLATION), {"result": base64.b64encode(reason.encode()).decode()})
        self.steps += [step for step in later if step["kind"] not in _ATTEMPT_STEP_KINDS]

    def signals_for_successor(self, receipts: list[Json], first_signals: int) -> list[Json]:
        """Returns the signals that a new task has to take over, because this task has succeeded without receiving them.

        Only signals that were sent with `signal_with_start` are passed on.

        `first_signals` is the number of signals that started this task. If the task has received no signal at all,
        those signals are dropped. Otherwise, a handler that ignores its signals would start new tasks for ever.
        """
        left = self._unreceived({receipt["name"]: receipt["count"] for receipt in receipts})
        has_received = self._has_received_signal or len(left) < len(self._unreceived({}))
        return [signal for signal in left[0 if has_received else first_signals :] if signal.get("passes_on")]

    def calls(self) -> list[Json]:
        """Returns the open waits for child tasks."""
        return [wait for wait in self._waits.values() if wait["kind"] == CALL]

    def skip_time(self) -> bool:
        """Expires the earliest timer, and returns True.

        Returns False, and does nothing, if the task has no timer, or waits for a signal or a child task.
        """
        waits = self._waits.values()
        if not waits or any(wait["kind"] in (SIGNAL, CALL) for wait in waits):
            return False
        self.expire(min(waits, key=lambda wait: float(wait["deadline"])))
        return True

    def timers(self) -> list[Json]:
        """Returns the open waits that have a deadline."""
        return [wait for wait in self._waits.values() if wait["kind"] != CALL and (wait["kind"] != SIGNAL or wait.get("patience"))]

    def expire(self, timer: Json) -> None:
        """Advances the clock to a timer's deadline, and finishes that sleep or times out that wait for a signal."""
        self.clock = max(self.clock, timer["deadline"])
        self.end(timer, {"error": "not in time"} if timer["kind"] == SIGNAL else {})

    def restart(self, received: dict[str, int]) -> None:
        """Clears the history for a restart. Published values, answers and unreceived signals remain."""
        self._published, self.unsettled = {}, {}
        for value in self.values.values():
            value["position"] = 0
        signals = self._unreceived(received)
        self._has_received_signal |= len(signals) < len(self._unreceived({}))
        self.steps, self._waits, self.round, self.is_inside_saga = [], {}, self.round + 1, False
        for step in signals:
            self.carry_over(step)

    def carry_over(self, signal: Json) -> None:
        """Adds a leftover signal to this history. The signal comes from before a restart, or from an earlier task."""
        self.signal(signal["name"], {field: signal[field] for field in _CARRIED_OVER_FIELDS if field in signal})
