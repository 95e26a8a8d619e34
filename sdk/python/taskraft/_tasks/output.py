"""Reads the stored output of tasks."""

from __future__ import annotations

import base64
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Any

from .._core.durations import Duration
from .._transport.masters import Masters
from .._transport.pages import query
from ..errors import OutputIncomplete


@dataclass(frozen=True)
class Output:
    """A chunk of an attempt's output. A chunk may end in the middle of a UTF-8 character.

    Attributes:
        attempt: The number of the attempt that wrote the chunk.
        data: The bytes of the chunk.
        stderr: True for standard error, and false for standard output.
        dropped: The number of bytes before this chunk that were lost or exceeded a limit.
    """

    attempt: int
    data: bytes
    stderr: bool = False
    dropped: int = 0


@dataclass(frozen=True)
class OutputLine:
    """A line of output that `Client.search_output` has found.

    Attributes:
        task: The ID of the task that wrote the line.
        attempt: The number of the attempt that wrote the line.
        text: The line without its line break. A long line is truncated around the match.
        stderr: True for standard error, and false for standard output.
    """

    task: int
    attempt: int
    text: str
    stderr: bool = False


def read_line(line: dict[str, Any]) -> OutputLine:
    """Converts a line of the API's JSON."""
    stderr = line.get("stream") == "STDERR"
    return OutputLine(int(line["task"]), line.get("attempt", 0), line.get("text", ""), stderr)


def read_chunk(chunk: dict[str, Any], place: dict[str, Any]) -> Output:
    """Converts a chunk of the API's JSON, and advances the cursor `place` (a fence and an offset) past the chunk."""
    data, offset = base64.b64decode(chunk.get("data", "")), int(chunk.get("offset", 0))
    had = place["offset"] if place.get("fence") == chunk["fence"] else 0
    place.update(fence=chunk["fence"], offset=offset + len(data))
    stderr = chunk.get("stream") == "STDERR"
    return Output(chunk.get("attempt", 0), data, stderr, max(offset - had, 0))


async def read_output(
    masters: Masters, id: int, attempt: int, complete: bool, timeout: Duration | None
) -> AsyncIterator[Output]:
    """Yields the output of a task: see Submitted.output."""
    place: dict[str, Any] = {}
    received: dict[str, int] = {}  # the number of received bytes, by the fence of their attempt
    token = ""
    while True:
        path = f"/v1/tasks/{id}/output?{query(attempt=attempt, page_token=token)}"
        page = await masters.read(path, timeout=timeout)
        for raw in page.get("output", ()):
            chunk = read_chunk(raw, place)
            received[raw["fence"]] = received.get(raw["fence"], 0) + len(chunk.data)
            if chunk.data or chunk.dropped:
                yield chunk
        if not (token := page.get("next_page_token", "")):
            break
    for one in page.get("attempts", ()) if complete else ():
        name = f"the output of task {id}, attempt {one.get('attempt', 0)}"
        size, got = int(one.get("size", 0)), received.get(one["fence"], 0)
        if got < size:
            raise OutputIncomplete(f"{name}: {size - got} of {size} bytes are missing")
        if not one.get("complete"):
            raise OutputIncomplete(f"{name}: anything after the first {got} bytes is missing")
