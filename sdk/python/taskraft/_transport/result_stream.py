"""Watches many tasks on one WebSocket, and reports each task when it finishes."""

from __future__ import annotations

import itertools
from collections.abc import Iterable
from typing import Any

from ..errors import Refused
from .masters import Masters
from .streams import Stream

PATH = "/v1/tasks:watch"
MAX_IDS = 10_000  # the most task ids in one message
MAX_WATCHED = 60_000  # The most tasks to watch on one stream. The masters' limit is 65,536.

# The record of a finished task, or the error that explains why there is no record.
End = dict[str, Any] | Exception


class Watch:
    """A set of tasks, each of which is reported once when it has finished."""

    def __init__(self, masters: Masters) -> None:
        self._masters = masters
        self._stream = Stream(masters)
        # The tasks that the master has not been told about yet, in the order in which they were added.
        self._unsent: dict[int, None] = {}
        self._watched: set[int] = set()  # the tasks that the master watches on the current connection
        self._to_unwatch: set[int] = set()
        # Whether the record of a task that is no longer watched may still arrive on this connection.
        self._may_get_stale_results = False

    def add(self, ids: Iterable[int]) -> None:
        """Starts watching tasks. The next `flush` sends their ids to the master."""
        for id in ids:
            if id in self._to_unwatch:
                self._to_unwatch.remove(id)
                self._watched.add(id)
            elif id not in self._watched:
                self._unsent[id] = None

    def forget(self, id: int) -> None:
        """Stops watching a task."""
        self._unsent.pop(id, None)
        if id in self._watched:
            self._watched.remove(id)
            self._to_unwatch.add(id)
            self._may_get_stale_results = True

    def close(self) -> None:
        """Closes the connection. The next call of `ends` opens a new connection."""
        self._stream.close()

    def release(self) -> None:
        """Returns the connection to the pool if no task is watched, so that a Watch of any thread or loop can reuse it."""
        if not self._watched and not self._may_get_stale_results:
            self._stream.release(PATH)

    async def flush(self) -> None:
        """Sends the ids of added and removed tasks to the master, if the connection is open."""
        while self._stream.is_open:
            forget = list(itertools.islice(self._to_unwatch, MAX_IDS))
            capacity = 0 if forget else min(MAX_IDS, MAX_WATCHED - len(self._watched))
            ids = list(itertools.islice(self._unsent, capacity))
            if not ids and not forget:
                return
            self._to_unwatch.difference_update(forget)
            self._watched.update(ids)
            for id in ids:
                del self._unsent[id]
            await self._stream.send({"forget": forget} if forget else {"ids": ids})

    async def ends(self) -> dict[int, End]:
        """Waits for the next message, and returns the finished tasks by id. The result may be empty.

        Raises NoStream if the WebSocket is unavailable. The caller then has to poll.
        """
        if not self._stream.is_open:
            self._unsent = {**dict.fromkeys(self._watched), **self._unsent}
            self._watched, self._to_unwatch, self._may_get_stale_results = set(), set(), False
            await self._stream.open_socket(PATH)
        await self.flush()
        try:
            message = await self._stream.receive() or {}
        except Refused as e:
            if e.reason == "SLOW_CONSUMER":
                return {}
            # A single invalid id, or a task that the token may not read, closes the stream for all tasks.
            if e.status not in (400, 403) or not (found := await self._find_rejected(self._watched)):
                raise
        else:
            found = {int(task["id"]): task for task in message.get("ended", ())}
            if missing := [*message.get("unknown", ()), *message.get("forgotten", ())]:
                found.update((int(id), _missing_task_error(id, message)) for id in missing)
        for id in found:
            self._watched.discard(id)
            self._to_unwatch.discard(id)
        return found

    async def _find_rejected(self, ids: Iterable[int]) -> dict[int, End]:
        """Requests each task individually, and returns the errors of the tasks that the masters reject."""
        found: dict[int, End] = {}
        for id in list(ids):
            try:
                await self._masters.read(f"/v1/tasks/{id}:wait?timeout=0.001s")
            except Refused as e:
                found[id] = e
        return found


def _missing_task_error(id: str, message: dict[str, Any]) -> Refused:
    if id in message.get("unknown", ()):
        return Refused(404, {"reason": "TASK_NOT_FOUND", "detail": f"there is no task {id}"})
    detail = f"task {id} has finished, and retention has removed its record, or it was deleted"
    return Refused(404, {"reason": "FORGOTTEN", "detail": detail})
