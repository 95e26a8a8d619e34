"""Task ids in log records, and a default for programs that do not configure logging."""

from __future__ import annotations

import logging
from typing import Any

from .attempt import current

_FORMAT = "%(asctime)s %(levelname)s %(task)s%(message)s"


def add_task_fields() -> None:
    """Gives the log records of a handler attributes that name its task.

    They have a prefix because logging rejects an `extra` whose key a record already has.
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
    """Sends INFO and above to stderr, as far as the application has not configured logging.

    Call it after the application's modules are imported, or their basicConfig does nothing.
    """
    root = logging.getLogger()
    if root.handlers:
        return
    root.addHandler(_Default())
    if root.level == logging.WARNING:
        root.setLevel(logging.INFO)


class Fallback(logging.Handler):
    """A root handler for the records that no handler of the application has seen."""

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
