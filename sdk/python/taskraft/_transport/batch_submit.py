"""Sends the messages of a batch as one request, or over a WebSocket if a proxy limits the size of requests."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from ..errors import NoMaster, Refused
from .masters import Masters
from .streams import QUIET_WITHOUT_PINGS, NoStream, Stream

MAX_SOCKET_TRIES = 5  # how often the batch is sent over a new WebSocket before the call fails


async def send(masters: Masters, messages: Sequence[bytes]) -> dict[str, Any]:
    """Submits the messages of a batch, and returns the master's response.

    The batch must have an idempotency key, because the messages may be sent more than once.
    """
    try:
        return (await masters.request("POST", "/v1/batches", b"\n".join(messages), content_type="application/x-ndjson")).json()
    except Refused as e:
        if e.status != 413 or e.reason:
            raise
        too_large = e
    try:
        return await _send_over_websocket(masters, messages)
    except NoStream:
        raise too_large from None


async def _send_over_websocket(masters: Masters, messages: Sequence[bytes]) -> dict[str, Any]:
    stream = Stream(masters)
    try:
        for _ in range(MAX_SOCKET_TRIES):
            await stream.open_socket("/v1/batches", QUIET_WITHOUT_PINGS)
            for message in (*messages, b"{}"):
                await stream.send(message)
            if (answer := await stream.receive()) is not None:
                return answer
    finally:
        stream.close()
    raise NoMaster("the WebSocket for a large batch keeps breaking", maybe=True)
