"""Stores notes: the metadata that an agent's step records in addition to its result or its error.

The histories of unfinished tasks contain notes, so their format must not change. These notes exist:

    run        in the first model request of an agent run: the data by which a replay recognizes that run
    request    the digests of a model request
    usage      the amount that a try has added to the run's usage
    error      the exception of a failed try
    partial    the partial response that a failed try has streamed to the handler
    opened_at  the length of the history when a response started to stream to the handler

If a task's results are encrypted, so are its notes. Steps that earlier SDK versions have recorded have no notes.
"""

from __future__ import annotations

import base64
import json
import zlib
from typing import Any

from .. import _values as values
from .._workflow.history import FAILURE, Json
from .._workflow.state import Steps
from .._workflow.step_records import open_result
from .._workflow.step_runner import MAX_DETAILS, details_of

_NOTES_KEY = "__taskraft__"  # The extra field of a result that holds the notes. Earlier SDK versions ignore the field.


def attach(result: Any, notes: Json) -> Any:
    """Returns a step's result with the SDK's metadata (the notes) added as an extra field."""
    return {**result, _NOTES_KEY: notes} if notes else result


def detach(result: Any) -> Json:
    """Removes the SDK's metadata (the notes) from a step's result, and returns that metadata."""
    notes: Json = result.pop(_NOTES_KEY, {}) if isinstance(result, dict) else {}
    return notes


def of_step(steps: Steps, step: Json) -> Json:
    """Returns the metadata (the notes) that the SDK has stored with a recorded step or a failed try."""
    if step["kind"] == FAILURE:
        return unpack(steps, details_of(step))
    return detach(values.decode(*open_result(steps, step)))


def pack(steps: Steps, notes: Json) -> str:
    """Encodes a failed try's metadata (the notes) as the text for the try's details in the history.

    The texts and lists in the notes "error" and "partial" are truncated until the text fits. If it never fits, both
    notes are dropped.
    """
    for length in (None, 1024, 256, 48):
        text = _compress_and_seal(steps, notes | {key: _truncate(notes[key], length) for key in ("error", "partial") if key in notes})
        if len(text) <= MAX_DETAILS:
            return text
    return _compress_and_seal(steps, {key: note for key, note in notes.items() if key not in ("error", "partial")})


def _truncate(data: Any, length: int | None) -> Any:
    if isinstance(data, dict):
        return {key: item if key == "class" else _truncate(item, length) for key, item in data.items()}
    if isinstance(data, list):
        return [_truncate(item, length) for item in data[:length]]
    return data[:length] if isinstance(data, str) else data


def _compress_and_seal(steps: Steps, notes: Json) -> str:
    data, content_type = zlib.compress(json.dumps(notes).encode()), "application/zlib"
    if steps.keys is not None:
        data, content_type = steps.keys.seal_result(steps.attempt, data, content_type)
    return f"{content_type} {base64.b64encode(data).decode()}"


def unpack(steps: Steps, details: str) -> Json:
    """Decodes the notes from a details text that `pack` has returned."""
    if not details:
        return {}
    content_type, _, result = details.partition(" ")
    data, _ = open_result(steps, {"result": result, "content_type": content_type})
    notes: Json = json.loads(zlib.decompress(data))
    return notes
