"""Declares the interface of the test fixture that runs tasks while the application has no worker of its own."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from typing import Protocol


class StandIn(Protocol):
    """A test fixture that runs handlers until the application starts its own worker.

    The fixture must then leave the tasks to that worker, because the worker's handlers need the application's event loop.
    """

    def make_way(self, kinds: Collection[str], loop: asyncio.AbstractEventLoop) -> None:
        """Notifies the fixture that an application's worker is about to handle `kinds` on `loop`."""

    def take_over(self, kinds: Collection[str]) -> None:
        """Notifies the fixture that the application's worker for `kinds` has stopped."""
