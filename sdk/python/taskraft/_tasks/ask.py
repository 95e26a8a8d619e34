"""Lets a caller read the values that a task publishes, and send the task requests that it answers."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable, Iterator
from types import UnionType
from typing import Any, TypeVar

from .._core import timeouts
from .._core.durations import Duration
from .._core.sync_bridge import block, iterate
from .._transport import blobs
from .._transport.background import may_block
from .._transport.numbers import unique_hex
from ..errors import AskTimeout, CallTimeout, NoMaster, NoValue
from .recipient import Json, Recipient

V = TypeVar("V", default=Any)

PLAIN: Any = Any  # the default of `want`, which returns plain JSON values

_FINISHED = ("SUCCEEDED", "DEAD", "CANCELLED")


class Askable:
    """The base class of task handles that can read a task's published values and send it requests."""

    def _recipient(self) -> Recipient:
        raise NotImplementedError

    async def value(self, name: str, want: type[V] | UnionType = PLAIN, *, timeout: Duration | None = None) -> V:
        """Returns the latest value that the task has published under a name.

        Args:
            name: The name that the handler passed to `taskraft.publish`.
            want: The type to decode the value as. By default, the value is plain JSON.
            timeout: How long to wait for the first value, in seconds or as a `timedelta`. The default, `None`, does not
                wait.

        Raises:
            NoValue: If no value has been published when the timeout expires or the task finishes.
        """
        recipient = self._recipient()
        end = None if timeout is None else _begin_waiting(timeout)
        response = await _next_value(recipient, name, end)
        if not response.get("value"):
            raise NoValue(recipient.id, name, response.get("state", ""))
        value: V = recipient.decode(response, want)
        return value

    def value_sync(self, name: str, want: type[V] | UnionType = PLAIN, *, timeout: Duration | None = None) -> V:
        """Returns the latest value that the task has published under a name. This is the blocking form of `value`."""
        return block(self.value(name, want, timeout=timeout))

    async def watch_value(self, name: str, want: type[V] | UnionType = PLAIN, *, timeout: Duration | None = None) -> AsyncIterator[V]:
        """Yields the latest value that is published under a name, and then each newer value, until the task finishes.

        A value is skipped if the task replaces it while your loop is busy.

        Args:
            name: The name that the handler passed to `taskraft.publish`.
            want: The type to decode the values as. By default, the values are plain JSON.
            timeout: The time limit for the whole iteration, in seconds or as a `timedelta`. The default, `None`, sets
                no limit of its own.

        Raises:
            CallTimeout: If the task does not finish within `timeout`.
        """
        recipient, end, version = self._recipient(), _begin_waiting(timeout), 0
        while True:
            response = await _next_value(recipient, name, end, version)
            if response.get("value"):
                version = response["value"]["index"]
                yield recipient.decode(response, want)
            if response.get("state") in _FINISHED:
                return
            if not response.get("value"):
                raise CallTimeout(f"task {recipient.id} has not finished{recipient.TOO_LATE}")

    def watch_value_sync(self, name: str, want: type[V] | UnionType = PLAIN, *, timeout: Duration | None = None) -> Iterator[V]:
        """Yields the values that are published under a name. This is the blocking form of `watch_value`."""
        return iterate(self.watch_value(name, want, timeout=timeout))

    async def ask(
        self, name: str, value: Any = None, want: type[V] | UnionType = PLAIN, *,
        request_id: str | None = None, timeout: Duration | None = None,
    ) -> V:
        """Sends a request to the task, and returns the handler's answer.

        The handler receives the request from `taskraft.next_request`.

        Args:
            name: The name of the request.
            value: The value that the request carries. The default is `None`.
            want: The type to decode the answer as. By default, the answer is plain JSON.
            request_id: An idempotency key. A repeated request is not delivered again, and gets the same answer. By
                default, a random key is used.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.

        Raises:
            RequestRejected: If the handler rejects the request.
            NoAnswer: If the task finishes without answering.
            AskTimeout: If no answer arrives in time. Repeat the request with the `request_id` in the error.
        """
        question = Question(self._recipient(), name, value, request_id, timeout)
        await question.send()
        answer: V = await question.answer(want)
        return answer

    def ask_sync(
        self, name: str, value: Any = None, want: type[V] | UnionType = PLAIN, *,
        request_id: str | None = None, timeout: Duration | None = None,
    ) -> V:
        """Sends a request to the task, and returns the handler's answer. This is the blocking form of `ask`."""
        return block(self.ask(name, value, want, request_id=request_id, timeout=timeout))


class KeyedTask(Askable):
    """A handle that addresses a task by its unique key. `Client.by_key` returns these objects.

    Each method call addresses the task that holds the key at the time of the call.
    """

    def __init__(self, find: Callable[[], Recipient]) -> None:
        self._find = find

    def _recipient(self) -> Recipient:
        return self._find()


class Question:
    """Tracks one `ask` request, from sending it to receiving its answer."""

    def __init__(self, recipient: Recipient, name: str, value: Any, request_id: str | None, timeout: Duration | None) -> None:
        self._recipient, self._name = recipient, name
        self._end = _begin_waiting(timeout)
        self._request_id = request_id or unique_hex(16)
        self._value = value
        self._response: Json = {}

    async def send(self) -> Json:
        """Delivers the request, and returns the masters' response."""
        with self._raising_ask_timeout():
            await self._recipient.find_keys(self._end)
            request = self._recipient.encode(self._name, self._value, self._request_id)
            self._response = await self._recipient.ask_task(request, self._end)
        return self._response

    async def answer(self, want: Any) -> Any:
        """Waits for the answer, and returns it decoded as `want`."""
        recipient = self._recipient
        with self._raising_ask_timeout():
            while not self._response.get("value"):
                if not recipient.waits_until(self._end):
                    raise CallTimeout(f"task {recipient.id} has not answered{recipient.TOO_LATE}")
                self._response = await recipient.get_value(self._name, self._end, request_id=self._request_id)
            await recipient.download(self._response["value"])
        return recipient.decode(self._response, want)

    @contextlib.contextmanager
    def _raising_ask_timeout(self) -> Iterator[None]:
        """Converts a timeout or an outage into AskTimeout, which tells the caller how to repeat the request safely.

        NoMaster passes through if the request cannot have been delivered.
        """
        try:
            yield
        except (CallTimeout, NoMaster) as e:
            maybe = e.maybe or bool(self._response)
            if isinstance(e, NoMaster) and not maybe:
                raise
            text = f"{e}; repeat request {self._name!r} with request_id={self._request_id!r} to get its answer"
            raise AskTimeout(text, maybe, self._recipient.id, self._request_id) from None


def _begin_waiting(timeout: Duration | None) -> float:
    """Returns the monotonic time at which a wait ends."""
    may_block("await ask(…), await value(…) or watch_value(…)", if_blocking=True)
    return timeouts.deadline(timeout)


async def _next_value(recipient: Recipient, name: str, end: float | None, after: int = 0) -> Json:
    """Polls for a value that is newer than the version `after`, and returns the response that contains it.

    If the task finishes or the deadline `end` passes first, returns the last response.
    """
    gone = ""
    while True:
        response = await recipient.get_value(name, end, after)
        if step := response.get("value"):
            await recipient.download(step)
            if blobs.missing_reference(step, "result") in ("", gone):
                return response
            gone = step["result_blob"]  # a newer version may have replaced the blob during the download
        elif end is None or response.get("state") in _FINISHED or not recipient.waits_until(end):
            return response
