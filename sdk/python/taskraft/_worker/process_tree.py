"""Finds and terminates a process together with all of its descendants."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Collection, Iterator
from typing import NamedTuple


class _Entry(NamedTuple):
    pid: int
    parent: int
    group: int
    session: int
    started: str  # the start time, which distinguishes the process from a later process with the same pid


class Tree:
    """The processes in a root process's session or process group, and their descendants.

    The tree remembers every process that it has seen, because a process that has left the session cannot be traced once
    its parent has exited.
    """

    def __init__(self, root: int) -> None:
        self.terminated: set[int] = set()
        self._root = root
        self._seen: set[tuple[int, str]] = set()

    def members(self) -> list[int]:
        """Returns the pids of the tree's live processes, except the root."""
        if sys.platform == "win32":
            return []
        rest, found = [e for e in _processes() if e.pid != self._root], {self._root}
        while new := [e for e in rest if e.pid not in found and self._belongs(e, found)]:
            found.update(e.pid for e in new)
            self._seen.update((e.pid, e.started) for e in new)
        return [pid for pid in found if pid != self._root]

    def _belongs(self, e: _Entry, found: set[int]) -> bool:
        return bool(found & {e.parent, e.group, e.session}) or (e.pid, e.started) in self._seen

    def terminate(self) -> None:
        """Sends SIGTERM to each process except the root, at most once for each process."""
        for pid in set(self.members()) - self.terminated:
            self.terminated.add(pid)
            with contextlib.suppress(OSError):
                os.kill(pid, signal.SIGTERM)

    def kill(self) -> None:
        """Kills all processes of the tree, and the root last."""
        if sys.platform == "win32":
            subprocess.run(["taskkill", "/T", "/F", "/PID", str(self._root)], capture_output=True)
            return
        self.kill_members()
        with contextlib.suppress(OSError):
            os.killpg(self._root, signal.SIGKILL)

    def kill_members(self) -> None:
        """Kills all processes of the tree except the root."""
        killed: set[int] = set()
        for _ in range(16):  # repeat, because a process may fork before it is killed
            if not (new := set(self.members()) - killed):
                break
            killed |= new
            for pid in new:
                with contextlib.suppress(OSError):
                    os.kill(pid, signal.SIGKILL)


class LaterDescendants(Tree):
    """The processes that the current process starts from now on, and their descendants.

    `spared` returns the pids of the children to exclude. Their descendants are excluded too.
    """

    def __init__(self, spared: Callable[[], Collection[int | None]]) -> None:
        super().__init__(os.getpid())
        self._spared = spared
        self._earlier = set() if sys.platform == "win32" else {(e.pid, e.started) for e in _processes()}

    def _belongs(self, e: _Entry, found: set[int]) -> bool:
        if e.parent == self._root:
            return (e.pid, e.started) not in self._earlier and e.pid not in self._spared()
        # The root may share its group and session with other programs, such as those of a shell's pipeline.
        return super()._belongs(e, found - {self._root})


def _processes() -> Iterator[_Entry]:
    """Yields the processes of the machine that have not exited."""
    if os.path.exists("/proc/self/stat"):
        for name in filter(str.isdecimal, os.listdir("/proc")):
            with contextlib.suppress(OSError, IndexError), open(f"/proc/{name}/stat", "rb") as f:
                fields = f.read().rpartition(b")")[2].decode().split()
                if fields[0] != "Z":
                    yield _Entry(int(name), int(fields[1]), int(fields[2]), int(fields[3]), fields[19])
        return
    with contextlib.suppress(OSError):
        command = ["ps", "-A", "-o", "pid=", "-o", "ppid=", "-o", "pgid=", "-o", "stat=", "-o", "lstart="]
        ps = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        for line in ps.communicate()[0].splitlines():
            pid, parent, group, state, started = line.split(None, 4)
            if not state.startswith("Z") and int(pid) != ps.pid:
                yield _Entry(int(pid), int(parent), int(group), int(group), started)
