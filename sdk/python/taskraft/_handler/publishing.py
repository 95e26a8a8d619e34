"""Lets a running handler communicate with its callers, by publishing values and by answering requests."""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any, TypeVar, overload

from .._core.convert import to_function, to_step_name
from .._core.durations import Duration
from .._core.sync_bridge import finish
from .._transport.background import may_block
from .._workflow import published
from .._workflow.history import SIGNAL
from .._workflow.state import current
from .._workflow.unstarted import must_be_awaited
from .steps import Signal, arrival_time, receive, signal_wait

R = TypeVar("R")


@must_be_awaited
async def publish(name: str, value: Any) -> None:
    """Publishes a value from a handler or a step, and returns when the value is recorded.

    Callers read the value with `Submitted.value`. Reading needs no worker, and still works after the task has finished.
    A replay skips the `publish` calls that were already made. A retry after a failure, however, repeats the calls that
    were made since the last step.

    Args:
        name: The name of the value. The new value replaces any earlier value with this name.
        value: The value, which is sent as JSON.

    Raises:
        Permanent: If the name is invalid, the value cannot be encoded or is too large, or the task has reached its
            limit of 1,000 names or 32 MiB of published values.
        LookupError: If no handler is running.
    """
    await published.publish(current(), name, value, blocking=False)


def publish_sync(name: str, value: Any) -> None:
    """Publishes a value from a `def` handler or step, and returns when it is recorded.

    See `publish` for the details.
    """
    may_block("await publish(…)")
    finish(published.publish(current(), name, value, blocking=True))


@dataclass(frozen=True)
class Request(Signal[R]):
    """A signal whose sender may be waiting for an answer. `taskraft.next_request` returns these objects.

    Only the first answer or rejection of a request takes effect.
    """

    _reply: published.Reply = field(repr=False, compare=False)

    async def validate(self, check: Callable[[R], str | None | Awaitable[str | None]]) -> bool:
        """Checks the request, and returns True if the handler should carry it out.

        The verdict is recorded. A replay returns the recorded verdict without calling `check`, so new code can change
        the rules while workflows are running. Call `validate` once, before you answer. An accepted request costs one
        step, and you can still reject it afterwards.

        Args:
            check: A function that receives the request's value. It returns a reason to reject the request, or `None` to
                accept it. The function must have no side effects, steps or waits. If it raises, the attempt fails.

        Raises:
            Permanent: If the request has already been validated, answered or rejected.
            TypeError: If `check` returns something other than a string or `None`.
        """
        return await self._reply.validate(functools.partial(to_function(check, "check"), self.value), blocking=False)

    def validate_sync(self, check: Callable[[R], str | None]) -> bool:
        """Checks the request in a `def` handler, and returns True if it is accepted. See `validate` for the details."""
        may_block("await validate(…)")
        return finish(self._reply.validate(functools.partial(to_function(check, "check"), self.value), blocking=True))

    @must_be_awaited
    async def answer(self, value: Any = None) -> None:
        """Answers the request, and returns when the answer is recorded.

        Args:
            value: The value that the caller's `ask` returns. The default is `None`.
        """
        await self._reply.answer(value, blocking=False)

    def answer_sync(self, value: Any = None) -> None:
        """Answers the request with `value` in a `def` handler, and returns when the answer is recorded."""
        may_block("await answer(…)")
        finish(self._reply.answer(value, blocking=True))

    @must_be_awaited
    async def reject(self, reason: str) -> None:
        """Rejects the request, so that the caller's `ask` raises `RequestRejected`.

        Args:
            reason: The explanation for the caller. The reason is not encrypted, even in an encrypted task.
        """
        await self._reply.reject(reason, blocking=False)

    def reject_sync(self, reason: str) -> None:
        """Rejects the request in a `def` handler, so that the caller's `ask` raises `RequestRejected`.

        The reason is not encrypted.
        """
        may_block("await reject(…)")
        finish(self._reply.reject(reason, blocking=True))


@overload
async def next_request(name: str, /, *, timeout: Duration | None = None) -> Request[Any]: ...


@overload
async def next_request[R](name: str, want: type[R], /, *, timeout: Duration | None = None) -> Request[R]: ...


@overload
async def next_request(name: str, want: object, /, *, timeout: Duration | None = None) -> Request[Any]: ...


@must_be_awaited
async def next_request(name: str, want: Any = Any, /, *, timeout: Duration | None = None) -> Request[Any]:
    """Waits in a handler for the next request with a name, and returns a `Request` that you can answer or reject.

    Callers send requests with `Submitted.ask`. The wait is durable, like `next_signal`.

    Args:
        name: The name of the request.
        want: The type to decode the request's value as. A request that does not fit the type is rejected and skipped.
            By default, the value is plain JSON.
        timeout: How long to wait, in seconds or as a `timedelta`. The default, `None`, waits indefinitely.

    Raises:
        WaitTimeout: If no request arrives within `timeout`.
    """
    return await _next_request(name, want, timeout, blocking=False)


@overload
def next_request_sync(name: str, /, *, timeout: Duration | None = None) -> Request[Any]: ...


@overload
def next_request_sync[R](name: str, want: type[R], /, *, timeout: Duration | None = None) -> Request[R]: ...


@overload
def next_request_sync(name: str, want: object, /, *, timeout: Duration | None = None) -> Request[Any]: ...


def next_request_sync(name: str, want: Any = Any, /, *, timeout: Duration | None = None) -> Request[Any]:
    """Waits for the next request with a name, in a `def` handler. See `next_request` for the arguments and errors."""
    may_block("await next_request(…)")
    return finish(_next_request(name, want, timeout, blocking=True))


async def _next_request(name: str, want: Any, timeout: Duration | None, blocking: bool) -> Request[Any]:
    steps = current()
    name = to_step_name(name)
    steps.check(SIGNAL, name)
    while True:
        wait = signal_wait(steps, name, want, timeout)
        wait.takes_unreadable = True
        signal, decoded = await receive(steps, wait, blocking)
        reply = published.Reply(steps, signal)
        if not isinstance(decoded, ValueError):
            return Request(decoded[0], signal.get("sender", ""), arrival_time(signal), reply)
        await reply.reject(f"the request cannot be decoded: {decoded}", blocking)
        if wait.timeout is not None:
            timeout = wait.timeout - steps.history.time_waited(wait, signal)
