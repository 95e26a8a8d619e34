"""Raises the recursion limit for inline tasks, which run nested inside the submits of other tasks."""

from __future__ import annotations

import contextlib
import sys
import threading
import traceback
from collections.abc import Iterator


class _RecursionLimit:
    """The interpreter's recursion limit, which all threads share."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._users = 0
        self._original = 0

    @contextlib.contextmanager
    def counted_from_here(self) -> Iterator[None]:
        """Raises the limit by the caller's stack depth during the block.

        A handler can then recurse as deeply as on a worker.
        """
        depth = sum(1 for _ in traceback.walk_stack(sys._getframe()))
        with self._lock:
            if not self._users:
                self._original = sys.getrecursionlimit()
            self._users += 1
            sys.setrecursionlimit(max(sys.getrecursionlimit(), self._original + depth))
        try:
            yield
        finally:
            with self._lock:
                self._users -= 1
                if not self._users:
                    sys.setrecursionlimit(self._original)


recursion_limit = _RecursionLimit()
