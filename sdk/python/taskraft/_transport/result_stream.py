"""Learning on one stream when many tasks finish."""

from __future__ import annotations

import itertools
from collections.abc import Iterable
from typing import Any

from ..errors import Refused
from .masters import Masters
from .streams import Stream

PATH = "/v1/tasks:watch"
MAX_IDS = 10_000  # in one message
MAX_WATCHED = 60_000  # on one stream, whose limit is 65,536

# The record of a finished task, or why there is none.
End = dict[str, Any] | Exception


class Watch:
    """A set of tasks, each of which is reported once when it has finished."""

    def __init__(self, masters: Masters) -> None:
        self._masters = masters
        self._stream = Stream(masters)
        self._unsent: dict[int, None] = {}  # in the order of their arrival
        self._watched: set[int] = set()  # on the present connection
        self._forget: set[int] = set()
        self._spoiled = False  # the end of a forgotten task may still arrive

    def add(self, ids: Iterable[int]) -> None:
        """Adds tasks. The master learns of them with the next flush."""
        for id in ids:
            if id in self._forget:
                self._forget.remove(id)
                self._watched.add(id)
            elif id not in self._watched:
                self._unsent[id] = None

    def forget(self, id: int) -> None:
        """Removes a task."""
        self._unsent.pop(id, None)
        if id in self._watched:
            self._watched.remove(id)
            self._forget.add(id)
            self._spoiled = True

    def close(self) -> None:
        """Closes the connection. The next call of ends opens another."""
        self._stream.close()

    def release(self) -> None:
        """Leaves the connection to the next Watch, of any thread or loop, if nothing is watched."""
        if not self._watched and not self._spoiled:
            self._stream.release(PATH)

    async def flush(self) -> None:
        """Tells the master what has changed, if there is a connection."""
        while self._stream.is_open:
            forget = list(itertools.islice(self._forget, MAX_IDS))
            room = 0 if forget else min(MAX_IDS, MAX_WATCHED - len(self._watched))
            ids = list(itertools.islice(self._unsent, room))
            if not ids and not forget:
                return
            self._forget.difference_update(forget)
            self._watched.update(ids)
            for id in ids:
                del self._unsent[id]
            await self._stream.send({"forget": forget} if forget else {"ids": ids})

    async def ends(self) -> dict[int, End]:
        """Waits for news, and returns the tasks that have finished, which may be none.

        Raises NoStream if the caller has to poll.
        """
        if not self._stream.is_open:
            self._unsent = {**dict.fromkeys(self._watched), **self._unsent}
            self._watched, self._forget, self._spoiled = set(), set(), False
            await self._stream.open_socket(PATH)
        await self.flush()
        try:
            message = await self._stream.receive() or {}
        except Refused as e:
            if e.reason == "SLOW_CONSUMER":
                return {}
            # One bad id, or one that the token may not read, has closed the stream for all.
            if e.status not in (400, 403) or not (found := await self._look_up(self._watched)):
                raise
        else:
            found = {int(task["id"]): task for task in message.get("ended", ())}
            if missing := [*message.get("unknown", ()), *message.get("forgotten", ())]:
                found.update((int(id), _missing(id, message)) for id in missing)
        for id in found:
            self._watched.discard(id)
            self._forget.discard(id)
        return found

    async def _look_up(self, ids: Iterable[int]) -> dict[int, End]:
        """Asks for each task alone, and returns those that the masters reject."""
        found: dict[int, End] = {}
        for id in list(ids):
            try:
                await self._masters.read(f"/v1/tasks/{id}:wait?timeout=0.001s")
            except Refused as e:
                found[id] = e
        return found


def _missing(id: str, message: dict[str, Any]) -> Refused:
    if id in message.get("unknown", ()):
        return Refused(404, {"reason": "TASK_NOT_FOUND", "detail": f"there is no task {id}"})
    detail = f"task {id} has finished, and retention has removed its record, or it was deleted"
    return Refused(404, {"reason": "FORGOTTEN", "detail": detail})
