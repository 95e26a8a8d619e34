"""Forwards log records to the worker from a pool process whose imports have not configured logging."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable
from typing import Any

from ..logs import Fallback

_PLAIN = (str, int, float, bool, type(None))


def levels() -> dict[str, int]:
    """Returns the levels that are set in this process, by the names of their loggers."""
    loggers = list(logging.root.manager.loggerDict.items())
    found = {name: x.level for name, x in loggers if isinstance(x, logging.Logger) and x.level}
    return {**found, "": logging.root.level}


def install(levels: dict[str, int], send: Callable[[dict[str, Any]], None]) -> None:
    """Sends records to the worker, unless the application has given this process a root handler."""
    if logging.root.handlers:
        return
    for name, level in levels.items():
        if not name or not logging.getLogger(name).level:
            logging.getLogger(name).setLevel(level)
    logging.root.addHandler(_Forward(send))


class _Forward(Fallback):
    def __init__(self, send: Callable[[dict[str, Any]], None]) -> None:
        super().__init__()
        self._send = send

    def emit(self, record: logging.LogRecord) -> None:
        try:
            logging.Formatter().format(record)  # sets message and exc_text
            fields = {**record.__dict__, "msg": record.message, "args": None, "exc_info": None}
            self._send({k: v if type(v) in _PLAIN else str(v) for k, v in fields.items()})
        except Exception:
            self.handleError(record)


def deliver(fields: dict[str, Any]) -> None:
    """Passes a forwarded record to the worker's log handlers.

    This function bypasses Logger.handle, because error trackers hook into that method and have already seen the record
    in the pool process.
    """
    record = logging.makeLogRecord(fields)
    handlers: list[logging.Handler | None] = []
    logger: logging.Logger | None = logging.getLogger(record.name)
    while logger is not None:
        handlers += logger.handlers
        logger = logger.parent if logger.propagate else None
    for handler in handlers or [logging.lastResort]:
        if handler is not None and record.levelno >= handler.level:
            with contextlib.suppress(Exception):  # from a filter or handler of the application
                handler.handle(record)
