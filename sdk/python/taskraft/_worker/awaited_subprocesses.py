"""Ending the programs whose exit a cancelled `async def` handler awaited, which asyncio leaves running."""

from __future__ import annotations

import asyncio
import contextlib
import time
from asyncio.subprocess import Process
from collections.abc import Iterator
from typing import Any

from .._workflow.idle import _chain, _parts
from .awaited_threads import POLL_INTERVAL
from .process_tree import Tree

KILL_GRACE = 3.0  # seconds, within the time that a shutdown gives a stopped handler


class AwaitedPrograms:
    """The programs in whose wait or communicate a handler is. Create it before cancelling the handler's task."""

    def __init__(self, task: asyncio.Task[Any]) -> None:
        self._trees = {process: Tree(process.pid) for process in _awaited_processes(task)}
        for tree in self._trees.values():
            tree.members()  # before the handler's cleanup orphans any

    async def end(self) -> None:
        """Sends SIGTERM to the programs and their descendants, and kills those that outlast KILL_GRACE."""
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
    """Yields the processes that a task and the tasks that it awaits are waiting for, unless they are shielded."""
    tasks = [task]
    for one in tasks:  # which grows
        for module, coroutine in _chain(one):
            if module == "asyncio.subprocess" and isinstance(process := coroutine.cr_frame.f_locals.get("self"), Process):
                yield process
        tasks += [part for part in _parts(one, through_shields=False) or () if isinstance(part, asyncio.Task) and part not in tasks]
