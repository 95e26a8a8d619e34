"""Sends the API requests that read a task's published values and ask the task for an answer.

The test modes replace these requests.
"""

from __future__ import annotations

import base64
import contextlib
import copy
import functools
import math
import time
from typing import Any

from .. import _values as values
from .._core import timeouts
from .._core.convert import to_text
from .._core.durations import duration
from .._transport import blobs
from .._transport.masters import LONG_WAIT, Masters
from .._transport.pages import query
from .._transport.size_limits import SEALED, check_inline
from .._transport.version_check import TooOld
from .._workflow.context import waiting_for_task
from .._workflow.protocols import Sealing
from ..errors import NoAnswer, Refused, RequestRejected
from . import keyring, payloads
from .call import Call
from .key_scope import ANY_SCOPE, KeyScope

Json = dict[str, Any]

# The seconds for which the request that delivers an `ask` waits for the answer. Polls do the rest of the waiting. The
# wait is short for two reasons: the masters track the request for deduplication until it ends, and its response names
# the task, which a later timeout error needs.
_FIRST_WAIT_SECONDS = 1.0
_GRACE_SECONDS = 1.0  # extra seconds after a wait's deadline in which the masters' response may still arrive

_ERROR_CLASS_BY_REASON: dict[str, type[Refused]] = {"REQUEST_REJECTED": RequestRejected, "NO_ANSWER": NoAnswer}


class Recipient:
    """The task that a signal, a request or a read is addressed to, by its ID or else by its unique key.

    `keys` are the encryption keys of a sealed task. `start` is a call that a request submits if no task holds the
    unique key. In all methods, `end` is a deadline in monotonic time.
    """

    TOO_LATE = " within the timeout"
    is_anonymous = True  # the caller has not passed the task's definition

    def __init__(
        self, masters: Masters, keys: Sealing | None, id: int, unique_key: str = "", start: Call[Any] | None = None,
        scope: KeyScope = ANY_SCOPE,
    ) -> None:
        self._masters, self.keys, self._scope = masters, keys, scope
        self.id, self.unique_key, self.start = id, unique_key, start

    def waits_until(self, end: float) -> bool:
        """Reports whether there is time for another poll."""
        return time.monotonic() < end

    async def get_value(self, name: str, end: float | None, after: int = 0, request_id: str = "") -> Json:
        """Requests a published value or an answer once. The master waits for the value unless `end` is None.

        Later calls address the task that this call has found, by its ID.
        """
        wait = 0.0 if end is None else _wait_time(end, LONG_WAIT)
        which = query(name=name, after=after, request_id=request_id)

        async def poll(scope: Json) -> Json:
            if self.id:
                path = f"/v1/tasks/{self.id}:value?{which}"
            else:
                path = f"/v1/tasks:value?{which}&{query(unique_key=self.unique_key, **scope)}"
            return await self._masters.poll(lambda timeout: f"{path}&timeout={timeout}", wait, patience=_patience(end))

        try:
            with _limit_to_deadline(end), waiting_for_task():
                response = await self._scope.send(poll)
        except Refused as e:
            raise _to_specific_error(e) from None
        self.id = int(response["id"])
        return response

    async def ask_task(self, request: Json, end: float) -> Json:
        """Calls AskTask, and returns its response in the form of GetValue."""
        masters, wait = self._masters, _wait_time(end, _FIRST_WAIT_SECONDS)
        body = {**request, "timeout": duration(wait)}
        options: Json = {"wait": wait, "patience": _patience(end)}
        try:
            with _limit_to_deadline(end), waiting_for_task():
                if self.id:
                    response = await masters.write("POST", f"/v1/tasks/{self.id}:ask", body, **options)
                else:
                    calls = await payloads.refer(masters, [] if self.start is None else [self.start])
                    body["unique_key"] = self.unique_key
                    if calls:
                        body["start"] = calls[0].spec()
                    ask = functools.partial(self._scope.send, lambda scope: masters.write("POST", "/v1/tasks:ask", body | scope, **options))
                    response = await payloads.supply(masters, calls, ask)
        except Refused as e:
            raise _to_specific_error(e) from None
        self.id = int(response["id"])
        return {**response, "value": response.get("answer")}

    async def download(self, step: Json) -> None:
        """Downloads a large value into `step`, unless the blob has been deleted."""
        await blobs.fill(self._masters, self.id, step, "result")

    async def find_keys(self, end: float | None = None) -> None:
        """Sets `keys` if this process defines the task's kind with encryption keys.

        Call this method before sending anything to the task.
        """
        if self.keys is None and self.start is None and keyring.by_kind and self.is_anonymous:
            with _limit_to_deadline(end):
                self.keys = keyring.by_kind.get(self._scope.kind or await self._find_kind())

    async def _find_kind(self) -> str:
        """Looks up the task's kind. GetValue is tried first, because the task's full record can be large."""
        try:
            return str((await copy.copy(self).get_value("kind", None)).get("kind", ""))
        except Refused as e:
            if e.reason in ("TASK_NOT_FOUND", "KEY_AMBIGUOUS") or isinstance(e, TooOld):  # the signal would fail too
                raise
        try:
            if self.id:
                record = await self._masters.read(f"/v1/tasks/{self.id}")
            else:
                path = f"/v1/tasks:find?{query(unique_key=self.unique_key)}"
                record = await self._scope.send(lambda scope: self._masters.read(f"{path}&{query(**scope)}"))
        except Refused as e:
            advice = "nothing was sent, because the task may be encrypted: if this token may not read it, pass its definition or its kind"
            raise Refused(e.status, {"reason": e.reason, "detail": f"{e.detail}; {advice}"}) from None
        return str(record["spec"].get("kind", ""))

    def encode(self, name: str, value: Any, request_id: str) -> Json:
        """Returns the JSON fields of an `ask` request, encrypted if the task has keys."""
        return check_inline({**_encode_signal(name, value, self.keys), "request_id": request_id}, "a request")

    def decode(self, response: Json, want: Any) -> Any:
        """Decodes the published value or the answer in a response as the type `want`."""
        step = response["value"]
        if blobs.missing_reference(step, "result"):
            detail = f"{self._describe(step)} is gone: it was large, and retention has removed it"
            raise Refused(404, {"reason": "BLOB_GONE", "detail": detail})
        data, content_type = base64.b64decode(step.get("result", "")), step.get("content_type", "")
        if self.keys is None and content_type == SEALED:
            self.keys = keyring.by_kind.get(response.get("kind", ""))
        if self.keys is not None:
            data, content_type = self.keys.open("result", response.get("queue", ""), response.get("kind", ""), data, content_type)
        elif content_type == SEALED:
            advice = "pass the task's definition, which has its keys, as of="
            # Advise the caller to reuse the request ID. With a new ID, the request would take effect a second time.
            if request_id := step.get("request_id"):
                advice += f", and repeat it with request_id={request_id!r}"
            raise ValueError(f"{self._describe(step)} is encrypted: {advice}")
        return values.read_value(data, content_type, values.reader(want), encrypted=self.keys is not None)

    def _describe(self, step: Json) -> str:
        """Returns the subject of an error about a value or an answer that cannot be read."""
        if step.get("request_id"):
            return f"the request {step['name']!r} was carried out, but the answer of task {self.id}"
        return f"the value {step['name']!r} of task {self.id}"


def _to_specific_error(refusal: Refused) -> Refused:
    """Converts a rejection to the subclass of Refused for its reason, if that reason has a subclass."""
    if own := _ERROR_CLASS_BY_REASON.get(refusal.reason):
        return own(refusal.status, {"reason": refusal.reason, "detail": refusal.detail, "metadata": refusal.metadata})
    return refusal


def keys_of(read: object) -> Sealing | None:
    """Returns the encryption keys of a task's result reader, or None if the task is not encrypted."""
    return getattr(read, "keys", None)


def signal_body(name: str, value: Any, request_id: str, keys: Sealing | None = None) -> dict[str, str]:
    """Returns the body of the request that sends a signal. Pass `keys` for an encrypted task."""
    body = _encode_signal(name, value, keys)
    check_inline(body, "a signal")
    return {**body, "request_id": request_id} if request_id else body


def _encode_signal(name: str, value: Any, keys: Sealing | None) -> dict[str, str]:
    data, content_type = values.encode_parameter(value), values.CONTENT_TYPE
    if keys is not None:
        data, content_type = keys.seal_signal(to_text(name, "name"), data, content_type)
    return {"name": name, "payload": base64.b64encode(data).decode(), "content_type": content_type}


def _wait_time(end: float, most: float) -> float:
    return round(min(max(end - time.monotonic(), 0.0), most), 3)


def _limit_to_deadline(end: float | None) -> contextlib.AbstractContextManager[None]:
    return timeouts.until(math.inf if end is None else end + _GRACE_SECONDS)


def _patience(end: float | None) -> float | None:
    """Returns for how many seconds a request retries while no master responds. None selects the client's default.

    If the caller has a deadline, the result is infinite, so that only the deadline ends the retries.
    """
    return None if end is None or end == math.inf else math.inf
