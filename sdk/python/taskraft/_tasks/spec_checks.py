"""Repeats a master's validation of a submitted task, for test modes and for submits that wait for a commit."""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterator
from typing import Any

from .._core.durations import seconds
from .._transport.size_limits import decoded_size, largest
from ..errors import Refused
from .call import CALLBACKS

# BEGIN GENERATED from task.proto by make generate.
_INTEGERS = {
    "priority": (-100, 100),
    "max_attempts": (1, 100),
}
_SECONDS = {
    "delay": (0, 3153600000),
    "timeout": (0.001, 2592000),
    "backoff": (0.001, 2592000),
    "expires_in": (0.001, 3153600000),
    "retain": (1, 31536000),
    "at_latest": (0.001, 3153600000),
    "deadline": (0.001, 3153600000),
}
_TEXTS = {
    "kind": 128,
    "content_type": 128,
    "request_id": 128,
    "concurrency_key": 128,
    "unique_key": 128,
}
# END GENERATED
_NOT_IN_CALLBACKS = ("request_id", "unique_key", "after", "after_items", *CALLBACKS)


def check_spec(spec: dict[str, Any], max_payload: int, is_callback: bool = False) -> None:
    """Raises Refused if a master would reject the task. `spec` is the task in the API's JSON."""
    if found := list(_violations(spec, max_payload, is_callback)):
        fields = [{"field": name, "description": why} for name, why in found]
        raise Refused(400, {"reason": "INVALID_FIELD", "detail": ": ".join(found[0]), "fields": fields})


def limit_before_start(spec: dict[str, Any]) -> str:
    """Returns "expires_in" or "deadline" if that option would expire the task before its start time, and "" otherwise."""
    wait = _seconds_until(spec["run_at"]) if "run_at" in spec else seconds(spec.get("delay", ""))
    return next((name for name in ("expires_in", "deadline") if name in spec and seconds(spec[name]) <= wait), "")


def _seconds_until(time: str) -> float:
    return (datetime.datetime.fromisoformat(time) - datetime.datetime.now(datetime.UTC)).total_seconds()


def _violations(spec: dict[str, Any], max_payload: int, is_callback: bool) -> Iterator[tuple[str, str]]:
    for name, value in spec.items():
        if want := _unmet_requirement(name, value):
            yield name, f"got {value!r:.120}, want {want}"
    most = max_payload if is_callback else largest(spec["content_type"])
    if (size := decoded_size(spec["payload"])) > most:
        yield "payload", f"got {size} bytes, want at most {most}"
    if "run_at" in spec and "delay" in spec:
        yield "run_at", "cannot be combined with delay"
    if spec.get("unique_until") and not spec.get("unique_key"):
        yield "unique_until", "given without a unique_key"
    if limit := limit_before_start(spec):
        yield limit, "the task would never run: want more than the time until its start, because both count from the submit"
    for name in CALLBACKS:
        for i, callback in enumerate(spec.get(name, ())):
            found = [(key, "not allowed in a callback") for key in _NOT_IN_CALLBACKS if callback.get(key)]
            for field, why in [*found, *_violations(callback, max_payload, is_callback=True)]:
                yield f"{name}[{i}].{field}", why


def _unmet_requirement(name: str, value: Any) -> str:
    """Returns a description of the values that a field accepts, or "" if `value` is valid."""
    if name in _INTEGERS:
        least, most = _INTEGERS[name]
        number = int(value) if isinstance(value, str) and re.fullmatch(r"-?\d+", value) else value
        return "" if number in range(least, most + 1) and value is not True else f"{least} to {most}"
    if name in _SECONDS:
        shortest, longest = _SECONDS[name]
        if name == "backoff":
            valid = shortest <= seconds(value["base"]) <= seconds(value["max"]) <= longest
            return "" if valid else f"a first and a longest delay, from {shortest} to {longest} seconds"
        return "" if shortest <= seconds(value) <= longest else f"{shortest} to {longest} seconds"
    if type(value) in (int, float):  # the API reads a number as text
        value = str(value)
    if name in _TEXTS and not _is_text(value, _TEXTS[name]):
        return f"a string of at most {_TEXTS[name]} bytes, without control characters"
    if name == "queue" and not (isinstance(value, str) and re.fullmatch("[a-z0-9_.-]{0,64}", value)):
        return "1 to 64 of the characters a-z 0-9 _ . -"
    if name in ("labels", "require"):
        valid = all(key and _is_text(key, 64) and len(text.encode()) <= 256 for key, text in value.items())
        if not valid or len(value) > 16:
            return "at most 16, with keys of 1 to 64 bytes and values of at most 256"
    if name == "run_at":
        return "at most 100 years ahead" if _seconds_until(value) > _SECONDS["delay"][1] else ""
    return ""


def _is_text(value: object, most: int) -> bool:
    return isinstance(value, str) and len(value.encode()) <= most and not re.search("[\0-\x1f\x7f]", value)
