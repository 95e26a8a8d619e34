"""The size limits of payloads and results, and checks that find a violation before it is too late.

Masters without blobs have no call that returns their limits. So a value above the
default is sent in a request that has another, deliberate error: it changes nothing, and its
rejection tells whether the size is an error too.
"""

from __future__ import annotations

import base64
from collections.abc import Callable
from typing import Any

from .errors import Refused, TaskraftError
from .masters import Masters
from .twins import block

DEFAULT_SIZE = 64 << 10  # of --max-payload and --max-result
MAX_SIZE = 1 << 20  # that they can be raised to
MAX_BLOB = 16 << 20
SEALED = "application/vnd.taskraft.sealed"  # the module sealed needs an optional package


def too_large(size: int, most: int, field: str = "payload", note: str = "") -> Refused:
    """Returns the error with which masters reject a value."""
    text = f"got {size} bytes, want at most {most}" + (note and f"; {note}")
    fields = [{"field": field, "description": text}]
    return Refused(400, {"reason": "INVALID_FIELD", "detail": f"{field}: {text}", "fields": fields})


def largest(content_type: str) -> int:
    """Returns how many bytes a value can have, with room for its encryption."""
    return MAX_BLOB + 1024 * (content_type == SEALED)


def decoded_size(text: str) -> int:
    """Returns the bytes of a value in base64."""
    return len(text) * 3 // 4 - text[-2:].count("=")


def check_size(size: int, content_type: str, field: str = "payload") -> None:
    """Raises Refused for a value that no cluster takes."""
    if size > largest(content_type):
        raise too_large(size, largest(content_type), field, "above 16 MiB, store it elsewhere and pass its location")


def check_inline(message: dict[str, Any], what: str) -> dict[str, Any]:
    """Returns a message whose payload cannot be a blob, or raises Refused if no setting allows its size."""
    if (size := decoded_size(message["payload"])) > MAX_SIZE:
        raise too_large(size, DEFAULT_SIZE, note=f"that is the default limit of {what}, whose payload cannot be a blob")
    return message


async def blob_status(masters: Masters, patience: float | None = None) -> dict[str, Any] | None:
    """Returns the API's BlobStatus, or None if the cluster has no blobs yet."""
    if masters.blobs is None:
        masters.blobs = (await masters.read("/v1/cluster/status", patience=patience)).get("blobs")
    return masters.blobs


def has_blobs(masters: Masters) -> bool:
    """Reports whether the cluster has blobs. Without an answer it may have them, and the real request decides."""
    try:
        return block(blob_status(masters, patience=3.0)) is not None
    except TaskraftError:
        return True


def check_payload(masters: Masters, size: int) -> None:
    """Raises Refused if masters without blobs say that a payload of this size is too large."""
    if has_blobs(masters):
        return
    spec = {"kind": "size-check", "payload": _filler(size), "priority": 1 << 30}
    refused = _rejection(lambda: masters.call("POST", "/v1/tasks", spec, patience=3.0))
    if refused and refused.reason == "BODY_TOO_LARGE":
        raise refused
    if refused and (text := refused.fields.get("payload")):
        fields = [{"field": "payload", "description": text}]
        raise Refused(refused.status, {"reason": refused.reason, "detail": f"payload: {text}", "fields": fields})


def result_problem(ask: Callable[[str, dict[str, Any]], object], task: int, size: int) -> str:
    """Returns why the masters would reject a result of this size, or "". ask is Identity.ask."""
    completion = {"task": str(task), "result": _filler(size), "content_type": "x" * 1024}
    refused = _rejection(lambda: ask("report", {"completions": [completion]}))
    if refused and (refused.reason == "BODY_TOO_LARGE" or refused.metadata.get("field") == "result"):
        return str(refused)
    return ""


def _filler(size: int) -> str:
    return base64.b64encode(bytes(min(size, MAX_SIZE + 1))).decode()  # that is too large in any case


def _rejection(request: Callable[[], object]) -> Refused | None:
    """Without an answer nothing is known, and the real request decides."""
    try:
        request()
    except TaskraftError as e:
        return e if isinstance(e, Refused) else None
    return None
