"""Splits a large `submit_many` call into several requests.

A task's position is its index in the caller's whole list.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from .._tasks.call import Call
from .._transport.masters import encode
from .._transport.submit_batcher import MAX_BYTES, MAX_TASKS
from ..errors import CallTimeout, NoMaster, Refused, TaskraftError

_ID_BYTES = 20  # the maximum size of a task ID that replaces a position in `after_items`


@dataclass(slots=True)
class Part:
    """The tasks that are sent in one request."""

    first: int  # the position of this request's first task in the caller's list
    calls: list[Call[Any]] = field(default_factory=list)
    specs: list[bytes] = field(default_factory=list)  # the encoded JSON of each call

    def request(self, earlier: Sequence[int]) -> list[bytes]:
        """Returns the encoded tasks of this request.

        A dependency on a task of an earlier request is replaced by that task's ID, which `earlier` holds by position.
        """
        first, specs = self.first, list(self.specs)
        for i, call in enumerate(self.calls):
            if first and (items := _dependency_positions(call)):
                spec = call.spec()
                ids = [str(earlier[item]) for item in items if item < first]
                spec["after"] = [*spec.get("after", ()), *ids]
                spec["after_items"] = [item - first for item in items if item >= first]
                specs[i] = encode(spec)
        return specs


def divide(calls: Sequence[Call[Any]]) -> list[Part]:
    """Splits calls into requests that can be sent in sequence.

    Raises ValueError if a call depends on a position that is out of range or belongs to a later request.
    """
    parts: list[Part] = []
    size = 0
    for i, call in enumerate(calls):
        spec = call.encoded()
        if (
            not parts
            or len(parts[-1].specs) == MAX_TASKS
            or size + len(spec) + _extra_id_bytes(call, parts[-1]) > MAX_BYTES
        ):
            parts.append(Part(i))
            size = 0
        parts[-1].calls.append(call)
        parts[-1].specs.append(spec)
        size += len(spec) + _extra_id_bytes(call, parts[-1]) + 1
    if len(parts) > 1:  # the masters check a single request themselves
        for part in parts:
            _check_positions(calls, part)
    return parts


def _dependency_positions(call: Call[Any]) -> Sequence[int]:
    return call.options.get("after_items") or ()


def _extra_id_bytes(call: Call[Any], part: Part) -> int:
    items = _dependency_positions(call) if part.first else ()
    return _ID_BYTES * sum(item < part.first for item in items) if items else 0


def _check_positions(calls: Sequence[Call[Any]], part: Part) -> None:
    end = part.first + len(part.specs)
    for i in range(part.first, end):
        for item in _dependency_positions(calls[i]):
            if not 0 <= item < len(calls):
                raise ValueError(
                    f"tasks[{i}].after_items: got {item}, want a position below {len(calls)}"
                )
            if item >= end:
                raise ValueError(
                    f"tasks[{i}].after_items: got {item}, which a later request would submit: "
                    "put dependencies first, or use batch()"
                )


def note_partial(error: TaskraftError, submitted: Sequence[Any]) -> None:
    """Rewrites the error of one request, so that it describes the whole `submit_many` call.

    `submitted` holds the tasks that earlier requests have stored. The positions in the error are shifted by the number
    of those tasks.
    """
    if not (count := len(submitted)):
        return

    def shift(text: str) -> str:
        return re.sub(r"\btasks\[(\d+)\]", lambda m: f"tasks[{count + int(m[1])}]", text)

    if isinstance(error, Refused):
        error.detail = shift(error.detail)
        error.fields = {shift(name): shift(text) for name, text in error.fields.items()}
        error.metadata = {
            key: str(count + int(text)) if key == "item" else shift(text)
            for key, text in error.metadata.items()
        }
    elif isinstance(error, (NoMaster, CallTimeout)):
        error.maybe = True
    error.submitted = submitted
    note = f"the first {count} tasks were submitted, and are in the error's submitted"
    error.args = (f"{shift(str(error))}; {note}",)
