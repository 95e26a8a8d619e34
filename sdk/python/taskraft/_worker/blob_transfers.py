"""The blobs of a worker's attempts: downloads before a handler runs, and uploads before a step or a report is sent.

Handlers see every value inline, in whichever thread or process they run. An attempt keeps its slot
during its transfers, so the slots bound the memory.
"""

from __future__ import annotations

import base64
import copy
import functools
import json
import logging
import queue
import sys
import time
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any, TypeVar

from .._core.sync_bridge import block
from .._transport import blobs
from .._transport.background import Threads
from .._transport.blobs import Json
from .._transport.masters import Masters
from .._transport.size_limits import DEFAULT_SIZE, decoded_size
from .._workflow.state import REJECTED
from ..errors import Permanent, Refused, Stopped, TaskraftError
from .attempt import Attempt
from .handler import log_failure
from .recorder import Recorder
from .report import Report, failed, note_outcome, released
from .table import Table

log = logging.getLogger("taskraft")

R = TypeVar("R")

PATIENCE = 3.0  # seconds without a master, after which a transfer checks whether its attempt is over
MAX_PAUSE = 2.0  # seconds between two tries
DOWNLOADS = 4  # of one attempt at a time

_threads = Threads("taskraft-blob", sys.maxsize)  # an upload that waits for room must not hold up a download


class Transfers:
    """The transfers of a worker in one cluster. send takes a report that has only small values."""

    def __init__(self, masters: Masters, table: Table, recorder: Recorder, send: Callable[[Attempt, Report], None]) -> None:
        self._masters, self._table, self._recorder, self._send = masters, table, recorder, send

    def fetch(self, attempts: list[Attempt], begin: Callable[[list[Attempt]], None]) -> None:
        """Begins each attempt when its assignment has all its values."""
        ready = []
        for attempt in attempts:
            if "payload_blob" in attempt.assignment or ("steps" in attempt.assignment and blobs.step_blobs(attempt.assignment)):
                _threads.run(functools.partial(self._fetch, attempt, begin))
            else:
                ready.append(attempt)
        begin(ready)

    def _fetch(self, attempt: Attempt, begin: Callable[[list[Attempt]], None]) -> None:
        wanted = [(holder, "result") for holder in blobs.step_blobs(attempt.assignment)]
        if not attempt.assignment.get("resumes"):  # a kept handler has its payload
            wanted.append((attempt.assignment, "payload"))

        def fill(places: list[tuple[Json, str]]) -> None:
            try:
                for holder, field in places:
                    if blob := blobs.absent(holder, field):
                        download = functools.partial(blobs.download, self._masters, attempt.task, blob, patience=PATIENCE)
                        holder[field] = self._retry(attempt, download)
                        blobs.unbundle(holder)
                        attempt.check()
                errors.put(None)
            except (Exception, Stopped) as e:
                errors.put(e)

        errors: queue.SimpleQueue[BaseException | None] = queue.SimpleQueue()
        jobs = [functools.partial(fill, wanted[i::DOWNLOADS]) for i in range(min(len(wanted), DOWNLOADS))]
        _threads.run(*jobs)
        if failures := [error for _ in jobs if (error := errors.get())]:
            self._send(attempt, _failure(attempt, failures[0], "download a large value", permanent=False))
        else:
            begin([attempt])

    def record(self, attempt: Attempt, step: Json) -> Future[str]:
        """Is Recorder.record for a step or a request that may have large values. A step needs Steps.lock."""
        # The masters must get the steps in their order, so a step does not overtake an upload.
        earlier = None if "ask" in step else attempt._uploading
        large = _is_large(step) if "ask" in step else "result_blob" in step
        if not large and (earlier is None or earlier.done()):
            return self._recorder.record(step)
        answer: Future[str] = Future()
        answer.set_running_or_notify_cancel()  # a handler that stops does not take it back
        job = functools.partial(self._record, attempt, step, answer)
        if "ask" not in step:
            attempt._uploading = answer
        if earlier is None:
            _threads.run(job)
        else:
            earlier.add_done_callback(lambda _: _threads.run(job))
        return answer

    def _record(self, attempt: Attempt, step: Json, answer: Future[str]) -> None:
        try:
            small = self._shrink(attempt, step)
        except Stopped:
            answer.set_result(json.dumps({"outcome": "STEP_VOID"}) if "ask" in step else "STEP_VOID")
        except Exception as e:
            answer.set_result(json.dumps({"refused": str(e), "permanent": True}) if "ask" in step else f"{REJECTED}{e}")
        else:
            self._recorder.record(small).add_done_callback(lambda said: answer.set_result(said.result()))

    def finish(self, attempt: Attempt, report: Report) -> None:
        """Sends a report when its large values are uploaded."""
        if (report.to != "completions" or "result" in report.body) and _is_large(report.body):
            _threads.run(functools.partial(self._finish, attempt, report))
        else:
            self._send(attempt, report)

    def _finish(self, attempt: Attempt, report: Report) -> None:
        try:
            report = Report(report.to, self._shrink(attempt, report.body))
        except (Exception, Stopped) as e:
            note_outcome(attempt, report, "REJECTED")
            report = _failure(attempt, e, "upload a large value", permanent=isinstance(e, Permanent))
        self._send(attempt, report)

    def _shrink(self, attempt: Attempt, message: Json) -> Json:
        """Returns a copy with references. A later attempt may have to send the original again, with uploads of its own."""
        small = copy.deepcopy(message)
        for holder, field in _values(small):
            if "result_blob" in holder or decoded_size(holder[field]) > DEFAULT_SIZE:
                data, is_step = base64.b64decode(holder[field]), holder.pop("result_blob", None) is not None
                owner = {"task": message["task"], "fence": message["fence"]}
                upload = functools.partial(self._upload, owner, "step" if is_step else field, data, holder.get("content_type", ""))
                with attempt._timer_paused():
                    blob = self._retry(attempt, upload)
                if blob:
                    holder[field + "_blob"] = blob
                    del holder[field]
        return small

    async def _upload(self, owner: Json, role: str, data: bytes, content_type: str) -> str:
        """Returns the reference of a "payload", "result" or "step", or "" if it stays inline."""
        if role != "step" and not await blobs.is_needed(self._masters, role, len(data), content_type):
            return ""
        blob = blobs.reference(data)
        await blobs.upload(self._masters, blob, data, content_type, owner, patience=PATIENCE)
        return blob

    def _retry(self, attempt: Attempt, transfer: Callable[[], Coroutine[Any, Any, R]]) -> R:
        """Outlasts outages, a proxy's errors and a full cluster. Raises Stopped when the attempt is over, and Permanent for a rejection."""
        pause = 0.0
        while True:
            try:
                return block(transfer())
            except TaskraftError as e:
                if isinstance(e, Refused) and e.reason == "ATTEMPT_ENDED":
                    raise Stopped(attempt._stopping or "lost") from None
                if isinstance(e, Refused) and e.reason not in ("", "NO_BLOB") and e.status in (400, 403, 404, 413, 422):
                    raise Permanent(str(e)) from None
                if not pause:
                    log.warning("task %d waits to transfer a large value: %s", attempt.task, e)
            time.sleep(pause := min(2 * pause + 0.05, MAX_PAUSE))
            if attempt._stopping not in ("", "draining") or not self._table.runs(attempt):
                raise Stopped(attempt._stopping or "lost")


def _values(message: Json) -> list[tuple[Json, str]]:
    """Returns the places of the values in a step, a report or a request that starts waits."""
    if "result" in message:
        return [(message, "result")]
    if "restart" in message:
        return [(message["restart"], "payload")]
    parks = message.get("suspend", message).get("start", ())
    return [(park["call"], "payload") for park in parks if "call" in park]


def _is_large(message: Json) -> bool:
    for holder, field in _values(message):
        if decoded_size(holder[field]) > DEFAULT_SIZE:
            return True
    return False


def _failure(attempt: Attempt, error: BaseException, doing: str, permanent: bool) -> Report:
    if isinstance(error, Stopped) and str(error) in ("draining", "lost"):
        return released(attempt)
    report = failed(attempt, f"{doing}: {error}", permanent=permanent)
    log_failure(attempt, report)
    return report
