"""What runs the tasks of a test while the application has no worker of its own."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from typing import Protocol


class StandIn(Protocol):
    """A test fixture. The handlers of an application's worker need the application's event loop."""

    def make_way(self, kinds: Collection[str], loop: asyncio.AbstractEventLoop) -> None:
        """Notes that a worker on this event loop is about to handle these kinds."""

    def take_over(self, kinds: Collection[str]) -> None:
        """Notes that this worker has stopped."""
