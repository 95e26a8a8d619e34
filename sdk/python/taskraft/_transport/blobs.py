"""Decides which payloads and results are too large to send inline, and uploads and downloads them as blobs.

A message names a blob by its reference (see `reference`), in the field "payload_blob" or "result_blob". A download adds
the field "payload" or "result", so that the rest of the SDK reads blobs and inline values in the same way. A holder is
a JSON object with such fields, for example a task's spec or a step.
"""

from __future__ import annotations

import base64
import contextlib
import hashlib
from typing import Any

from ..errors import Refused, TaskraftError
from .masters import Masters
from .pages import query
from .size_limits import SEALED, blob_status, check_size

Json = dict[str, Any]

# Seconds to wait for the response to an upload, while network buffers drain and a quorum stores the blob.
_RESPONSE_TIMEOUT = 60.0
# The largest blob, in bytes, that is uploaded in one request. Larger blobs are sent in parts, because proxies often
# limit the size of a request.
_MAX_SINGLE_REQUEST_BYTES = 768 << 10
_MAX_UPLOAD_TRIES = 4  # how often an upload in parts is started before it fails


async def is_needed(masters: Masters, field: str, size: int, content_type: str) -> bool:
    """Returns True if a value is too large to send inline, so that it has to be a blob.

    Call this function only for values above 64 KiB. `field` is "payload" or "result". Raises Refused if the value is
    too large even for a blob.
    """
    check_size(size, content_type, field)
    return size > int((await blob_status(masters)).get(f"max_{field}", 0))


def reference(data: bytes) -> str:
    """Returns the reference that identifies a blob: its SHA-256 digest in hex, a hyphen, and its size in bytes."""
    return f"{hashlib.sha256(data).hexdigest()}-{len(data)}"


async def upload(masters: Masters, blob: str, data: bytes, content_type: str, owner: Json, **options: Any) -> None:
    """Uploads `data` as the blob with the reference `blob`, and starts again if the masters lose the earlier parts.

    `owner` has either the field "queue", or the fields "task" and "fence" of an attempt.
    """
    blob_fields = {**owner, "sha256": blob.partition("-")[0], "sealed": content_type == SEALED}
    for _ in range(_MAX_UPLOAD_TRIES - 1):
        with contextlib.suppress(_PartRejected):
            return await _upload_once(masters, blob_fields, data, options)
    try:
        await _upload_once(masters, blob_fields, data, options)
    except _PartRejected as e:
        raise e.args[0] from None


class _PartRejected(Exception):
    """The masters rejected a part because they no longer have the earlier parts. `args[0]` is their Refused error."""


async def _upload_once(masters: Masters, blob_fields: Json, data: bytes, options: Json) -> None:
    async def send(part: bytes, **part_fields: Any) -> Json:
        path = f"/v1/blobs?{query(**blob_fields, **part_fields)}"
        answer = await masters.request(
            "POST", path, part, content_type="application/octet-stream", answer_time=_RESPONSE_TIMEOUT, **options
        )
        return answer.json()

    if len(data) <= _MAX_SINGLE_REQUEST_BYTES:
        await send(data)
        return
    # Announce the blob first, so that the masters can reject it before any data is transferred.
    progress = (await masters.request("POST", "/v1/blobs:prepare", {**blob_fields, "size": len(data)}, **options)).json()
    part_size = progress["part_size"]
    while not progress.get("blob"):
        offset = progress.get("offset", 0)
        try:
            progress = await send(data[offset : offset + part_size], size=len(data), parts=True, id=progress.get("id"), offset=offset)
        except Refused as e:
            if e.reason == "NO_BLOB":
                raise _PartRejected(e) from None
            raise


async def download(masters: Masters, task: int | str, blob: str, of_input: str = "", **options: Any) -> str:
    """Downloads a blob of a task, checks its digest, and returns its data in base64.

    If the blob belongs to an input or a child task of the task, `of_input` identifies that input or child task.
    """
    data = (await masters.request("GET", f"/v1/tasks/{task}/blobs/{blob}?{query(input=of_input)}", **options)).data
    if reference(data) != blob:
        raise TaskraftError(f"download blob {blob} of task {task}: got {len(data)} bytes with another digest")
    return base64.b64encode(data).decode()


def missing_reference(holder: Json, field: str) -> str:
    """Returns the blob reference of `field` if its value has not been downloaded, and otherwise an empty string."""
    return "" if holder.get(field) else str(holder.get(field + "_blob", ""))


def inline(holder: Json, field: str) -> str:
    """Returns the value of `field` in base64. Call `fill` first.

    Raises Refused if the value was a blob that the masters no longer have.
    """
    if missing_reference(holder, field):
        raise Refused(404, {"reason": "BLOB_GONE", "detail": f"the {field} was a blob, and retention has removed it"})
    return str(holder.get(field, ""))


async def fill(masters: Masters, task: int | str, holder: Json, field: str, of_input: str = "") -> None:
    """Downloads the value of `field` into `holder`, if the value is a blob.

    If the masters no longer have the blob, the field stays unset, so that the rest of the record can still be read.
    """
    if blob := missing_reference(holder, field):
        try:
            holder[field] = await download(masters, task, blob, of_input)
        except Refused as e:
            if e.status != 404 or not e.reason:
                raise


async def fill_task(masters: Masters, record: Json) -> Json:
    """Downloads a task's payload, its result and the results of its own steps into its record. Returns the record."""
    id = record.get("id", 0)
    await fill(masters, id, record.get("spec", {}), "payload")
    await fill(masters, id, record, "result")
    for holder in step_blobs(record):
        await fill(masters, id, holder, "result")
        unbundle(holder)
    return record


def step_blobs(holder: Json) -> list[Json]:
    """Lists the blobs to download in order to get the step results of a task or an assignment.

    Each entry is a JSON object with a blob reference. It is either a step with a blob of its own, or a bundle, which is
    one blob with the small results of several steps. The results of child tasks are left out. After the download, the
    caller must pass each entry to `unbundle`.
    """
    unbundled: list[Json] = []
    bundles: dict[str, Json] = {}
    for step in holder.get("steps", ()):
        if bundle := step.get("bundle"):
            bundles.setdefault(bundle, {"result_blob": bundle, "bundled": []})["bundled"].append(step)
        elif "result_blob" in step and step["kind"] == "STEP_RUN":
            unbundled.append(step)
    return [*unbundled, *bundles.values()]


def unbundle(holder: Json) -> None:
    """Distributes a downloaded bundle, which is one blob with the results of several steps, to those steps.

    Does nothing if `holder` is not a bundle.
    """
    if "bundled" not in holder or "result" not in holder:
        return
    data = base64.b64decode(holder.pop("result"))
    for step in holder["bundled"]:
        start = step.get("bundle_offset", 0)
        size = int(step["result_blob"].partition("-")[2])
        step["result"] = base64.b64encode(data[start : start + size]).decode()
