"""Streams the changes of one task: its state, progress and live output."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Any

from .._core.durations import Duration
from .._core.timeouts import deadline, until
from .._transport import blobs
from .._transport.background import may_block
from .._transport.masters import Masters
from .._transport.pages import query
from .._transport.result_waiter import ENDED
from .._transport.streams import Stream
from ..records import Progress, TaskRecord
from .output import Output, read_chunk


@dataclass(frozen=True)
class Update:
    """A change in a task that you follow. `Submitted.follow` yields these objects.

    Attributes:
        task: The task's record without its payload, or `None` if the record has not changed.
        output: The new chunks of the task's output.
        progress: The handler's latest progress report, or `None` if there is no new report.
        done: True if the task has finished, which makes this update the last.
    """

    task: TaskRecord | None
    output: list[Output]
    progress: Progress | None
    done: bool


async def follow(
    masters: Masters, id: int, output: bool, wait: bool, timeout: Duration | None
) -> AsyncIterator[Update]:
    """Yields the updates of a task: see Submitted.follow."""
    if wait:
        may_block("async for … in follow()", if_blocking=True)
    stream, end = Stream(masters), deadline(timeout)
    place: dict[str, Any] = {"no_output": not output, "once": not wait}
    try:
        while True:
            with until(end):
                if not stream.is_open:
                    await stream.open_lines(f"/v1/tasks/{id}:follow?{query(**place)}")
                message = await stream.receive()
            if message is None:
                continue
            news, place["resumed"] = message.get("result", {}), True
            with until(end):
                await blobs.fill(masters, id, news.get("task", {}), "result")
            update = Update(
                TaskRecord(news["task"]) if "task" in news else None,
                [read_chunk(chunk, place) for chunk in news.get("output", ())],
                Progress(news["progress"]) if "progress" in news else None,
                news.get("task", {}).get("state") in ENDED,
            )
            if update.task or update.output or update.progress:
                yield update
            if news.get("done"):
                return
    finally:
        stream.close()
