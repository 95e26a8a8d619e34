"""Adds task IDs to log records, and sets up default logging for programs that do not configure it."""

from __future__ import annotations

import logging
from typing import Any

from .attempt import current

_FORMAT = "%(asctime)s %(levelname)s %(task)s%(message)s"


def add_task_fields() -> None:
    """Adds attributes that identify the task to every log record that a handler creates.

    The attribute names have a prefix, because logging rejects an `extra` whose key a record already has.
    """
    before = logging.getLogRecordFactory()
    if getattr(before, "adds_task_fields", False):
        return

    def create(*args: Any, **kwargs: Any) -> logging.LogRecord:
        record = before(*args, **kwargs)
        if (attempt := current.get(None)) is not None:
            record.__dict__.update(attempt.log_fields())
        return record

    create.adds_task_fields = True  # type: ignore[attr-defined]
    logging.setLogRecordFactory(create)


def use_default() -> None:
    """Logs INFO and above to stderr, unless the application has configured logging.

    Call this function after importing the application's modules. Otherwise their basicConfig would have no effect.
    """
    root = logging.getLogger()
    if root.handlers:
        return
    root.addHandler(_Default())
    if root.level == logging.WARNING:
        root.setLevel(logging.INFO)


class Fallback(logging.Handler):
    """A root log handler that accepts only the records that none of the application's log handlers receive."""

    def filter(self, record: logging.LogRecord) -> bool:
        logger: logging.Logger | None = logging.getLogger(record.name)
        while logger is not None:
            if any(h is not self and type(h) is not logging.NullHandler for h in logger.handlers):
                return False
            logger = logger.parent
        return True


class _Default(Fallback, logging.StreamHandler):  # type: ignore[type-arg]
    def __init__(self) -> None:
        super().__init__()
        self.setFormatter(logging.Formatter(_FORMAT))

    def format(self, record: logging.LogRecord) -> str:
        task = getattr(record, "taskraft_task_id", None)
        prefix = "" if task is None or record.name == "taskraft" else f"task {task}: "
        return super().format(logging.makeLogRecord({**record.__dict__, "task": prefix}))
