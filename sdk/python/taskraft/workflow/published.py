"""Recording published values and answers. They take no position in a history, and are no progress of the task."""

from __future__ import annotations

import base64
from typing import Any

from .. import values
from ..convert import to_step_name
from ..errors import Permanent
from ..feature import VALUES
from ..limits import DEFAULT_SIZE, largest
from ..tracebacks import MAX_ERROR, cut
from . import execute
from .context import inside
from .history import Json
from .state import Steps


async def publish(steps: Steps, name: str, value: Any, blocking: bool) -> None:
    """Records a value, unless a replay would show readers an older one again."""
    name = to_step_name(name)
    steps.check_name(name)
    steps.check_not_unwinding()
    data = _encode(value, f"the value {name!r} cannot be published")
    nested = bool(inside.get())
    with steps.lock:
        number = steps.history.count_publish(name, nested)
        if not nested and steps.history.has_published(name, number):
            return
    await steps.need_level(VALUES, "publish", blocking)
    message = {"name": name, "publish": number, **_result(steps, data, f"the value {name!r}")}
    await _send(steps, {**message, "nested": True} if nested else message, blocking)


class Reply:
    """The answer to one signal."""

    def __init__(self, steps: Steps, signal: Json) -> None:
        self._steps, self._name = steps, signal["name"]
        self._awaited: str = "" if signal.get("answered") else signal.get("request_id", "")

    async def answer(self, value: Any, blocking: bool) -> None:
        """Records a result."""
        what = f"the answer to request {self._name!r}"
        data = _encode(value, f"{what} cannot be recorded")
        await self._send(_result(self._steps, data, what), blocking)

    async def reject(self, reason: object, blocking: bool) -> None:
        """Records an error."""
        await self._send({"error": cut(str(reason), MAX_ERROR) or "rejected"}, blocking)

    async def _send(self, outcome: Json, blocking: bool) -> None:
        self._steps.check_not_unwinding()
        with self._steps.lock:
            request_id, self._awaited = self._awaited, ""
        if not request_id:
            return
        try:
            await _send(self._steps, {"name": self._name, "answers": request_id, **outcome}, blocking)
        except BaseException:
            self._awaited = request_id  # the handler may try again, and only the first answer counts
            raise


def _encode(value: Any, failure: str) -> bytes:
    try:
        return values.encode(value)
    except (TypeError, ValueError) as e:
        raise Permanent(f"{failure}: {e}") from None


def _result(steps: Steps, data: bytes, what: str) -> Json:
    """Returns the fields of a StepDone for a value in JSON."""
    content_type = values.CONTENT_TYPE
    if steps.keys is not None:
        data, content_type = steps.keys.seal_result(steps.attempt, data, content_type)
    if len(data) > largest(content_type):
        raise Permanent(f"{what} has {len(data)} bytes, want at most {largest(content_type)}")
    result = {"result": base64.b64encode(data).decode(), "content_type": content_type}
    if len(data) > DEFAULT_SIZE:
        result["result_blob"] = ""  # the worker uploads the result, and sets the reference
    return result


async def _send(steps: Steps, message: Json, blocking: bool) -> None:
    if not blocking:
        await steps.awake(blocking=False)
    execute.check_branch(steps, blocking)
    # A replay skips this call, and takes no time for it. So no result may overtake the branch meanwhile.
    with steps.doing(""), steps.holding_results(not blocking and not inside.get()):
        with steps.lock:
            answer = steps.attempt.record(message)
        outcome = await execute.outcome_of(steps, answer, blocking)
    if outcome == "STEP_FULL":
        raise Permanent(f"{message['name']!r} was not recorded: a task can publish 1,000 names, whose latest values have 32 MiB in total")
    steps.check_recorded(message["name"], outcome)
