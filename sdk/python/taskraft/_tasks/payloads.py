"""Submits large payloads as blobs.

The submit request is sent before the upload, so a rejected or duplicate task costs no transfer.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from .._transport import blobs
from .._transport.masters import Masters
from .._transport.size_limits import DEFAULT_SIZE
from ..errors import Refused
from .call import Call

_MIN_BLOB_BYTES = 32 << 20  # the lowest limit that a cluster can have for all large values


async def refer[R](masters: Masters, calls: Sequence[Call[R]]) -> list[Call[R]]:
    """Returns the calls, with a blob reference added to each call whose payload is too large to send inline."""
    found = []
    for call in calls:
        if len(call.payload) > DEFAULT_SIZE and await blobs.is_needed(masters, "payload", len(call.payload), call.content_type):
            call = dataclasses.replace(call, payload_blob=blobs.reference(call.payload))
        found.append(call)
    return found


async def _check_total(masters: Masters, total: int) -> None:
    """Raises Refused if `total` bytes of payloads exceed the cluster's limit for all blobs.

    Uploading such payloads would only take space from other tasks.
    """
    if total <= _MIN_BLOB_BYTES:
        return
    limit = int((await masters.read("/v1/cluster/status")).get("blobs", {}).get("limit", total))
    if total > limit:
        detail = f"the large payloads have {total} bytes together, and the cluster's --blob-bytes is {limit}"
        raise Refused(429, {"reason": "BLOBS_FULL", "detail": f"{detail}: submit fewer at a time, or raise that limit"})


async def upload(masters: Masters, calls: Sequence[Call[Any]]) -> bool:
    """Uploads the payloads that calls refer to, and reports whether there were any."""
    wanted = {(call.payload_blob, call.options.get("queue") or "default"): call for call in calls if call.payload_blob}
    await _check_total(masters, sum({call.payload_blob: len(call.payload) for call in wanted.values()}.values()))
    for (blob, queue), call in wanted.items():
        await blobs.upload(masters, blob, call.payload, call.content_type, {"queue": queue})
    return bool(wanted)


async def supply[R](masters: Masters, calls: Sequence[Call[Any]], send: Callable[[], Awaitable[R]]) -> R:
    """Calls `send` to submit the calls.

    Whenever the masters report a missing blob, uploads the payloads and retries.
    """
    while True:
        try:
            return await send()
        except Refused as e:
            if e.reason != "NO_BLOB" or not await upload(masters, calls):
                raise
