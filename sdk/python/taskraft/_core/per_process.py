"""State that belongs to one process, and must not be shared with its forks."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable

_forks = 0  # that the fork hook has seen in this process and its ancestors


def _count_fork() -> None:
    global _forks
    _forks += 1


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_count_fork)


def this_process() -> tuple[int, int]:
    """Returns a value that changes with every fork.

    The pid is what counts: uWSGI and other servers fork in C and run no Python hooks. The hook
    only adds the case of a child that gets the pid of an ancestor.
    """
    return os.getpid(), _forks


def interpreter() -> str:
    """Returns the Python that runs this program, or "" if there is none to start.

    In uWSGI, and in other programs that embed Python, sys.executable is that program.
    """
    name = f"python{sys.version_info.major}.{sys.version_info.minor}"
    for path in (sys.executable or "", os.path.join(sys.exec_prefix, "bin", name)):
        if os.path.basename(path).lower().startswith(("python", "pypy")) and os.path.isfile(path):
            return "" if getattr(sys, "frozen", False) else path
    return ""


class PerProcess[T]:
    """A value that each process creates for itself, such as locks, threads and connections.

    It uses no lock, because a child may have inherited that lock in a locked state. inherit
    gets the new value of a child and the value of its parent.
    """

    def __init__(self, create: Callable[[], T], inherit: Callable[[T, T], None] | None = None) -> None:
        self._create = create
        self._inherit = inherit
        self._values: dict[tuple[int, int], T] = {}
        # A parent's values are kept and never used. Collecting them would close descriptors whose
        # numbers the child may have closed and reused.
        self._inherited: list[T | None] = []

    def get(self) -> T:
        """Returns the value of the calling process."""
        me = this_process()
        if me not in self._values:
            self._inherited += [self._values.pop(p, None) for p in list(self._values) if p != me]
            value = self._create()
            parent = next((v for v in reversed(self._inherited) if v is not None), None)
            if self._inherit is not None and parent is not None:
                self._inherit(value, parent)
            self._values.setdefault(me, value)
        return self._values[me]
