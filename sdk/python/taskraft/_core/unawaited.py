"""Makes sure that a task is submitted even if the caller forgets to await the submit.

Python would silently drop such a coroutine, so this module calls the blocking form of the method instead, such as
`submit_sync`. Nothing is sent while the caller still holds the coroutine, because the caller may pass it to
asyncio.run, gather, wait_for or create_task.
"""

from __future__ import annotations

import contextvars
import dis
import functools
import inspect
import logging
import os
import sys
import types
from collections.abc import Callable, Coroutine, Generator
from typing import Any, TypeVar, cast

log = logging.getLogger("taskraft")

R = TypeVar("R")

_POP_TOP = dis.opmap["POP_TOP"]
_GET_AWAITABLE = dis.opmap["GET_AWAITABLE"]
_CACHE = bytes([dis.opmap["CACHE"]])  # the filler opcode that follows a call instruction
_LOOKAHEAD_BYTES = 32  # how much bytecode to inspect; more than the inline caches of any instruction


def sent_if_unawaited[F: Callable[..., Coroutine[Any, Any, Any]]](method: F) -> F:
    """Decorates an `async def` method, so that its twin NAME_sync runs if the caller discards the coroutine."""
    twin = f"{method.__name__}_sync"

    @functools.wraps(method)
    def call(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        following = _next_instruction(sys._getframe().f_back)
        if following == _GET_AWAITABLE:  # the usual case, which needs no wrapper
            return method(self, *args, **kwargs)
        if following == _POP_TOP:  # the result is discarded, so send now, while a failure can still reach the caller
            return _Submit(_returning(getattr(self, twin)(*args, **kwargs)), lambda: None)
        return _Submit(method(self, *args, **kwargs), lambda: getattr(self, twin)(*args, **kwargs))

    inspect.markcoroutinefunction(call)
    return cast(F, call)


def discards_result(caller: types.FrameType | None) -> bool:
    """Reports whether the frame `caller` discards the result of the call that it is making."""
    return _next_instruction(caller) == _POP_TOP


def awaits_result(caller: types.FrameType | None) -> bool:
    """Reports whether a frame directly awaits the call that it is making."""
    return _next_instruction(caller) == _GET_AWAITABLE


def _next_instruction(caller: types.FrameType | None) -> int | None:
    if caller is None:
        return None
    begin = caller.f_lasti + 2
    opcodes = caller.f_code.co_code[begin : begin + _LOOKAHEAD_BYTES : 2].lstrip(_CACHE)
    return opcodes[0] if opcodes else None


async def _returning[R](value: R) -> R:
    return value


class _Submit(Coroutine[Any, Any, R]):
    """A coroutine that calls its fallback when it is garbage collected without having been started or closed."""

    __slots__ = ("_context", "_coroutine", "_fallback", "_pid")

    def __init__(self, coroutine: Coroutine[Any, Any, R], fallback: Callable[[], object]) -> None:
        self._coroutine = coroutine
        self._fallback: Callable[[], object] | None = fallback  # None once the caller has used the coroutine
        self._context = contextvars.copy_context()
        self._pid = os.getpid()

    def __await__(self) -> Generator[Any, None, R]:
        self._fallback = None
        return self._coroutine.__await__()

    def send(self, value: Any, /) -> Any:
        self._fallback = None
        return self._coroutine.send(value)

    def throw(self, *error: Any) -> Any:
        self._fallback = None
        return self._coroutine.throw(*error)

    def close(self) -> None:
        self._fallback = None
        self._coroutine.close()

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        """Makes inspect.iscoroutine return True for this wrapper, because libraries such as AnyIO check that."""
        return types.CoroutineType

    def __getattr__(self, name: str) -> Any:
        return getattr(self._coroutine, name)  # such as cr_frame, for debuggers

    def __del__(self) -> None:
        if self._fallback is None:
            return
        self._coroutine.close()
        try:
            if self._pid == os.getpid():  # the parent of a fork has its own copy
                self._context.run(self._fallback)
        except Exception:
            log.exception("a submit that nobody has awaited has failed: await it, or use the method that ends in _sync")
