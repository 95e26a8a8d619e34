"""Transfers the blobs (large values) of a worker's attempts.

Blobs are downloaded before a handler runs, and uploaded before a step or a report is sent. Handlers therefore see every
value inline, in whichever thread or process they run. An attempt keeps its slot during its transfers, so the number of
slots bounds the memory.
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
MAX_PAUSE = 2.0  # the maximum number of seconds between two tries of a transfer
DOWNLOADS = 4  # the maximum number of concurrent downloads for one attempt

# The pool is unbounded, because an upload that waits for free space must not delay a download.
_threads = Threads("taskraft-blob", sys.maxsize)


class Transfers:
    """Transfers the blobs of one worker in one cluster.

    `send` is called with a report after its large values have been replaced by references.
    """

    def __init__(self, masters: Masters, table: Table, recorder: Recorder, send: Callable[[Attempt, Report], None]) -> None:
        self._masters, self._table, self._recorder, self._send = masters, table, recorder, send

    def fetch(self, attempts: list[Attempt], begin: Callable[[list[Attempt]], None]) -> None:
        """Downloads the blobs in the attempts' assignments, and calls `begin` for each attempt once it has all its values."""
        ready = []
        for attempt in attempts:
            if "payload_blob" in attempt.assignment or ("steps" in attempt.assignment and blobs.step_blobs(attempt.assignment)):
                _threads.run(functools.partial(self._fetch, attempt, begin))
            else:
                ready.append(attempt)
        begin(ready)

    def _fetch(self, attempt: Attempt, begin: Callable[[list[Attempt]], None]) -> None:
        wanted = [(holder, "result") for holder in blobs.step_blobs(attempt.assignment)]
        # A handler that has stayed in memory during its task's suspension already has its payload.
        if not attempt.assignment.get("resumes"):
            wanted.append((attempt.assignment, "payload"))

        def fill(places: list[tuple[Json, str]]) -> None:
            try:
                for holder, field in places:
                    if blob := blobs.missing_reference(holder, field):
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
        """Uploads the large values of a step or a request, and then passes it to Recorder.record.

        For a step, the caller must hold Steps.lock.
        """
        # The masters must receive the steps in order, so a step waits for the upload of an earlier step.
        earlier = None if "ask" in step else attempt._uploading
        large = _is_large(step) if "ask" in step else "result_blob" in step
        if not large and (earlier is None or earlier.done()):
            return self._recorder.record(step)
        answer: Future[str] = Future()
        answer.set_running_or_notify_cancel()  # a handler that stops cannot cancel the future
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
            small = self._replace_with_blobs(attempt, step)
        except Stopped:
            answer.set_result(json.dumps({"outcome": "STEP_VOID"}) if "ask" in step else "STEP_VOID")
        except Exception as e:
            answer.set_result(json.dumps({"refused": str(e), "permanent": True}) if "ask" in step else f"{REJECTED}{e}")
        else:
            self._recorder.record(small).add_done_callback(lambda said: answer.set_result(said.result()))

    def finish(self, attempt: Attempt, report: Report) -> None:
        """Uploads a report's large values, and then sends the report."""
        if (report.to != "completions" or "result" in report.body) and _is_large(report.body):
            _threads.run(functools.partial(self._finish, attempt, report))
        else:
            self._send(attempt, report)

    def _finish(self, attempt: Attempt, report: Report) -> None:
        try:
            report = Report(report.to, self._replace_with_blobs(attempt, report.body))
        except (Exception, Stopped) as e:
            note_outcome(attempt, report, "REJECTED")
            report = _failure(attempt, e, "upload a large value", permanent=isinstance(e, Permanent))
        self._send(attempt, report)

    def _replace_with_blobs(self, attempt: Attempt, message: Json) -> Json:
        """Uploads a message's large values, and returns a copy of the message with references in their place.

        The original is not modified, because a later attempt may have to send it again with its own uploads.
        """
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
        """Uploads a value, and returns its blob reference, or "" if the value can stay inline.

        `role` is "payload", "result" or "step".
        """
        if role != "step" and not await blobs.is_needed(self._masters, role, len(data), content_type):
            return ""
        blob = blobs.reference(data)
        await blobs.upload(self._masters, blob, data, content_type, owner, patience=PATIENCE)
        return blob

    def _retry(self, attempt: Attempt, transfer: Callable[[], Coroutine[Any, Any, R]]) -> R:
        """Runs a transfer, and retries it during outages, proxy errors and while the cluster is full.

        Raises Stopped if the attempt is over, and Permanent if the masters reject the transfer.
        """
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
    """Lists the places in a message that can hold a large value, each as a dict and a key.

    The message is a step, a report, or a workflow's request to start waits.
    """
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
