"""Narrows a lookup by unique key to a queue and a kind."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple, TypeVar

from .._core.convert import to_text
from ..errors import Refused

R = TypeVar("R")


class KeyScope(NamedTuple):
    """The queue and the kind in which a unique key is looked up. An empty field matches every queue or kind."""

    queue: str = ""
    kind: str = ""

    @classmethod
    def of(cls, queue: Any, kind: Any) -> KeyScope:
        """Returns the scope for a caller's arguments, which may be None."""
        return cls(to_text(queue or "", "queue"), to_text(kind or "", "kind"))

    def contains(self, other: KeyScope) -> bool:
        """Reports whether a task's scope matches this one."""
        return self.queue in ("", other.queue) and self.kind in ("", other.kind)

    async def send(self, request: Callable[[dict[str, str]], Awaitable[R]]) -> R:
        """Calls `request` with the scope's fields.

        If the masters reject the fields as unknown, because their unique keys are global, calls `request` again without
        the fields.
        """
        fields = {name: value for name, value in self._asdict().items() if value}
        try:
            return await request(fields)
        except Refused as e:
            if e.reason != "MALFORMED_REQUEST" or not any(f'"{name}"' in e.detail for name in fields):
                raise
        return await request({})


ANY_SCOPE = KeyScope()
