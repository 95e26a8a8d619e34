"""Fields that are only shown to operators, and that masters of earlier versions reject."""

from __future__ import annotations

import time
from typing import Any

from ..errors import Refused

PAUSE = 300.0  # seconds without the fields, after the masters have rejected them


class NewFields:
    """Leaves some fields out of the items of a request, for a while after a rejection."""

    def __init__(self, *names: str) -> None:
        self._names = frozenset(names)
        self._paused_until = 0.0

    def fit(self, item: dict[str, Any]) -> dict[str, Any]:
        """Returns an item as it is to be sent."""
        if time.monotonic() >= self._paused_until:
            return item
        return {name: value for name, value in item.items() if name not in self._names}

    def rejected(self, refusal: Refused, sent: list[dict[str, Any]]) -> bool:
        """Reports whether the fields may have caused an error. The request is then worth repeating."""
        if refusal.reason != "MALFORMED_REQUEST" or all(self._names.isdisjoint(item) for item in sent):
            return False
        self._paused_until = time.monotonic() + PAUSE
        return True
