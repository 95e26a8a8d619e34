"""Submitting large payloads. The call comes before the upload, so a rejection or a duplicate costs no transfer."""

from __future__ import annotations

import dataclasses
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, TypeVar

from . import blobs
from .call import Call
from .errors import Refused
from .limits import DEFAULT_SIZE
from .masters import Masters

R = TypeVar("R")


async def refer(masters: Masters, calls: Sequence[Call[R]]) -> list[Call[R]]:
    """Returns the calls, with a reference in each whose payload has to be a blob."""
    found = []
    for call in calls:
        if len(call.payload) > DEFAULT_SIZE and await blobs.is_needed(masters, "payload", len(call.payload), call.content_type):
            call = dataclasses.replace(call, payload_blob=blobs.reference(call.payload))
        found.append(call)
    return found


async def upload(masters: Masters, calls: Sequence[Call[Any]]) -> bool:
    """Uploads the payloads that calls refer to, and reports whether there were any."""
    wanted = {(call.payload_blob, call.options.get("queue") or "default"): call for call in calls if call.payload_blob}
    for (blob, queue), call in wanted.items():
        await blobs.upload(masters, blob, call.payload, call.content_type, {"queue": queue})
    return bool(wanted)


async def supply(masters: Masters, calls: Sequence[Call[Any]], send: Callable[[], Awaitable[R]]) -> R:
    """Sends a request with these calls, and again after an upload whenever the masters lack a payload."""
    while True:
        try:
            return await send()
        except Refused as e:
            if e.reason != "NO_BLOB" or not await upload(masters, calls):
                raise
