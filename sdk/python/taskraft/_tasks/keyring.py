"""Stores the keys of the encrypted tasks that this process defines.

Callers that address a task without its definition look the keys up by kind.
"""

from typing import Any, Protocol

from .._workflow.protocols import Sealing


class TaskKeys(Sealing, Protocol):
    """The parts of `sealed.Keys` that lower layers use."""

    def seal(self, call: Any) -> Any: ...


by_kind: dict[str, TaskKeys] = {}
