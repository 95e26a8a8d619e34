"""Many tasks that are accepted together, and their results as they come."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from typing import Any, Generic, TypeVar, cast

from .._core import timeouts
from .._core.durations import Duration
from .._core.sync_bridge import blocking, blocking_iterator
from .._transport import blobs
from .._transport.background import may_block
from .._transport.masters import LONG_WAIT, Masters
from .._transport.pages import query
from .._transport.result_stream import End, Watch
from .._transport.result_waiter import finished
from .._transport.streams import NoStream
from .._workflow.context import waiting_for_task
from ..errors import Refused, TaskFailed
from ..records import BatchRecord
from .call import Call
from .submitted import Submitted

R = TypeVar("R")

_ENDS = "completed,dead,cancelled,expired"


@dataclass(frozen=True)
class Ended(Generic[R]):
    """How one task of a batch has ended: with a value or with an error."""

    place: int  # in the batch, from 0
    id: int
    value: R | None = None
    error: Exception | None = None

    def get(self) -> R:
        """Returns the value, or raises the error."""
        if self.error is not None:
            raise self.error
        return cast(R, self.value)


def ended(place: int, task: Submitted[R], end: End) -> Ended[R]:
    """Returns the value or the error of a task that has finished."""
    if isinstance(end, Exception):
        return Ended(place, task.id, error=end)
    try:
        return Ended(place, task.id, value=task.read(end))
    except (TaskFailed, Refused, ValueError) as e:
        return Ended(place, task.id, error=e)


async def with_result(masters: Masters, end: End, limit: float) -> End:
    """Returns a copy of a record with its large result, so that only one is in memory at a time."""
    if not isinstance(end, Exception) and "result_blob" in end:
        end = dict(end)
        with timeouts.until(limit):
            await blobs.fill(masters, end["id"], end, "result")
    return end


async def end_of(masters: Masters, id: int) -> End:
    """Waits for one task. Retention may have removed its record."""
    try:
        return await finished(masters, id)
    except Refused as e:
        if not e.reason:  # a proxy's answer says nothing about the task
            raise
        return e


class Batch(Generic[R]):
    """A batch that the masters have accepted. tasks has its tasks in their order."""

    def __init__(
        self, masters: Masters, id: int, first_task: int, calls: Sequence[Call[R]], index: str
    ) -> None:
        self.id = id
        self.tasks = [Submitted(masters, first_task + i, c.read) for i, c in enumerate(calls)]
        self._masters = masters
        self._index = index  # where the batch stands in the log

    def __repr__(self) -> str:
        return f"<batch {self.id} of {len(self.tasks)} tasks>"

    async def results(self, *, timeout: Duration | None = None) -> AsyncIterator[Ended[R]]:
        """Yields each task once, as they finish. timeout is for the whole iteration."""
        may_block("async for … in results()", if_blocking=True)
        left = {task.id: (place, task) for place, task in enumerate(self.tasks)}
        limit, watch = timeouts.deadline(timeout), Watch(self._masters)
        events: _Events | None = None
        watch.add(left)
        try:
            while left:
                try:
                    with timeouts.until(limit), waiting_for_task():
                        ends = await (watch.ends() if events is None else events.ends())
                except NoStream:
                    events = _Events(self._masters, self.id, self._index, left)
                    continue
                for id, end in ends.items():
                    if id in left:
                        yield ended(*left.pop(id), await with_result(self._masters, end, limit))
            watch.release()
        finally:
            watch.close()

    async def record(self, *, timeout: Duration | None = None) -> BatchRecord:
        """Returns how many of its tasks are in which state."""
        return BatchRecord(await self._masters.read(f"/v1/batches/{self.id}", timeout=timeout))

    async def wait(self, *, timeout: Duration | None = None) -> BatchRecord:
        """Waits until all tasks have finished, and returns how many did in which state."""
        may_block("await wait()", if_blocking=True)
        with timeouts.timeout(timeout), waiting_for_task():
            while True:
                record = BatchRecord(await self._masters.poll(lambda wait: f"/v1/batches/{self.id}:wait?timeout={wait}", LONG_WAIT))
                if record.state == "BATCH_FINISHED":
                    return record

    async def cancel(self, reason: str = "", *, timeout: Duration | None = None) -> int:
        """Cancels what has not ended, and returns how many tasks that were."""
        path = f"/v1/batches/{self.id}:cancel"
        answer = await self._masters.write("POST", path, {"reason": reason}, timeout=timeout)
        return int(answer.get("count", 0))

    results_sync = blocking_iterator(results)
    record_sync = blocking(record)
    wait_sync = blocking(wait)
    cancel_sync = blocking(cancel)


class _Events:
    """Stands in for a Watch where there is no stream: the batch's events name what has finished."""

    def __init__(self, masters: Masters, batch: int, since: str, left: dict[int, Any]) -> None:
        self._masters, self._batch, self._since, self._left = masters, batch, since, left
        self._lost = False  # some events are kept no more

    async def ends(self) -> dict[int, End]:
        """Returns the tasks that have finished since the last call, which may be none."""
        ids = [next(iter(self._left))] if self._lost else await self._next_page()
        return {id: await end_of(self._masters, id) for id in ids if id in self._left}

    async def _next_page(self) -> list[int]:
        which = query(batch=self._batch, since=self._since, types=_ENDS)
        try:
            page = await self._masters.poll(lambda wait: f"/v1/events?{which}&wait={wait}", LONG_WAIT)
        except Refused as e:
            if e.reason != "COMPACTED":
                raise
            self._lost = True
            return []
        self._since = page["next"]
        if not page.get("events"):
            record = await self._masters.read(f"/v1/batches/{self._batch}")
            self._lost = record["state"] == "BATCH_FINISHED"
        return [int(event["task"]) for event in page.get("events", ())]
