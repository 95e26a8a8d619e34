"""Sending the messages of a batch: as one request, or over a WebSocket if a proxy limits the size of requests."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from ..errors import NoMaster, Refused
from .masters import Masters
from .streams import QUIET_WITHOUT_PINGS, NoStream, Stream

TRIES = 5  # of a WebSocket that breaks


async def send(masters: Masters, messages: Sequence[bytes]) -> dict[str, Any]:
    """Returns the response. The batch must have an idempotency key."""
    try:
        return (await masters.request("POST", "/v1/batches", b"\n".join(messages), content_type="application/x-ndjson")).json()
    except Refused as e:
        if e.status != 413 or e.reason:
            raise
        too_large = e
    try:
        return await _stream(masters, messages)
    except NoStream:
        raise too_large from None


async def _stream(masters: Masters, messages: Sequence[bytes]) -> dict[str, Any]:
    stream = Stream(masters)
    try:
        for _ in range(TRIES):
            await stream.open_socket("/v1/batches", QUIET_WITHOUT_PINGS)
            for message in (*messages, b"{}"):
                await stream.send(message)
            if (answer := await stream.receive()) is not None:
                return answer
    finally:
        stream.close()
    raise NoMaster("the WebSocket for a large batch keeps breaking", maybe=True)
