"""The steps and waits of a workflow in a test mode, as the masters would keep them."""

from __future__ import annotations

import datetime
from typing import Any

from ..durations import seconds

Json = dict[str, Any]

SIGNAL, CALL = "STEP_SIGNAL", "STEP_CALL"


def now() -> str:
    """Returns the time as the API writes it."""
    return datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def _key(wait: Json) -> tuple[str, str, int]:
    return wait["kind"], wait["name"], wait.get("index", 0)


class History:
    """Timers end in the order of their deadlines, on a clock that jumps from one to the next."""

    def __init__(self) -> None:
        self.steps: list[Json] = []
        self.round = 0
        self.failures = 0  # of attempts, since the last step or new wait
        self._open: dict[tuple[str, str, int], Json] = {}
        self._clock = 0.0

    def assignment(self) -> Json:
        """Returns the fields of an assignment that describe the workflow."""
        return {"steps": list(self.steps), "waits": list(self._open.values()), "round": self.round, "failures": self.failures}

    def add(self, step: Json) -> None:
        """Records a step, which ends the wait with its key."""
        self._open.pop(_key(step), None)
        if step["kind"] != SIGNAL:
            self.failures = 0
        self.steps.append({**step, "time": now()})

    def end(self, wait: Json, outcome: Json) -> None:
        """Records the step that ends a wait."""
        kind, name, index = _key(wait)
        self.add({"kind": kind, "name": name, "index": index, "input_digest": wait.get("input_digest", "0"), **outcome})

    def signal(self, name: str, outcome: Json) -> None:
        """Records the next signal with this name."""
        index = sum(_key(step)[:2] == (SIGNAL, name) for step in self.steps)
        self.end({"kind": SIGNAL, "name": name, "index": index}, outcome)

    def has_pending(self, receipts: list[Json]) -> bool:
        """Reports whether a signal keeps a completion from being accepted."""
        keys = set(map(_key, self.steps))
        return any(r["none_pending"] and (SIGNAL, r["name"], r["count"]) in keys for r in receipts)

    def change_waits(self, start: list[Json], cancel: list[Json]) -> None:
        """Cancels waits, and starts others."""
        for wait in cancel:
            self._open.pop(_key(wait), None)
        for wait in start:
            self.failures = 0
            deadline = self._clock + seconds(wait.get("patience", ""))
            self._open.setdefault(_key(wait), {**wait, "since": now(), "deadline": deadline})

    def calls(self) -> list[Json]:
        """Returns the open waits for child tasks."""
        return [wait for wait in self._open.values() if wait["kind"] == CALL]

    def skip_time(self) -> bool:
        """Ends the next timer, unless the task also waits for something that a test must provide."""
        waits = self._open.values()
        if not waits or any(wait["kind"] in (SIGNAL, CALL) for wait in waits):
            return False
        first = min(waits, key=lambda wait: float(wait["deadline"]))
        self._clock = first["deadline"]
        self.end(first, {})
        return True

    def restart(self, received: dict[str, int]) -> None:
        """Forgets everything but the signals that the handler has not received."""
        signals = [step for step in self.steps if step["kind"] == SIGNAL]
        self.steps, self._open, self.round = [], {}, self.round + 1
        for step in signals:
            if step["index"] >= received.get(step["name"], 0):
                self.signal(step["name"], {k: step[k] for k in ("result", "content_type")})
