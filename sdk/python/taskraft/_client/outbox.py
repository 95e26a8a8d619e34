"""Creates the transactional outbox table and adds tasks to it, independently of the database library.

The table matches the definition in outbox/dialect.go.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from typing import Any

from .._core.sync_bridge import block
from .._tasks.call import Call
from .._tasks.spec_checks import check_spec
from .._tasks.submitted import Submitted
from .._transport import size_limits
from ..errors import TaskraftError
from .middleware_chain import around_submit

_COLUMNS = {
    "postgresql": (
        "bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY",
        "uuid NOT NULL DEFAULT gen_random_uuid()",
        "json NOT NULL",
        "timestamptz NOT NULL DEFAULT now()",
    ),
    "mysql": (
        "bigint AUTO_INCREMENT PRIMARY KEY",
        "char(36) NOT NULL DEFAULT (uuid())",
        "longtext CHARACTER SET utf8mb4 NOT NULL CHECK (json_valid(task))",
        "datetime(3) NOT NULL DEFAULT (utc_timestamp(3))",
    ),
    "sqlite": (
        "integer PRIMARY KEY AUTOINCREMENT",
        "text NOT NULL DEFAULT (lower(hex(randomblob(16))))",
        "text NOT NULL CHECK (json_valid(task))",
        "text NOT NULL DEFAULT (strftime('%Y-%m-%d %H:%M:%f', 'now'))",
    ),
}
_TABLE = """CREATE TABLE IF NOT EXISTS taskraft_outbox (
  seq        {},
  id         {},
  task       {},
  created_at {},
  sent_at    bigint,
  held_until bigint NOT NULL DEFAULT 0,
  holder     char(32),
  sent_until bigint NOT NULL DEFAULT 0,
  sent_ids   text,
  refused    text
)"""

DATABASES = tuple(_COLUMNS)


def schema(database: str) -> str:
    """Returns the SQL statement that creates the outbox table. `database` must be one of DATABASES."""
    if database not in DATABASES:
        raise ValueError(f"the outbox supports {', '.join(DATABASES)}, and not {database}")
    return _TABLE.format(*_COLUMNS[database])


def check_call(call: Call[Any]) -> None:
    """Validates a call immediately, so that a mistake raises while the transaction can still roll back."""
    if not isinstance(call, Call):
        raise TypeError(f"got {type(call).__name__}, want a call, such as send.call(to, text)")
    call.spec()


def submit_row(call: Call[Any], insert: Callable[[str], object]) -> None:
    """Runs the submit middleware around a call, and passes the task's JSON to `insert`, which must add the row."""

    async def send(calls: Sequence[Call[Any]]) -> list[Submitted[Any]]:
        size_limits.check_size(len(calls[0].payload), calls[0].content_type)
        spec = calls[0].spec()
        check_spec(spec, size_limits.MAX_SIZE)
        if spec.get("after_items"):
            raise ValueError("a task in the outbox cannot have the option after_items")
        insert(json.dumps(spec))
        return [_InOutbox()]

    block(around_submit([call], send))


class _InOutbox(Submitted[Any]):
    """Stands in for the submitted task when middleware wraps a submit to the outbox.

    The task is only a database row at that point, so its ID is 0.
    """

    def __init__(self) -> None:
        self.id, self.existing, self.replaced = 0, False, False

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        raise TaskraftError("the task is in the outbox, and no master knows it yet")
