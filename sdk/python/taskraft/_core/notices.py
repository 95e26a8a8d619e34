"""Logs warnings about calls that have succeeded, but may not do what their callers intend."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Mapping
from typing import Any

log = logging.getLogger("taskraft")

MAX_REMEMBERED = 1000  # the number of distinct warnings that warn_once remembers

_logged: set[str] = set()


def warn_once(text: str) -> None:
    """Logs a warning, unless this process has recently logged the same text. It never raises."""
    if text in _logged:
        return
    if len(_logged) >= MAX_REMEMBERED:
        _logged.clear()
    _logged.add(text)
    with contextlib.suppress(Exception):  # from a filter or handler of the application
        log.warning("%s", text)


def log_warnings(answer: Mapping[str, Any]) -> None:
    """Logs the masters' warnings about a change that they have accepted."""
    for text in answer.get("warnings", ()):
        log.warning("%s", text)


def log_submit_warnings(answer: Mapping[str, Any]) -> None:
    """Logs each warning about a submit once, because a program repeats its submits."""
    for text in answer.get("warnings", ()):
        warn_once(text)
