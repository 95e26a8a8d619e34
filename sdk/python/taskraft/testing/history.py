"""The steps and waits of a workflow in a test mode, as the masters would keep them."""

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

_OWN_KINDS = ("STEP_RUN", "STEP_FAILURE")  # of the steps that an attempt records
_CARRIED_OVER = ("result", "content_type", "request_id", "answered", "outcome", "outcome_binding", "passes_on")  # of a signal, in a restart


def now() -> str:
    """Returns the time as the API writes it."""
    return datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def _key(wait: Json) -> tuple[str, str, int]:
    return wait["kind"], wait.get("name", ""), wait.get("index", 0)


class History:
    """Timers end in the order of their deadlines, on a clock that jumps from one to the next."""

    def __init__(self) -> None:
        self.steps: list[Json] = []
        self.round = 0
        self.failures = 0  # of attempts, since the last step or new wait
        self._open: dict[tuple[str, str, int], Json] = {}
        self.is_inside_saga = False  # the handler waits for CANCELLATION
        self.is_compensating = False  # it has got that signal
        self._assigned = 0  # how many steps the latest attempt has got
        self._has_received_signal = False  # before a restart
        self.clock = 0.0  # seconds. A child task's clock starts at its parent's time.
        self.values: dict[str, Json] = {}  # the latest of each name
        self.answers: dict[tuple[str, str], Json] = {}  # by name and request id
        self._published: dict[str, Json] = {}  # the API's Published, by name
        self.unsettled: dict[str, Json] = {}  # the same since the last step. If the attempt fails, the next one publishes these again.

    @classmethod
    def of_export(cls, steps: list[Json], waits: list[Json]) -> History:
        """Returns the history in a task's record."""
        history = cls()
        history._open = {_key(wait): wait for wait in waits}
        for step in steps:
            if step["kind"] == VALUE:  # a record lacks the number of the call, which is at most the version
                history._published[step["name"]] = {"name": step["name"], "count": step["index"], "position": len(history.steps)}
            elif step["kind"] != ANSWER:
                history.steps.append(step)
        return history

    def export(self) -> Json:
        """Returns the fields of a task's record that describe the workflow."""
        steps = list(self.steps)
        for value in sorted(self.values.values(), key=lambda value: -value["position"]):
            steps.insert(value["position"], {field: value[field] for field in ("kind", "name", "index", "result", "content_type", "time")})
        waits = [{field: wait[field] for field in ("kind", "name", "index", "since") if field in wait} for wait in self._open.values()]
        return {"steps": [*steps, *self.answers.values()], "waits": waits}

    def assignment(self) -> Json:
        """Returns the fields of an assignment that describe the workflow."""
        self._settle()
        self._assigned = len(self.steps)
        waits = [*self._open.values(), *([park_of(CANCELLATION)] if self.is_inside_saga else [])]
        known = {"steps": list(self.steps), "waits": waits, "published": list(self._published.values())}
        return {**known, "round": self.round, "failures": self.failures}

    def publish(self, done: Json) -> None:
        """Records a value or an answer."""
        name = done["name"]
        step = {field: done[field] for field in ("name", "result", "content_type", "error") if field in done} | {"time": now()}
        if request_id := done.get("answers"):
            self._settle()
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

    def _settle(self) -> None:
        self._published.update(self.unsettled)
        self.unsettled.clear()

    def add(self, step: Json) -> None:
        """Records a step, which ends the wait with its key."""
        self._settle()
        self._open.pop(_key(step), None)
        if step["kind"] != SIGNAL:
            self.failures = 0
        self.steps.append({**step, "time": now()})

    def end(self, wait: Json, outcome: Json) -> None:
        """Records the step that ends a wait."""
        kind, name, index = _key(wait)
        if kind in (SIGNAL, CALL) and (waiting := self._open.get(_key(wait))):
            outcome = {**outcome, "since": waiting["since"]}
        self.add({"kind": kind, "name": name, "index": index, "input_digest": wait.get("input_digest", "0"), **outcome})

    def signal(self, name: str, outcome: Json) -> None:
        """Records the next signal with this name."""
        taken = {step["index"] for step in self.steps if _key(step)[:2] == (SIGNAL, name)}  # a later wait may have timed out
        index = next(index for index in itertools.count() if index not in taken)
        self.end({"kind": SIGNAL, "name": name, "index": index}, outcome)

    def has_pending(self, receipts: list[Json]) -> bool:
        """Reports whether a signal keeps a completion from being accepted."""
        received = {r["name"]: r["count"] for r in receipts if r["none_pending"]}
        return any(step["name"] in received for step in self._unreceived(received))

    def _unreceived(self, received: dict[str, int]) -> list[Json]:
        """Returns the signals beyond those that the handler has counted. A timeout is no signal."""
        sent = (step for step in self.steps if step["kind"] == SIGNAL and not step.get("error"))
        return [step for step in sent if step["index"] >= received.get(step["name"], 0)]

    def change_waits(self, start: list[Json], cancel: list[Json]) -> None:
        """Cancels waits, and starts others."""
        for wait in cancel:
            self._open.pop(_key(wait), None)
            self.is_inside_saga &= _key(wait) != CANCELLATION
        since = now()
        for wait in start:
            if _key(wait) == CANCELLATION:
                self.is_inside_saga = not self.is_compensating
                continue
            self.failures = 0
            deadline = self.clock + seconds(wait.get("patience", ""))
            self._open.setdefault(_key(wait), {**wait, "since": since, "deadline": deadline})

    def begin_compensation(self, reason: str) -> None:
        """Records the cancellation of a task that is inside a saga, and closes all waits but those for child tasks."""
        self._open = {key: wait for key, wait in self._open.items() if wait["kind"] == CALL}
        self.is_inside_saga, self.is_compensating, self.failures = False, True, 0
        # The signal overtakes what no attempt has seen, so that a last-moment approval does not complete the saga.
        later = self.steps[self._assigned :]
        self.steps[self._assigned :] = [step for step in later if step["kind"] in _OWN_KINDS]
        self.end(park_of(CANCELLATION), {"result": base64.b64encode(reason.encode()).decode()})
        self.steps += [step for step in later if step["kind"] not in _OWN_KINDS]

    def signals_for_successor(self, receipts: list[Json], first_signals: int) -> list[Json]:
        """Returns the signals of signal-with-start that a successful task has not received.

        A task that has received no signal keeps the first_signals that came with its submit, so every chain of successors ends.
        """
        left = self._unreceived({receipt["name"]: receipt["count"] for receipt in receipts})
        has_received = self._has_received_signal or len(left) < len(self._unreceived({}))
        return [signal for signal in left[0 if has_received else first_signals :] if signal.get("passes_on")]

    def calls(self) -> list[Json]:
        """Returns the open waits for child tasks."""
        return [wait for wait in self._open.values() if wait["kind"] == CALL]

    def skip_time(self) -> bool:
        """Ends the next timer, unless the task also waits for something that a test must provide."""
        waits = self._open.values()
        if not waits or any(wait["kind"] in (SIGNAL, CALL) for wait in waits):
            return False
        self.expire(min(waits, key=lambda wait: float(wait["deadline"])))
        return True

    def timers(self) -> list[Json]:
        """Returns the open waits that have a deadline."""
        return [wait for wait in self._open.values() if wait["kind"] != CALL and (wait["kind"] != SIGNAL or wait.get("patience"))]

    def expire(self, timer: Json) -> None:
        """Ends a sleep, or lets a wait for a signal time out."""
        self.clock = max(self.clock, timer["deadline"])
        self.end(timer, {"error": "not in time"} if timer["kind"] == SIGNAL else {})

    def restart(self, received: dict[str, int]) -> None:
        """Forgets everything but values, answers and the signals that the handler has not received."""
        self._published, self.unsettled = {}, {}
        for value in self.values.values():
            value["position"] = 0
        signals = self._unreceived(received)
        self._has_received_signal |= len(signals) < len(self._unreceived({}))
        self.steps, self._open, self.round, self.is_inside_saga = [], {}, self.round + 1, False
        for step in signals:
            self.carry_over(step)

    def carry_over(self, signal: Json) -> None:
        """Records a signal that an earlier round or task has not received."""
        self.signal(signal["name"], {field: signal[field] for field in _CARRIED_OVER if field in signal})
