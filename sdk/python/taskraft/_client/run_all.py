"""Implements `Client.run_all`, which runs more tasks than fit in memory by limiting how many are in flight."""

from __future__ import annotations

import itertools
from collections.abc import AsyncIterator, Iterable, Sequence
from typing import Protocol, TypeVar

from .._core.convert import to_integer, to_iterator
from .._core.durations import Duration
from .._core.timeouts import deadline, until
from .._tasks.batch import Ended, end_of, ended, with_result
from .._tasks.call import Call, to_calls
from .._tasks.submitted import Submitted
from .._transport.background import may_block
from .._transport.masters import Masters
from .._transport.result_stream import Watch
from .._transport.streams import NoStream
from .._transport.submit_batcher import MAX_BYTES, MAX_TASKS, may_be_one_task
from .._workflow.context import waiting_for_task
from ..errors import Refused

R = TypeVar("R")


class Submitter(Protocol):
    """The part of Client that run_all uses."""

    @property
    def masters(self) -> Masters: ...
    async def submit(self, call: Call[R]) -> Submitted[R]: ...
    async def submit_many(self, calls: Sequence[Call[R]]) -> list[Submitted[R]]: ...


async def run_all[R](
    client: Submitter, calls: Iterable[Call[R]], in_flight: int, timeout: Duration | None
) -> AsyncIterator[Ended[R]]:
    """Yields the result of each call: see Client.run_all."""
    may_block("async for … in run_all(…)", if_blocking=True)
    in_flight = to_integer(in_flight, "in_flight")
    if in_flight < 1:
        raise ValueError(f"in_flight: got {in_flight}, want at least 1")
    masters, limit, places = client.masters, deadline(timeout), enumerate(to_iterator(calls, "calls"))
    watch, polling = Watch(masters), False
    running: dict[int, list[tuple[int, Submitted[R]]]] = {}  # by task ID; calls with the same unique key share an ID
    count = 0
    try:
        while True:
            while new := list(itertools.islice(places, min(in_flight - count, MAX_TASKS))):
                with until(limit):
                    verdicts = await _submit(client, to_calls((call for _, call in new), "calls"))
                for (place, _), task in zip(new, verdicts, strict=True):
                    if isinstance(task, Refused):
                        yield Ended(place, 0, error=task)
                    else:
                        running.setdefault(task.id, []).append((place, task))
                        watch.add((task.id,))
                        count += 1
            if not running:
                watch.release()
                return
            oldest = next(iter(running))
            try:
                with until(limit), waiting_for_task():
                    ends = {oldest: await end_of(masters, oldest)} if polling else await watch.ends()
            except NoStream:
                polling = True
                continue
            for id, end in ends.items():
                watch.forget(id)
                for place, task in running.pop(id, ()):
                    count -= 1
                    yield ended(place, task, await with_result(masters, end, limit))
    finally:
        watch.close()


async def _submit[R](client: Submitter, calls: Sequence[Call[R]]) -> Sequence[Submitted[R] | Refused]:
    """Submits calls, and returns the submitted task or the rejection for each call.

    Calls are sent together only if they fit into one atomic request. A request is split in half if it is too large,
    or if the masters reject it for a reason that a single task may have caused.
    """
    if len(calls) == 1:
        try:
            return [await client.submit(calls[0])]
        except Refused as e:
            if not may_be_one_task(e):
                raise
            return [e]
    # Half of the limit leaves room for what middleware adds.
    if sum(len(call.payload) for call in calls) < MAX_BYTES and sum(len(call.encoded()) for call in calls) < MAX_BYTES // 2:
        try:
            return await client.submit_many(calls)
        except Refused as e:
            if not may_be_one_task(e):
                raise
    half = len(calls) // 2
    return [*await _submit(client, calls[:half]), *await _submit(client, calls[half:])]
