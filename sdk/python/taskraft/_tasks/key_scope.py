"""The queue and the kind that narrow a look-up by unique key."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple, TypeVar

from .._core.convert import to_text
from ..errors import Refused

R = TypeVar("R")


class KeyScope(NamedTuple):
    """A unique key belongs to its queue and kind. An empty field matches all."""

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
        """Calls request with the scope's fields, and again without them for masters whose keys are global."""
        fields = {name: value for name, value in self._asdict().items() if value}
        try:
            return await request(fields)
        except Refused as e:
            if e.reason != "MALFORMED_REQUEST" or not any(f'"{name}"' in e.detail for name in fields):
                raise
        return await request({})


ANY_SCOPE = KeyScope()
