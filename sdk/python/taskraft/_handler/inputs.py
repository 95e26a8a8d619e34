"""Lets a handler read its input tasks, which are its dependencies or the tasks that triggered it as a callback."""

from __future__ import annotations

import base64
from collections.abc import AsyncIterator, Iterator
from typing import TYPE_CHECKING, Any, overload

from .. import _values as values
from .._core.sync_bridge import finish
from .._tasks.call import check_definition
from .._transport import blobs
from .._transport.background import may_block
from .._workflow.children import fetch_blob, list_inputs
from .._workflow.history import Json
from .._workflow.protocols import Sealing
from .._workflow.state import current
from ..errors import Permanent, TaskCancelled, TaskDead

if TYPE_CHECKING:
    from .._client.task import Task


class Input[R]:
    """A task that preceded the running task, such as a dependency. `taskraft.inputs` yields these objects.

    Attributes:
        id: The ID of the task.
        unavailable: `"deleted"` or `"forbidden"` if the task cannot be read, in which case only `id` is known. A task's
            `follow_up` or `on_dead` callback also knows its `state`, `kind`, `reason` and `request_id`.
            Otherwise `""`.
        state: The state of the task, such as `"SUCCEEDED"`.
        queue: The name of the task's queue.
        kind: The kind of the task.
        error: The error of the task's last attempt.
        reason: The reason why the task is `DEAD` or `CANCELLED`, such as `"expired"` or `"replaced"`.
        request_id: The `request_id` with which the task was submitted, or `""`.
    """

    def __init__(self, record: Json, task: Task[Any, R] | None, keys: Sealing | None) -> None:
        self.id = int(record["id"])
        self.unavailable: str = record.get("unavailable", "")
        self.state: str = record.get("state", "")
        self.queue: str = record.get("queue", "")
        self.kind: str = record.get("kind", "")
        self.error: str = record.get("error", "")
        self.reason: str = record.get("reason", "")
        self.request_id: str = record.get("request_id", "")
        self._record, self._task, self._keys = record, task, keys

    def __repr__(self) -> str:
        return f"<input task {self.id}, {self.unavailable or self.state}>"

    def payload(self) -> Any:
        """Returns the task's payload as plain JSON values. For a Python task, the payload is its arguments by name.

        Raises:
            Permanent: If the task is unavailable, or its payload cannot be decoded.
            Refused: If the payload was a large value that retention has removed.
        """
        return self._decode("payload", "content_type", None)

    def result(self) -> R:
        """Returns the task's result.

        Raises:
            TaskDead: If the task is `DEAD`.
            TaskCancelled: If the task is `CANCELLED`.
            Permanent: If the task is unavailable, or its result cannot be decoded.
            Refused: If the result was a large value that retention has removed.
        """
        if self.state in ("DEAD", "CANCELLED"):
            raise (TaskDead if self.state == "DEAD" else TaskCancelled)(self._record)
        read = self._task._read_result if self._task else None
        result: R = self._decode("result", "result_content_type", read)
        return result

    async def _downloaded(self, blocking: bool) -> Input[R]:
        """Returns a copy of this input with its large values downloaded.

        The copy prevents a page of inputs from holding all of their large values in memory.
        """
        record = dict(self._record)
        for field in ("payload", "result"):
            await fetch_blob(current(), record["id"], record, field, blocking)
        return Input(record, self._task, self._keys)

    def _decode(self, field: str, type_field: str, read: values.Reader | None) -> Any:
        if self.unavailable:
            raise Permanent(f"input task {self.id} is {self.unavailable}")
        data, content_type = base64.b64decode(blobs.inline(self._record, field)), self._record.get(type_field, "")
        if self._keys is not None:
            data, content_type = self._keys.open(field, self.queue, self.kind, data, content_type)
        try:
            return values.read_value(data, content_type, read, encrypted=self._keys is not None)
        except ValueError as e:
            raise Permanent(f"read the {field} of input task {self.id}: {e}") from None


@overload
def inputs() -> AsyncIterator[Input[Any]]: ...


@overload
def inputs[R](task: Task[Any, R]) -> AsyncIterator[Input[R]]: ...


async def inputs(task: Task[Any, Any] | None = None) -> AsyncIterator[Input[Any]]:
    """Yields the tasks that preceded the running task, in the order of their IDs. Call this function in a handler.

    The inputs are the running task's dependencies. For a callback, they are the task, or the tasks of the batch, that
    triggered the callback. An input that has not succeeded is yielded like any other, and only its `result()` raises.

    Args:
        task: A task definition. If it is set, only inputs of that kind and unavailable inputs are yielded, and their
            results are typed. By default, all inputs are yielded, with plain JSON results.
    """
    token = None
    while token != "":
        page, token = await _read_page(task, token, blocking=False)
        for one in page:
            yield await one._downloaded(blocking=False)


@overload
def inputs_sync() -> Iterator[Input[Any]]: ...


@overload
def inputs_sync[R](task: Task[Any, R]) -> Iterator[Input[R]]: ...


def inputs_sync(task: Task[Any, Any] | None = None) -> Iterator[Input[Any]]:
    """Yields the tasks that preceded the running task, in a `def` handler. See `inputs` for the details."""
    may_block("async for … in inputs()")
    token = None
    while token != "":
        page, token = finish(_read_page(task, token, blocking=True))
        for one in page:
            yield finish(one._downloaded(blocking=True))


async def _read_page(task: Task[Any, Any] | None, token: str | None, blocking: bool) -> tuple[list[Input[Any]], str]:
    check_definition(task, "task")
    steps = current()
    records, token = await list_inputs(steps, (), token or "", blocking)
    keys = task.keys if task else steps.keys
    wanted = (r for r in records if task is None or r.get("unavailable") or r.get("kind", "") == task.kind)
    return [Input(r, task, keys) for r in wanted], token
