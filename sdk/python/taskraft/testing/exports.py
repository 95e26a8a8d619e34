"""Reads an exported task record, and checks that the record has all the data that a replay needs."""

from __future__ import annotations

import copy
import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from .._core.textfile import decode_text
from .._transport import blobs
from .._workflow.history import CALL, RUN, SIGNAL, Key, count_received, is_replayed, key_of
from ..errors import TaskraftError
from .history import ANSWER, VALUE

Json = dict[str, Any]
Export = Mapping[str, Any] | str | bytes | os.PathLike[str]

RESTART = "STEP_RESTART"

_EXPORT_ADVICE = "export it with `taskraft task get ID -o json`"
_RESULT_KINDS = (RUN, CALL, RESTART, "STEP_SIGNAL", "STEP_REPEATED_SIGNAL")


class CannotReplay(TaskraftError, ValueError):
    """Raised by `replay` if the history is not a task's complete record, or does not belong to the task's definition."""


def read(export: Export) -> Json:
    """Parses an export, and returns a copy of its record in the form of the HTTP API, which omits empty fields."""
    found: Any = copy.deepcopy(dict(export)) if isinstance(export, Mapping) else _parse(export)
    if isinstance(found, dict):
        found = found.get("task", found.get("tasks", found))
    if isinstance(found, list):
        if len(found) != 1:
            raise CannotReplay(f"the history has {len(found)} tasks, want one: {_EXPORT_ADVICE}")
        found = found[0]
    if not isinstance(found, dict) or not isinstance(found.get("spec"), dict) or "id" not in found:
        raise CannotReplay(f"the history is not the record of a task: {_EXPORT_ADVICE}")
    record = _without_empty(found)
    record["spec"] = _without_empty(found["spec"])
    for field in ("steps", "waits"):
        record[field] = [_without_empty(one) for one in record.get(field, ())]
    return record


def _parse(export: str | bytes | os.PathLike[str]) -> Any:
    if isinstance(export, str) and export.lstrip("\ufeff \t\r\n").startswith(("{", "[")):
        text = export.lstrip("\ufeff")
    else:
        data, name = (export, "the history") if isinstance(export, bytes) else (Path(export).read_bytes(), export)
        try:
            text = decode_text(data, name)
        except ValueError as e:
            raise CannotReplay(str(e)) from None
    try:
        return json.loads(text)
    except ValueError as e:
        raise CannotReplay(f"the history is not JSON ({e}): {_EXPORT_ADVICE}") from None


def _without_empty(message: Json) -> Json:
    return {field: value for field, value in message.items() if value and (field, value) != ("task", "0")}


def check_whole(record: Json) -> None:
    """Raises CannotReplay if the masters have omitted the payload or the step results from a record."""
    task, queue = f"task {record['id']}", record["spec"].get("queue", "default")
    if record.get("payload_removed"):
        raise CannotReplay(f"{task} was archived without its payload and steps")
    if _is_stripped(record):
        row = f"it is a row of a list: {_EXPORT_ADVICE}"
        role = f"it was exported with a token that lacks the role read on queue {queue}"
        reason = row if "summary" in record else role if "result_restricted" in record else f"{role}, or {row}"
        raise CannotReplay(f"the record of {task} lacks its payload and step results: {reason}")
    steps = [step for step in record["steps"] if step["kind"] in _RESULT_KINDS and not step.get("error") and not step.get("unreceived")]
    dropped = not any(map(_has_data, steps)) and any(step["kind"] == RESTART or is_replayed(step) for step in steps)
    if record.get("state") == "SUCCEEDED" and dropped:
        advice = f"export an unfinished task, or run `taskraft queue set {queue} --keep-steps` before the next one succeeds"
        raise CannotReplay(f"{task} has succeeded, and its step results were dropped: {advice}")


def _is_stripped(record: Json) -> bool:
    holders = [record["spec"], *record["steps"]]
    if any(map(_has_data, holders)):
        return False
    return "summary" in record or "result_restricted" in record or any("content_type" in holder for holder in holders)


def _has_data(holder: Json) -> bool:
    return any(field in holder for field in ("payload", "payload_blob", "result", "result_blob"))


def check_large_values(record: Json, can_download: bool) -> None:
    """Raises CannotReplay if the record has only a blob reference for a value that the handler needs.

    With `can_download`, the results of child tasks may be missing, because the replay downloads them when needed.
    """
    restarted = any(step["kind"] == RESTART for step in record["steps"])
    missing = [] if restarted or not blobs.missing_reference(record["spec"], "payload") else ["the payload"]
    for step in record["steps"]:
        is_missing = blobs.missing_reference(step, "result") or step.get("omitted")
        if is_missing and step["kind"] not in (VALUE, ANSWER) and not (step["kind"] == CALL and can_download):
            missing.append(f"the result of {step.get('name', 'the restart')!r}")
    if missing:
        more = f" and {len(missing) - 1} more values" if len(missing) > 1 else ""
        advice = "retention has removed it" if can_download else "pass the task's id and a client, to download large values"
        raise CannotReplay(f"the record of task {record['id']} lacks {missing[0]}{more}: {advice}")


def received_signals(record: Json) -> list[Key]:
    """Returns the signals that the handler is known to have received."""
    counts = count_received(record["steps"], record["waits"])
    return [(kind, name, index) for kind, name, index in map(key_of, record["steps"]) if kind == SIGNAL and index < counts[name]]
