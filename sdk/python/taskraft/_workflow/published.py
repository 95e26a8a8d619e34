"""Records published values and replies to requests.

Unlike steps, they have no position in the history, and do not count as progress of the task.
"""

from __future__ import annotations

import base64
import contextlib
import inspect
from collections.abc import Callable, Iterator
from typing import Any

from .. import _values as values
from .._core.convert import to_step_name
from .._transport.size_limits import DEFAULT_SIZE, largest
from .._values.tracebacks import MAX_ERROR, cut
from ..errors import Permanent
from . import admission, idle, replay_errors, reruns, step_records
from .context import VALIDATOR, inside
from .history import RUN, Json, key_of, marker_name
from .postponement import postpone_cancellation
from .saga_block import block_of
from .state import Steps


async def publish(steps: Steps, name: str, value: Any, blocking: bool) -> None:
    """Records a published value.

    A replay skips the calls that earlier runs have made, so that readers never see an older value again. A cancelled
    task or an ending saga publishes nothing outside steps.
    """
    name = to_step_name(name)
    steps.check_name(name)
    steps.check_not_unwinding()
    data = _encode(steps, value, f"the value {name!r} cannot be published")
    nested = bool(inside.get())
    with steps.lock:
        number = steps.history.count_publish(name, nested)
        if not nested and steps.history.has_published(name, number):
            return
    if not nested and (steps.history.cancellation is not None or _is_saga_ending(steps, blocking)):
        if number > steps.history.count_published(name):
            steps.sagas.note_skipped_work()
        return
    message = {"name": name, "publish": number, **_result(steps, data, f"the value {name!r}")}
    await postpone_cancellation(steps, _send(steps, {**message, "nested": True} if nested else message, blocking), blocking)


def _is_saga_ending(steps: Steps, blocking: bool) -> bool:
    """Reports whether the running branch is in a saga that is going to compensate.

    Such a branch records no published values, replies or results of validators. It keeps running until its next step or
    wait, because it may still have to add the compensation for its last step.
    """
    block = block_of.get()
    if block is None or inside.get():
        return False
    if steps.history.cancellation is not None or block.closed or any(each.is_cancelled for each in block.outwards()):
        return True
    return not blocking and (steps.replay().orphaned or idle.is_cancellation_due())


class Reply:
    """Validates, answers or rejects one request that the handler has received."""

    def __init__(self, steps: Steps, signal: Json) -> None:
        self._steps, self._name, self._signal = steps, signal["name"], signal
        self._key = key_of(signal)
        with steps.lock:
            steps.requests.receive(signal)
        self._validated = False
        # The id of the request while its sender waits for a reply, and otherwise "".
        self._awaited: str = "" if signal.get("answered") else signal.get("request_id", "")

    @property
    def _replied(self) -> bool:
        """Whether this run has already answered or rejected the request."""
        return self._key not in self._steps.requests.unreplied

    def _note_reply(self) -> None:
        """Removes the request from the pending requests, and wakes the branches that wait for its rejection."""
        steps = self._steps
        if self._replied:
            return
        with steps.lock:
            was_owed = self._key in steps.requests.owed
            steps.requests.remove(self._key)
        if steps.reruns.has_marker(self._signal):
            steps.consume(reruns.first_marker_name(self._signal))
        if was_owed:
            steps.notify()

    async def answer(self, value: Any, blocking: bool) -> None:
        """Records `value` as the answer to the request."""
        what = f"the answer to request {self._name!r}"
        data = _encode(self._steps, value, f"{what} cannot be recorded")
        await self._send(_result(self._steps, data, what), blocking)

    async def reject(self, reason: object, blocking: bool) -> None:
        """Records a rejection of the request.

        Nothing is recorded while the attempt is stopping, because the next attempt may still carry out the request.
        There are two exceptions: the task was cancelled, or an earlier run has already made a binding rejection.
        """
        if self._steps.attempt.stopping not in ("", "cancelled") and self._key not in self._steps.requests.owed:
            return
        await self._send({"error": cut(str(reason), MAX_ERROR) or "rejected"}, blocking)

    async def validate(self, check: Callable[[], Any], blocking: bool) -> bool:
        """Validates the request, and returns True if it is accepted.

        The first run calls `check` and records the decision. A replay returns the recorded decision without calling
        `check`.
        """
        self._steps.check_not_unwinding()
        if self._validated or self._replied:  # a replay could not tell the verdicts apart
            raise Permanent(f"request {self._name!r} is already validated or answered: call validate once, before you answer")
        accepted = self._replay_verdict()
        if accepted is None:
            if not blocking:
                await self._steps.await_attempt(blocking=False)
            await self._steps.await_rejections(blocking)
            is_recorded = not _is_saga_ending(self._steps, blocking)
            if is_recorded:
                await admission.check(self._steps, f"the validation of request {self._name!r}", blocking)
                step_records.check_branch(self._steps, blocking)
            else:
                self._steps.sagas.note_skipped_work()
            with _skipped_by_replays(self._steps, blocking):
                accepted = await postpone_cancellation(self._steps, self._run_validator(check, is_recorded, blocking), blocking)
        self._validated = True
        if not accepted:
            self._note_reply()
        return accepted

    async def _run_validator(self, check: Callable[[], Any], is_recorded: bool, blocking: bool) -> bool:
        """Calls the validator, records its verdict if `is_recorded` is true, and returns whether it accepts the request."""
        reason = await _reason_from(check, blocking)
        if is_recorded:
            await self._record_verdict(reason, blocking)
        return reason is None

    def _marker(self, accepted: bool) -> str:
        """Returns the name of the history entry that records the validator's decision. All SDKs must build the same
        name.
        """
        return marker_name(reruns.subject_of(self._signal), "validator accepted" if accepted else "validator refused")

    def _replay_verdict(self) -> bool | None:
        """Returns whether an earlier run accepted the request, or None if the history has no decision.

        Code without a validator records no decision. In that case, a recorded answer counts as an acceptance, and a
        recorded rejection as a refusal.
        """
        for accepted in (True, False):
            name = self._marker(accepted)
            if self._steps.history.find((RUN, name, 0)):
                self._steps.consume(name)
                return accepted
        return {replay_errors.ANSWERED: True, replay_errors.REJECTED: False}.get(self._signal.get("outcome", ""))

    async def _record_verdict(self, reason: str | None, blocking: bool) -> None:
        """Records the validator's decision. `reason` is the reason for a rejection, or None for an acceptance.

        If the sender is waiting, a rejection is recorded as the reply. Any other decision gets a history entry of its
        own. An acceptance needs that entry because the answer may follow days later.
        """
        steps = self._steps
        if reason is not None and self._awaited:
            await self.reject(reason, blocking)
            return
        name = self._marker(reason is None)
        data, content_type = (b"", "") if steps.keys is None else steps.keys.seal_result(steps.attempt, b"", "")
        steps.reserve(name, 1)
        await step_records.mark(steps, {"name": name, "result": base64.b64encode(data).decode(), "content_type": content_type}, blocking)
        steps.consume(name)

    def _is_repeatable(self, is_rejection: bool) -> bool:
        """Reports whether every replay will make this reply again, so that the reply can be recorded as binding.

        A replay skips a reply inside a step. A replay may also miss a rejection that follows a step's unrecorded
        failure, unless the history lists that step as failed (see reruns.py).
        """
        return not inside.get() and not (is_rejection and self._steps.reruns.unnamed)

    async def _compare(self, reply: str, blocking: bool) -> None:
        """Compares this run's first reply with the recorded outcome."""
        if self._replied:
            return
        error = replay_errors.describe_reply(self._signal, reply, self._steps.reruns.succeeded)
        if error is not None and _is_interrupted(self._steps):
            return
        self._note_reply()
        if error is not None:
            await self._steps.disagree(error, bool(self._signal.get("outcome_binding")), blocking)

    async def _send(self, outcome: Json, blocking: bool) -> None:
        """Checks a reply against the recorded outcome, and records the reply if the sender is still waiting."""
        self._steps.check_not_unwinding()
        await self._compare(replay_errors.REJECTED if "error" in outcome else replay_errors.ANSWERED, blocking)
        if self._awaited and _is_saga_ending(self._steps, blocking):
            self._steps.sagas.note_skipped_work()
            return
        with self._steps.lock:
            request_id, self._awaited = self._awaited, ""
        if not request_id:
            return
        try:
            await self._record({"name": self._name, "answers": request_id, **outcome}, blocking)
        except BaseException:
            self._awaited = request_id  # the handler may try again, and only the first answer counts
            raise

    async def _record(self, message: Json, blocking: bool) -> None:
        steps = self._steps
        if not blocking:
            await steps.await_attempt(blocking=False)
        await steps.await_rejections(blocking)
        await admission.check(steps, f"the reply to request {self._name!r}", blocking)
        step_records.check_branch(steps, blocking)
        with _skipped_by_replays(steps, blocking):
            if self._is_repeatable("error" in message):
                message["binding"] = True
            await postpone_cancellation(steps, _record(steps, message, blocking), blocking)


def _is_interrupted(steps: Steps) -> bool:
    """Reports whether the attempt is ending, or the branch's saga has failed.

    A reply in that state may differ from the recorded reply without being an error, because the first run would not
    have sent it.
    """
    block = block_of.get()
    return bool(steps.attempt.stopping or steps.park) or (block is not None and block.closed)


async def _reason_from(check: Callable[[], Any], blocking: bool) -> str | None:
    """Calls a validator, and returns its reason for rejecting the request, or None if it accepts the request."""
    before = inside.set(VALIDATOR)
    try:
        reason = check()
        if inspect.isawaitable(reason) and not blocking:
            reason = await reason
    finally:
        inside.reset(before)
    if reason is not None and not isinstance(reason, str):
        raise TypeError(f"{VALIDATOR} returned a {type(reason).__name__}, want a reason for rejecting, or None")
    return reason


def _encode(steps: Steps, value: Any, failure: str) -> bytes:
    try:
        return values.encode(value)
    except (TypeError, ValueError) as e:
        raise Permanent(f"{failure}: {e if steps.keys is None else values.WITHHELD}") from None


def _result(steps: Steps, data: bytes, what: str) -> Json:
    """Returns the fields of the API's StepDone message for a JSON-encoded value. `what` names the value in errors."""
    content_type = values.CONTENT_TYPE
    if steps.keys is not None:
        data, content_type = steps.keys.seal_result(steps.attempt, data, content_type)
    if len(data) > largest(content_type):
        raise Permanent(f"{what} has {len(data)} bytes, want at most {largest(content_type)}")
    result = {"result": base64.b64encode(data).decode(), "content_type": content_type}
    if len(data) > DEFAULT_SIZE:
        result["result_blob"] = ""  # the worker uploads the result, and sets the reference
    return result


@contextlib.contextmanager
def _skipped_by_replays(steps: Steps, blocking: bool) -> Iterator[None]:
    """Surrounds work that a replay skips, such as recording a reply.

    The work takes no time in a replay. To keep the order of events the same in the first run, no other branch receives
    a result during the work.
    """
    with steps.running_step(""), steps.holding_results(not blocking and not inside.get()):
        yield


async def _send(steps: Steps, message: Json, blocking: bool) -> None:
    if not blocking:
        await steps.await_attempt(blocking=False)
    step_records.check_branch(steps, blocking)
    with _skipped_by_replays(steps, blocking):
        await _record(steps, message, blocking)


async def _record(steps: Steps, message: Json, blocking: bool) -> None:
    """Sends a published value or a reply to the masters, and raises if they do not record it."""
    with steps.lock:
        answer = steps.attempt.record(message)
    outcome = await step_records.outcome_of(steps, answer, blocking)
    if steps.saga_steps.postpones(outcome):
        if inside.get():  # a cancelled task publishes nothing, but the enclosing step has to finish
            return
        await steps.saga_steps.await_running(blocking)
    if outcome == "STEP_FULL":
        raise Permanent(f"{message['name']!r} was not recorded: a task can publish 1,000 names, whose latest values have 32 MiB in total")
    steps.check_recorded(message["name"], outcome)
