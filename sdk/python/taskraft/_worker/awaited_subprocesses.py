"""Terminates the subprocesses that a cancelled `async def` handler was awaiting, which asyncio leaves running."""

from __future__ import annotations

import asyncio
import contextlib
import time
from asyncio.subprocess import Process
from collections.abc import Iterator
from typing import Any

from .._workflow.idle import awaited_futures, coroutine_chain
from .awaited_threads import POLL_INTERVAL
from .process_tree import Tree

# Seconds between SIGTERM and SIGKILL. This must fit into the time that a shutdown gives a stopped handler.
KILL_GRACE = 3.0


class AwaitedSubprocesses:
    """The subprocesses whose `wait` or `communicate` a handler is awaiting.

    Create this object before cancelling the handler's task.
    """

    def __init__(self, task: asyncio.Task[Any]) -> None:
        self._trees = {process: Tree(process.pid) for process in _awaited_processes(task)}
        for tree in self._trees.values():
            tree.members()  # record the descendants before the handler's cleanup can orphan them

    async def end(self) -> None:
        """Sends SIGTERM to the subprocesses and their descendants, and kills any that still run after KILL_GRACE."""
        kill_at = time.monotonic() + KILL_GRACE
        for process, tree in self._trees.items():
            tree.terminate()
            with contextlib.suppress(ProcessLookupError):
                process.terminate()
        try:
            while self._is_running() and time.monotonic() < kill_at:  # noqa: ASYNC110 - nothing signals a descendant's exit
                await asyncio.sleep(POLL_INTERVAL)
        finally:
            for process, tree in self._trees.items():
                tree.kill_members()
                with contextlib.suppress(ProcessLookupError):
                    process.kill()

    def _is_running(self) -> bool:
        return any(process.returncode is None or tree.members() for process, tree in self._trees.items())


def _awaited_processes(task: asyncio.Task[Any]) -> Iterator[Process]:
    """Yields the subprocesses that an asyncio task awaits, directly or through other tasks, unless they are shielded."""
    tasks = [task]
    for one in tasks:  # the loop appends to this list
        for module, coroutine in coroutine_chain(one):
            if module == "asyncio.subprocess" and isinstance(process := coroutine.cr_frame.f_locals.get("self"), Process):
                yield process
        tasks += [
            part for part in awaited_futures(one, through_shields=False) or () if isinstance(part, asyncio.Task) and part not in tasks
        ]
