"""Holds state that belongs to one process, and must not be shared with forked children."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable

_forks = 0  # the number of forks that the fork hook has counted in this process and its ancestors


def _count_fork() -> None:
    global _forks
    _forks += 1


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_count_fork)


def this_process() -> tuple[int, int]:
    """Returns an identifier of the current process, which changes with every fork.

    The identifier relies mainly on the pid, because uWSGI and other servers fork in C and run no Python hooks. The fork
    count only covers a child that reuses the pid of an ancestor.
    """
    return os.getpid(), _forks


def interpreter() -> str:
    """Returns the path of the Python interpreter that runs this program, or "" if no interpreter can be started.

    In uWSGI and other programs that embed Python, sys.executable is the embedding program.
    """
    name = f"python{sys.version_info.major}.{sys.version_info.minor}"
    for path in (sys.executable or "", os.path.join(sys.exec_prefix, "bin", name)):
        if os.path.basename(path).lower().startswith(("python", "pypy")) and os.path.isfile(path):
            return "" if getattr(sys, "frozen", False) else path
    return ""


class PerProcess[T]:
    """A value that each process creates for itself, such as a lock, a thread or a connection.

    The class uses no lock, because a forked child could inherit the lock in a locked state. In a child, the optional
    function `inherit` is called with the child's new value and the parent's value.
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
