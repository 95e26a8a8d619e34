"""Large values, which travel as blobs: the rule that chooses them, and their transfer.

A message names a blob by its reference, in the field "payload_blob" or "result_blob". A download
adds the plain field, so the rest of the package reads every value alike.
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

_ANSWER_TIME = 60.0  # seconds, in which the buffers on the way drain and a majority stores the blob
_PREPARE_ABOVE = 768 << 10  # bytes; a proxy may reject a much larger request
_TRIES = 4  # of an upload in parts


async def is_needed(masters: Masters, field: str, size: int, content_type: str) -> bool:
    """Reports whether a "payload" or "result" above 64 KiB has to be a blob. Raises Refused if it cannot be sent."""
    check_size(size, content_type, field)
    return size > int((await blob_status(masters)).get(f"max_{field}", 0))


def reference(data: bytes) -> str:
    """Returns the name of a blob."""
    return f"{hashlib.sha256(data).hexdigest()}-{len(data)}"


async def upload(masters: Masters, blob: str, data: bytes, content_type: str, owner: Json, **options: Any) -> None:
    """Stores a blob. owner has a queue, or the task and fence of an attempt."""
    about = {**owner, "sha256": blob.partition("-")[0], "sealed": content_type == SEALED}
    for _ in range(_TRIES - 1):
        with contextlib.suppress(_PartRejected):
            return await _upload(masters, about, data, options)
    try:
        await _upload(masters, about, data, options)
    except _PartRejected as e:
        raise e.args[0] from None


class _PartRejected(Exception):
    """The masters no longer have the earlier parts. It holds their Refused."""


async def _upload(masters: Masters, about: Json, data: bytes, options: Json) -> None:
    async def send(part: bytes, **place: Any) -> Json:
        path = f"/v1/blobs?{query(**about, **place)}"
        answer = await masters.request("POST", path, part, content_type="application/octet-stream", answer_time=_ANSWER_TIME, **options)
        return answer.json()

    if len(data) <= _PREPARE_ABOVE:
        await send(data)
        return
    # A rejection of this request costs no transfer.
    progress = (await masters.request("POST", "/v1/blobs:prepare", {**about, "size": len(data)}, **options)).json()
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
    """Returns a blob of a task, or of one of its inputs or children, in base64."""
    data = (await masters.request("GET", f"/v1/tasks/{task}/blobs/{blob}?{query(input=of_input)}", **options)).data
    if reference(data) != blob:
        raise TaskraftError(f"download blob {blob} of task {task}: got {len(data)} bytes with another digest")
    return base64.b64encode(data).decode()


def absent(holder: Json, field: str) -> str:
    """Returns the reference of a value that has not been downloaded, or ""."""
    return "" if holder.get(field) else str(holder.get(field + "_blob", ""))


def inline(holder: Json, field: str) -> str:
    """Returns a value in base64 after fill, or raises Refused if the masters no longer had it."""
    if absent(holder, field):
        raise Refused(404, {"reason": "BLOB_GONE", "detail": f"the {field} was a blob, and retention has removed it"})
    return str(holder.get(field, ""))


async def fill(masters: Masters, task: int | str, holder: Json, field: str, of_input: str = "") -> None:
    """Downloads a value if it is a blob. One that is gone stays absent, so that the record can still be read."""
    if blob := absent(holder, field):
        try:
            holder[field] = await download(masters, task, blob, of_input)
        except Refused as e:
            if e.status != 404 or not e.reason:
                raise


async def fill_task(masters: Masters, record: Json) -> Json:
    """Adds its payload, its result and the results of its own steps to a task's record."""
    id = record.get("id", 0)
    await fill(masters, id, record.get("spec", {}), "payload")
    await fill(masters, id, record, "result")
    for holder in step_blobs(record):
        await fill(masters, id, holder, "result")
        unbundle(holder)
    return record


def step_blobs(holder: Json) -> list[Json]:
    """Returns what to download for the steps of a task or an assignment, without the results of its children.

    That is each step with a blob of its own, and a holder for each bundle of small results. Pass them to unbundle afterwards.
    """
    alone: list[Json] = []
    bundles: dict[str, Json] = {}
    for step in holder.get("steps", ()):
        if bundle := step.get("bundle"):
            bundles.setdefault(bundle, {"result_blob": bundle, "bundled": []})["bundled"].append(step)
        elif "result_blob" in step and step["kind"] == "STEP_RUN":
            alone.append(step)
    return [*alone, *bundles.values()]


def unbundle(holder: Json) -> None:
    """Gives the steps of a downloaded bundle their results."""
    if "bundled" not in holder or "result" not in holder:
        return
    data = base64.b64decode(holder.pop("result"))
    for step in holder["bundled"]:
        start = step.get("bundle_offset", 0)
        size = int(step["result_blob"].partition("-")[2])
        step["result"] = base64.b64encode(data[start : start + size]).decode()
