"""Reading the values that a task publishes, and asking it for an answer."""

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

PLAIN: Any = Any  # as want: plain JSON values

_FINISHED = ("SUCCEEDED", "DEAD", "CANCELLED")


class Askable:
    """A task whose published values you can read, and that you can ask."""

    def _recipient(self) -> Recipient:
        raise NotImplementedError

    async def value(self, name: str, want: type[V] | UnionType = PLAIN, *, timeout: Duration | None = None) -> V:
        """Returns the latest value that the task has published under a name, as want.

        With a timeout, it waits for the first one. Raises NoValue if there is none by then, or when the task has finished.
        """
        recipient = self._recipient()
        end = None if timeout is None else _begin_waiting(timeout)
        response = await _next_value(recipient, name, end)
        if not response.get("value"):
            raise NoValue(recipient.id, name, response.get("state", ""))
        value: V = recipient.decode(response, want)
        return value

    def value_sync(self, name: str, want: type[V] | UnionType = PLAIN, *, timeout: Duration | None = None) -> V:
        """Returns the latest value, as value does."""
        return block(self.value(name, want, timeout=timeout))

    async def watch_value(self, name: str, want: type[V] | UnionType = PLAIN, *, timeout: Duration | None = None) -> AsyncIterator[V]:
        """Yields the latest value of a name, and then each newer one, until the task has finished.

        It skips the versions that are replaced while you are busy. timeout is for the whole iteration.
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
        """Yields values, as watch_value does."""
        return iterate(self.watch_value(name, want, timeout=timeout))

    async def ask(
        self, name: str, value: Any = None, want: type[V] | UnionType = PLAIN, *,
        request_id: str | None = None, timeout: Duration | None = None,
    ) -> V:
        """Sends a request, which the handler gets from next_request, and returns its answer as want.

        Raises RequestRejected, NoAnswer if the task finishes without answering, and AskTimeout. request_id is an
        idempotency key: a repeated request is not delivered again, and gets the same answer.
        """
        question = Question(self._recipient(), name, value, request_id, timeout)
        await question.send()
        answer: V = await question.answer(want)
        return answer

    def ask_sync(
        self, name: str, value: Any = None, want: type[V] | UnionType = PLAIN, *,
        request_id: str | None = None, timeout: Duration | None = None,
    ) -> V:
        """Sends a request and returns its answer, as ask does."""
        return block(self.ask(name, value, want, request_id=request_id, timeout=timeout))


class KeyedTask(Askable):
    """The task that holds a unique key at the time of each call. See Client.by_key."""

    def __init__(self, find: Callable[[], Recipient]) -> None:
        self._find = find

    def _recipient(self) -> Recipient:
        return self._find()


class Question:
    """One request, from its sending to its answer."""

    def __init__(self, recipient: Recipient, name: str, value: Any, request_id: str | None, timeout: Duration | None) -> None:
        self._recipient, self._name = recipient, name
        self._end = _begin_waiting(timeout)
        self._request_id = request_id or unique_hex(16)
        self._value = value
        self._response: Json = {}

    async def send(self) -> Json:
        """Delivers the request, and returns the masters' response."""
        with self._repeatable():
            await self._recipient.find_keys(self._end)
            request = self._recipient.encode(self._name, self._value, self._request_id)
            self._response = await self._recipient.ask_task(request, self._end)
        return self._response

    async def answer(self, want: Any) -> Any:
        """Waits for the answer."""
        recipient = self._recipient
        with self._repeatable():
            while not self._response.get("value"):
                if not recipient.waits_until(self._end):
                    raise CallTimeout(f"task {recipient.id} has not answered{recipient.TOO_LATE}")
                self._response = await recipient.get_value(self._name, self._end, request_id=self._request_id)
            await recipient.download(self._response["value"])
        return recipient.decode(self._response, want)

    @contextlib.contextmanager
    def _repeatable(self) -> Iterator[None]:
        """Tells the caller how to repeat a request that may have been delivered."""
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
    """Returns the first response that has a newer value, or else the last one."""
    gone = ""
    while True:
        response = await recipient.get_value(name, end, after)
        if step := response.get("value"):
            await recipient.download(step)
            if blobs.absent(step, "result") in ("", gone):
                return response
            gone = step["result_blob"]  # a newer version has replaced it meanwhile
        elif end is None or response.get("state") in _FINISHED or not recipient.waits_until(end):
            return response
