"""Computes digests of an agent's input, with which a replay recognizes a recorded run or request."""

from __future__ import annotations

import datetime
import enum
import json
import pathlib
import re
import uuid
from collections.abc import Iterable
from typing import Any, NamedTuple

from pydantic_ai import messages
from pydantic_core import to_jsonable_python

from .._workflow.digests import input_digest

# Matches dates, times of day, and Unix times in seconds, milliseconds, microseconds or nanoseconds.
_TIMESTAMP_PATTERN = re.compile(r"\d{4}-\d\d-\d\d|\d\d?:\d\d(:\d\d)?(\.\d+)?|\b[12]\d{9}(\d{3}){0,3}(\.\d+)?\b")


class Digests(NamedTuple):
    """Two digests of one input: `exact` covers the complete input, and `timeless` omits its timestamps."""

    exact: int
    timeless: int


def digests_of(history: Iterable[messages.ModelMessage], *more: Any) -> Digests:
    """Returns the digests of the messages' contents and of the values `more`.

    The timestamps and ids that the library adds to messages are left out.
    """
    contents = list(more)
    for message in history:
        contents.append(getattr(message, "instructions", None))
        contents += [getattr(part, field, None) for part in message.parts for field in ("tool_name", "args", "content")]
    text = json.dumps(to_jsonable_python(contents, bytes_mode="base64", fallback=lambda value: type(value).__name__), sort_keys=True)
    return Digests(input_digest("", text.encode()), input_digest("", _TIMESTAMP_PATTERN.sub("", text).encode()))


def outline(deps: Any, depth: int = 2) -> Any:
    """Returns the scalar values in the top `depth` levels of a run's dependencies, for use in a digest.

    Deeper levels are ignored, because dependencies can also contain objects such as clients and generators.
    """
    if deps is None or isinstance(deps, (str, int, float, uuid.UUID, datetime.date, pathlib.PurePath, enum.Enum)):
        return str(deps)
    if not depth:
        return None
    if isinstance(deps, (list, tuple)):
        return [outline(item, depth - 1) for item in deps]
    if isinstance(deps, (dict, frozendict)):
        return {str(key): outline(item, depth - 1) for key, item in deps.items()}
    names = getattr(deps, "__dict__", None) or getattr(deps, "__slots__", ())
    return {name: outline(getattr(deps, name, None), depth - 1) for name in names if not name.startswith("_")}
