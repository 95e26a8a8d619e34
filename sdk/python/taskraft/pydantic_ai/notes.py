"""The notes that an agent's step records besides its result or its error. Unfinished tasks have them, so keep their form.

    run        in the first model request of a run: how a replay recognises that run
    request    the digests of a model request
    usage      what a try has added to the run's usage
    error      the exception of a failed try
    partial    the response that a failed try has streamed to the handler
    opened_at  the length of the history when a response began to stream to the handler

Notes are sealed like results. The steps of earlier SDKs have none.
"""

from __future__ import annotations

import base64
import json
import zlib
from typing import Any

from .. import _values as values
from .._workflow.history import FAILURE, Json
from .._workflow.state import Steps
from .._workflow.step_runner import MAX_DETAILS, details_of, open_result

_KEY = "__taskraft__"  # a further field of the result, which earlier SDKs ignore


def attach(result: Any, notes: Json) -> Any:
    """Returns a result with notes."""
    return {**result, _KEY: notes} if notes else result


def detach(result: Any) -> Json:
    """Removes and returns the notes of a result."""
    notes: Json = result.pop(_KEY, {}) if isinstance(result, dict) else {}
    return notes


def of_step(steps: Steps, step: Json) -> Json:
    """Returns the notes of a recorded step or failed try."""
    if step["kind"] == FAILURE:
        return unpack(steps, details_of(step))
    return detach(values.decode(*open_result(steps, step)))


def pack(steps: Steps, notes: Json) -> str:
    """Returns notes as the details of a failed try. The error's longest texts and lists are cut until they fit."""
    for length in (None, 1024, 256, 48):
        text = _pack(steps, notes | {key: _cut(notes[key], length) for key in ("error", "partial") if key in notes})
        if len(text) <= MAX_DETAILS:
            return text
    return _pack(steps, {key: note for key, note in notes.items() if key not in ("error", "partial")})


def _cut(data: Any, length: int | None) -> Any:
    if isinstance(data, dict):
        return {key: item if key == "class" else _cut(item, length) for key, item in data.items()}
    if isinstance(data, list):
        return [_cut(item, length) for item in data[:length]]
    return data[:length] if isinstance(data, str) else data


def _pack(steps: Steps, notes: Json) -> str:
    data, content_type = zlib.compress(json.dumps(notes).encode()), "application/zlib"
    if steps.keys is not None:
        data, content_type = steps.keys.seal_result(steps.attempt, data, content_type)
    return f"{content_type} {base64.b64encode(data).decode()}"


def unpack(steps: Steps, details: str) -> Json:
    """Undoes pack."""
    if not details:
        return {}
    content_type, _, result = details.partition(" ")
    data, _ = open_result(steps, {"result": result, "content_type": content_type})
    notes: Json = json.loads(zlib.decompress(data))
    return notes
