"""Lets asyncio callers and blocking callers share one implementation.

Every operation is written once, as a coroutine. The operation's blocking twin, such as `submit_sync`, runs that
coroutine without an event loop. The few functions that wait, for a socket or a sleep, check is_blocking() and block
instead of suspending. The coroutine therefore finishes in its first step.
"""

from __future__ import annotations

import contextvars
import functools
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from typing import Any

# Holds a non-empty list during a blocking call. This is a context variable because greenlets share a thread. The list
# is emptied when the blocking call returns, so an asyncio task that has inherited the list does not block.
_blocking: contextvars.ContextVar[list[bool] | None] = contextvars.ContextVar(
    "taskraft_blocking", default=None
)


def is_blocking() -> bool:
    """Reports whether the running coroutine belongs to a blocking call."""
    return bool(_blocking.get())


def block[R](coroutine: Coroutine[Any, Any, R]) -> R:
    """Runs a coroutine of this package to its end, without an event loop."""
    running = [True]
    before = _blocking.set(running)
    try:
        return finish(coroutine)
    finally:
        running.clear()
        _blocking.reset(before)


def finish[R](coroutine: Coroutine[Any, Any, R]) -> R:
    """Returns the result of a coroutine that never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        result: R = end.value
        return result
    coroutine.close()
    raise RuntimeError("a blocking call has awaited something that needs an event loop")


def blocking[**P, R](method: Callable[P, Coroutine[Any, Any, R]]) -> Callable[P, R]:
    """Returns the blocking form of an `async def` method, such as `submit_sync` for `submit`.

    The blocking form calls a subclass's override of the method, if there is one.
    """
    name = method.__name__

    def twin(*args: P.args, **kwargs: P.kwargs) -> R:
        result: R = block(getattr(args[0], name)(*args[1:], **kwargs))
        return result

    return _name_twin(method, twin)


def blocking_iterator[**P, R](method: Callable[P, AsyncIterator[R]]) -> Callable[P, Iterator[R]]:
    """Returns the blocking form of a method that is an asynchronous generator."""
    name = method.__name__

    def twin(*args: P.args, **kwargs: P.kwargs) -> Iterator[R]:
        yield from iterate(getattr(args[0], name)(*args[1:], **kwargs))

    return _name_twin(method, twin)


def iterate[R](generator: AsyncIterator[R]) -> Iterator[R]:
    """Runs an asynchronous generator of this package, without an event loop."""
    items: Any = generator
    try:
        while True:
            try:
                item = block(anext(items))
            except StopAsyncIteration:
                return
            yield item
    finally:
        block(items.aclose())


def _name_twin[**P, R](function: Callable[..., Any], twin: Callable[P, R]) -> Callable[P, R]:
    functools.update_wrapper(twin, function)
    twin.__name__ += "_sync"
    twin.__qualname__ += "_sync"
    return twin
