"""The size limits of payloads and results, and checks that find a violation before it is too late."""

from __future__ import annotations

from typing import Any

from ..errors import Refused
from .masters import Masters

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


async def blob_status(masters: Masters, patience: float | None = None) -> dict[str, Any]:
    """Returns the API's BlobStatus. It is empty if the master that answers is still replaying its log."""
    if not masters.blobs:
        masters.blobs = (await masters.read("/v1/cluster/status", patience=patience)).get("blobs", {})
    return masters.blobs
