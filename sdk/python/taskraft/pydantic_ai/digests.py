"""Digests of what an agent is asked."""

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

# Dates, times of day, and Unix times in seconds or their fractions.
_TIME = re.compile(r"\d{4}-\d\d-\d\d|\d\d?:\d\d(:\d\d)?(\.\d+)?|\b[12]\d{9}(\d{3}){0,3}(\.\d+)?\b")


class Digests(NamedTuple):
    """The digest of an input, and that of the input without its timestamps."""

    exact: int
    timeless: int


def digests_of(history: Iterable[messages.ModelMessage], *more: Any) -> Digests:
    """Digests the contents of messages, without the times and ids that the library adds, and further values."""
    contents = list(more)
    for message in history:
        contents.append(getattr(message, "instructions", None))
        contents += [getattr(part, field, None) for part in message.parts for field in ("tool_name", "args", "content")]
    text = json.dumps(to_jsonable_python(contents, bytes_mode="base64", fallback=lambda value: type(value).__name__), sort_keys=True)
    return Digests(input_digest("", text.encode()), input_digest("", _TIME.sub("", text).encode()))


def outline(deps: Any, depth: int = 2) -> Any:
    """Returns the plain values near the top of a run's dependencies, which can also have clients and generators."""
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
