"""Defines the size limits of payloads and results, and checks values before they are sent."""

from __future__ import annotations

from typing import Any

from ..errors import Refused
from .masters import Masters

DEFAULT_SIZE = 64 << 10  # the default of the masters' --max-payload and --max-result, in bytes
MAX_SIZE = 1 << 20  # the highest value of --max-payload and --max-result, in bytes
MAX_BLOB = 16 << 20  # the largest value that can be sent as a blob, in bytes
# The content type of encrypted values. It is defined here because the module `sealed` needs an optional package.
SEALED = "application/vnd.taskraft.sealed"


def too_large(size: int, most: int, field: str = "payload", note: str = "") -> Refused:
    """Returns the error with which the masters reject a value of `size` bytes when the limit is `most`."""
    text = f"got {size} bytes, want at most {most}" + (note and f"; {note}")
    fields = [{"field": field, "description": text}]
    return Refused(400, {"reason": "INVALID_FIELD", "detail": f"{field}: {text}", "fields": fields})


def largest(content_type: str) -> int:
    """Returns the maximum size of a value in bytes. An encrypted value gets an allowance for its overhead."""
    return MAX_BLOB + 1024 * (content_type == SEALED)


def decoded_size(text: str) -> int:
    """Returns the number of bytes that a base64 text decodes to."""
    return len(text) * 3 // 4 - text[-2:].count("=")


def check_size(size: int, content_type: str, field: str = "payload") -> None:
    """Raises Refused if a value is too large for any cluster, even as a blob."""
    if size > largest(content_type):
        raise too_large(size, largest(content_type), field, "above 16 MiB, store it elsewhere and pass its location")


def check_inline(message: dict[str, Any], what: str) -> dict[str, Any]:
    """Checks a message whose payload cannot be a blob, and returns the message.

    Raises Refused if the payload exceeds the highest possible --max-payload. `what` names the message in the error.
    """
    if (size := decoded_size(message["payload"])) > MAX_SIZE:
        raise too_large(size, DEFAULT_SIZE, note=f"that is the default limit of {what}, whose payload cannot be a blob")
    return message


async def blob_status(masters: Masters, patience: float | None = None) -> dict[str, Any]:
    """Returns the cluster's status for large values (the API's BlobStatus). The result is cached.

    It is empty if the responding master is still replaying its log.
    """
    if not masters.blobs:
        masters.blobs = (await masters.read("/v1/cluster/status", patience=patience)).get("blobs", {})
    return masters.blobs
