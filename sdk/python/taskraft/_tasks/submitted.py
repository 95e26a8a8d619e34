"""A task that the masters have accepted."""

from __future__ import annotations

import datetime
import functools
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Generic, TypeVar, Unpack, cast

from .. import _values as values
from .._core import timeouts
from .._core.durations import Duration, to_seconds
from .._core.feature import CHOSEN_STEPS, lacks
from .._core.sync_bridge import blocking, blocking_iterator
from .._transport import blobs
from .._transport import result_waiter as results
from .._transport.background import may_block
from .._transport.pages import listed
from .._transport.size_limits import SEALED
from .._workflow.context import waiting_for_task
from ..errors import CallTimeout, Refused, TaskCancelled, TaskDead
from ..records import InputRecord, TaskRecord
from . import keyring, payloads
from .ask import Askable
from .call import Call
from .changes import Changes, to_changes, with_options_of
from .follow import Update, follow
from .output import Output, read_output
from .recipient import Recipient, keys_of, signal_body

if TYPE_CHECKING:
    from .._transport.masters import Masters

R = TypeVar("R")


@dataclass(frozen=True)
class ParkedFor:
    """What a task waits for without a worker."""

    kind: str  # "sleep", "signal" or "call"
    name: str
    since: datetime.datetime
    until: datetime.datetime | None = None  # None: for ever
    task: int = 0  # that was called


class Submitted(Askable, Generic[R]):
    """A task that will not be lost, and its result once there is one.

    existing tells that it was there before, by its request_id or unique_key, and replaced that it is
    now what this submit said.
    """

    def __init__(
        self,
        masters: Masters,
        id: int,
        read: Callable[[Any], R] | None = None,
        existing: bool = False,
        replaced: bool = False,
    ) -> None:
        self.id = id
        self.existing = existing
        self.replaced = replaced
        self._masters = masters
        self._read = read

    def __repr__(self) -> str:
        return f"<task {self.id}>"

    @property
    def cluster(self) -> str:
        """The name of its cluster, within which the id is unique; "" if there is one for all."""
        return self._masters.cluster

    def _recipient(self) -> Recipient:
        recipient = Recipient(self._masters, keys_of(self._read), int(self.id))
        recipient.is_anonymous = self._read is None
        return recipient

    async def result(self, timeout: Duration | None = None) -> R:
        """Waits until the task has finished, and returns what its handler returned.

        Raises TaskDead or TaskCancelled if it did not succeed, and TimeoutError.
        """
        return self.read(await self.wait(timeout))

    async def wait(self, timeout: Duration | None = None) -> TaskRecord:
        """Waits until the task has finished in any state. The record may lack the payload."""
        may_block("await run(…) or await result()", if_blocking=True)
        try:
            with timeouts.timeout(timeout), waiting_for_task():
                record = TaskRecord(await results.finished(self._masters, int(self.id)))
        except CallTimeout as e:
            limit = "the timeout" if timeout is None else f"{to_seconds(timeout):g} s"
            raise CallTimeout(f"task {self.id}: not within {limit}: {e}") from None
        if "result_blob" in record:  # outside the timeout, or a short one would never get it
            await blobs.fill(self._masters, self.id, record, "result")
        return record

    def read(self, record: dict[str, Any]) -> R:
        """Returns the result out of the record of the task, which has ended."""
        if record["state"] == "DEAD":
            raise TaskDead(record)
        if record["state"] == "CANCELLED":
            raise TaskCancelled(record)
        if record.get("result_restricted"):
            raise Refused(403, {"reason": "NO_RIGHT", "detail": f"the result of task {self.id} needs the role read on its queue"})
        data, content_type = blobs.inline(record, "result"), record.get("result_content_type", "")
        return cast(R, values.read_result(data, content_type, self._read))

    async def record(self, *, timeout: Duration | None = None) -> TaskRecord:
        """Returns all that the masters know of the task. It downloads the task's large values."""
        with timeouts.timeout(timeout):
            return TaskRecord(await blobs.fill_task(self._masters, await self._bare_record()))

    async def _bare_record(self, timeout: Duration | None = None) -> TaskRecord:
        return TaskRecord(await self._masters.read(f"/v1/tasks/{self.id}", timeout=timeout))

    async def parked_for(self, *, timeout: Duration | None = None) -> ParkedFor | None:
        """Returns what the task's handler waits for without a worker; None: it does not wait."""
        found = (await self._bare_record(timeout)).parked_for
        if found is None or found.since is None:
            return None
        kind = found.kind.removeprefix("STEP_").lower()
        return ParkedFor(kind, found.name, found.since, found.until, found.task)

    async def cancel(self, reason: str = "", *, timeout: Duration | None = None) -> bool:
        """Cancels the task; a running one is told to stop. False: it had finished already.

        A workflow that is inside a saga first runs its compensations, even if it is DEAD.
        """
        return await self._end(f"/v1/tasks/{self.id}:cancel", reason, timeout)

    async def kill(self, reason: str = "", *, timeout: Duration | None = None) -> bool:
        """Moves the task to the dead-letter queue, without compensations. False: it had finished already.

        Below feature level 8, the task must be waiting.
        """
        return await self._end(f"/v1/tasks/{self.id}:kill", reason, timeout)

    async def _end(self, path: str, reason: str, timeout: Duration | None) -> bool:
        try:
            await self._masters.write("POST", path, {"reason": reason}, timeout=timeout)
        except Refused as e:
            if e.status == 409 and not e.reason:  # no problem, but an outcome
                return False
            raise
        return True

    async def retry(
        self,
        *,
        dependents: bool = True,
        at_once: bool = False,
        from_step: str = "",
        keep_steps: bool | None = None,
        payload: Call[Any] | None = None,
        timeout: Duration | None = None,
        **changes: Unpack[Changes],
    ) -> TaskRecord:
        """Runs a DEAD or CANCELLED task again, with a fresh set of attempts. A start time that is still ahead stays.

        The tasks that were cancelled because this one did not succeed are retried too, unless dependents is false.
        at_once does not wait for the task's own dependencies. from_step redoes that step of a
        workflow, and all that came after it. payload is a call with new arguments, such as
        `send.call("ada@example.org")`, whose options from `using` count as changes. The changes are
        those of update.

        A new payload for a workflow with recorded steps needs from_step or keep_steps, or it is Refused
        with STEPS_RECORDED. keep_steps=True keeps all steps, and False runs the workflow from its start.
        """
        if payload is not None and not isinstance(payload, Call):
            raise TypeError(
                f"payload: got a {type(payload).__name__}, want a call, "
                "such as send.call(…) or taskraft.call(kind, value)"
            )
        changed = to_changes(changes if payload is None else with_options_of(payload, changes))
        options = {"at_once": at_once, "from_step": from_step}
        given: dict[str, Any] = {**options, "changes": changed}
        body = {name: value for name, value in given.items() if value}
        body["dependents"] = bool(dependents)
        if keep_steps is not None:
            body["keep_steps"] = bool(keep_steps)
        calls: list[Call[Any]] = []
        with timeouts.timeout(timeout):
            if payload is not None:
                spec = (await self._bare_record()).spec
                if spec.kind != payload.kind:
                    raise ValueError(f"task {self.id} has the kind {spec.kind!r}, not {payload.kind!r}")
                queue = changed.get("queue", spec.queue)
                payload = self._sealed_for(queue, payload, is_sealed=spec.content_type == SEALED)
                calls = await payloads.refer(self._masters, [replace(payload, options={"queue": queue})])
                body |= {name: value for name, value in calls[0].spec().items() if name in ("payload", "payload_blob", "content_type")}
            return TaskRecord(await payloads.supply(self._masters, calls, functools.partial(self._send_retry, body)))

    def _sealed_for(self, queue: str, payload: Call[Any], is_sealed: bool) -> Call[Any]:
        """Returns the new payload of a retry, encrypted for the task's queue if either of them is encrypted."""
        keys: Any = keys_of(payload.read)
        if is_sealed and payload.content_type != SEALED:
            keys = keys_of(self._read) or keyring.by_kind.get(payload.kind)
        if keys is not None:
            payload = keys.seal(replace(payload, options={"queue": queue}))
        if payload.content_type == SEALED and queue != (payload.options.get("queue") or "default"):
            raise ValueError(f"the payload is encrypted for another queue: add using(queue={queue!r})")
        return payload

    async def _send_retry(self, body: dict[str, Any]) -> dict[str, Any]:
        path = f"/v1/tasks/{self.id}:retry"
        try:
            return await self._masters.write("POST", path, body, warns_in_header=True)
        except Refused as e:
            if e.reason != "MALFORMED_REQUEST" or '"keep_steps"' not in e.detail:
                raise
            if not body["keep_steps"]:
                raise Refused(e.status, {"reason": e.reason, "detail": lacks("keep_steps=False", CHOSEN_STEPS)}) from None
        # Masters of feature level 7 always keep the steps.
        return await self._send_retry({name: value for name, value in body.items() if name != "keep_steps"})

    async def update(self, *, timeout: Duration | None = None, **changes: Unpack[Changes]) -> TaskRecord:
        """Changes a SCHEDULED or READY task. `delay=0` runs it now."""
        if not (body := to_changes(changes)):
            raise TypeError("want at least one change; the task's time limit is task_timeout")
        return TaskRecord(await self._masters.write("PATCH", f"/v1/tasks/{self.id}", body, warns_in_header=True, timeout=timeout))

    def inputs(self, *, timeout: Duration | None = None) -> AsyncIterator[InputRecord]:
        """Yields the tasks that came before this one: its dependencies, or what it follows."""
        path = f"/v1/tasks/{self.id}/inputs"

        async def fill(one: dict[str, Any]) -> None:
            for field in ("payload", "result"):
                await blobs.fill(self._masters, self.id, one, field, one["id"])

        return listed(self._masters, path, "inputs", InputRecord, timeout, fill, consistency="")

    async def delete(self, *, timeout: Duration | None = None) -> None:
        """Deletes the record of a finished task, and frees its idempotency key."""
        await self._masters.write("DELETE", f"/v1/tasks/{self.id}", timeout=timeout)

    async def signal(
        self, name: str, value: Any = None, *, request_id: str = "", timeout: Duration | None = None
    ) -> None:
        """Gives the task what its handler waits for, or will wait for, with wait_signal.

        Every call is a new signal, and the handler receives those of one name in order. request_id
        is an idempotency key: the task takes one signal with this name and key.
        """
        with timeouts.timeout(timeout):
            body = await self._signal_body(name, value, request_id)
            await self._masters.write("POST", f"/v1/tasks/{self.id}:signal", body)

    async def _signal_body(self, name: str, value: Any, request_id: str) -> dict[str, str]:
        recipient = self._recipient()
        await recipient.find_keys()
        return signal_body(name, value, request_id, recipient.keys)

    def follow(
        self, *, output: bool = True, wait: bool = True, timeout: Duration | None = None
    ) -> AsyncIterator[Update]:
        """Yields state changes, progress and live output until the task has finished.

        Output arrives once and in order, also across a failover. With wait=False there is one
        update, with the present state. timeout is for the whole iteration.
        """
        return follow(self._masters, self.id, output, wait, timeout)

    def output(
        self, *, attempt: int = 0, complete: bool = False, timeout: Duration | None = None
    ) -> AsyncIterator[Output]:
        """Yields the output that the task has written so far: of one attempt, or of all, oldest first.

        With complete=True it raises OutputIncomplete at the end, unless these attempts have
        finished and it has yielded every byte. timeout is for each page.
        """
        return read_output(self._masters, self.id, attempt, complete, timeout)

    result_sync = blocking(result)
    wait_sync = blocking(wait)
    record_sync = blocking(record)
    parked_for_sync = blocking(parked_for)
    cancel_sync = blocking(cancel)
    kill_sync = blocking(kill)
    retry_sync = blocking(retry)
    update_sync = blocking(update)
    inputs_sync = blocking_iterator(inputs)
    delete_sync = blocking(delete)
    signal_sync = blocking(signal)
    follow_sync = blocking_iterator(follow)
    output_sync = blocking_iterator(output)
