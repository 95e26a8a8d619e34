"""What a handler tells its callers while it runs: published values, and answers to requests."""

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
    """Publishes a value, which replaces the one before it with this name. It returns when the value is recorded.

    Callers read it with Submitted.value, without a worker, also after the task has finished. A replay skips
    earlier calls, but a failed attempt repeats those after its last step. You can publish inside a step.
    """
    await published.publish(current(), name, value, blocking=False)


def publish_sync(name: str, value: Any) -> None:
    """Publishes a value as publish does, in a handler or a step that is a plain function."""
    may_block("await publish(…)")
    finish(published.publish(current(), name, value, blocking=True))


@dataclass(frozen=True)
class Request(Signal[R]):
    """A signal whose sender may wait for an answer. Only the first answer or rejection counts."""

    _reply: published.Reply = field(repr=False, compare=False)

    async def validate(self, check: Callable[[R], str | None | Awaitable[str | None]]) -> bool:
        """Returns whether to carry out the request. check gets the value, and returns a reason for rejecting it, or None.

        The verdict is recorded. A replay gets it without calling check, so new code can change the rules while
        workflows are running. check must have no side effects, steps or waits, and its exception fails the attempt.
        Call validate once, before you answer. An accepted request costs one step, and can still be rejected.
        """
        return await self._reply.validate(functools.partial(to_function(check, "check"), self.value), blocking=False)

    def validate_sync(self, check: Callable[[R], str | None]) -> bool:
        """Validates as validate does, in a handler that is a plain function."""
        may_block("await validate(…)")
        return finish(self._reply.validate(functools.partial(to_function(check, "check"), self.value), blocking=True))

    @must_be_awaited
    async def answer(self, value: Any = None) -> None:
        """Makes the caller's ask return a value. It returns when that is recorded."""
        await self._reply.answer(value, blocking=False)

    def answer_sync(self, value: Any = None) -> None:
        """Answers as answer does, in a handler that is a plain function."""
        may_block("await answer(…)")
        finish(self._reply.answer(value, blocking=True))

    @must_be_awaited
    async def reject(self, reason: str) -> None:
        """Makes the caller's ask raise RequestRejected. The reason is not encrypted."""
        await self._reply.reject(reason, blocking=False)

    def reject_sync(self, reason: str) -> None:
        """Rejects as reject does, in a handler that is a plain function."""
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
    """Waits as next_signal does, and returns a request that you can answer or reject.

    Send requests with Submitted.ask. One that does not fit want is rejected and skipped.
    """
    return await _next_request(name, want, timeout, blocking=False)


@overload
def next_request_sync(name: str, /, *, timeout: Duration | None = None) -> Request[Any]: ...


@overload
def next_request_sync[R](name: str, want: type[R], /, *, timeout: Duration | None = None) -> Request[R]: ...


@overload
def next_request_sync(name: str, want: object, /, *, timeout: Duration | None = None) -> Request[Any]: ...


def next_request_sync(name: str, want: Any = Any, /, *, timeout: Duration | None = None) -> Request[Any]:
    """Waits as next_request does, in a handler that is a plain function."""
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
