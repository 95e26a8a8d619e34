"""Defines middleware, which is code that runs around every submit and every handler."""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import AsyncGenerator, Generator, Sequence
from typing import TYPE_CHECKING, Any

from .._client.middleware_chain import Layer, layers

if TYPE_CHECKING:
    from .._tasks.call import Call
    from .._tasks.submitted import Submitted
    from .attempt import Attempt, Host


class Middleware:
    """The base class of code that runs around every submit and every handler.

    Override the methods that you need, and install an instance with `add_middleware`.

    Each method is a generator that yields once. The submit or the handler runs at the `yield`, which returns its result
    or raises its exception. The same generator serves both blocking and asyncio code. If the generator returns a value
    other than `None`, that value replaces the result. If the generator returns before it yields, the submit or the
    handler is skipped.

    Attributes:
        observer: Set this to true in middleware that changes neither payloads nor outcomes, such as for metrics. An
            observer's `handle` runs outside all other middleware. It also sees the failures that occur after the other
            middleware: a result that cannot be sent, and the death of a pool process. The default is false.

    Example:
        ```python
        import time

        import taskraft
        import taskraft.testing


        class Timing(taskraft.Middleware):
            def handle(self, attempt):
                start = time.monotonic()
                try:
                    yield
                finally:
                    print(f"{attempt.kind} took {time.monotonic() - start:.3f} s")


        @taskraft.task
        def greet(name: str) -> str:
            return f"Hello, {name}"


        taskraft.add_middleware(Timing())
        with taskraft.testing.inline():
            print(greet.submit_sync("Ada").result_sync())
        ```
    """

    observer = False

    def submit(self, call: Call[Any]) -> Generator[Call[Any] | None, Submitted[Any], Any]:
        """Wraps the submit of one task. The `yield` returns the submitted task.

        Args:
            call: The call that is being submitted. To submit a different call, yield that call.
        """
        yield call

    def handle(self, attempt: Attempt) -> Generator[None, Any, Any]:
        """Wraps a handler, in the thread, asyncio task or process that runs it. The `yield` returns the handler's
        result.

        Args:
            attempt: The attempt that the handler runs.
        """
        yield

    async def submit_async(
        self, call: Call[Any]
    ) -> AsyncGenerator[Call[Any] | None, Submitted[Any]]:
        """Replaces `submit` for submits that are awaited. Override this method if your middleware must await.

        Args:
            call: The call that is being submitted. To submit a different call, yield that call.
        """
        yield call

    async def handle_async(self, attempt: Attempt) -> AsyncGenerator[None, Any]:
        """Replaces `handle` for `async def` handlers. Override this method if your middleware must await.

        Args:
            attempt: The attempt that the handler runs.
        """
        yield

    def _around_collector_call(self, attempts: Sequence[Attempt], count: int) -> contextlib.AbstractAsyncContextManager[None]:
        """Wraps a collector's call with `count` items, on the event loop.

        Only the SDK's own integrations override this.
        """
        return contextlib.nullcontext()

    def _on_collector_thread(self, link: Host) -> contextlib.AbstractContextManager[None]:
        """Wraps a collector's `def` function, on the worker thread that runs the function."""
        return contextlib.nullcontext()


installed: list[Middleware] = []  # the outermost first


def add_middleware(middleware: Middleware) -> None:
    """Installs middleware for the whole process. The new middleware runs inside all middleware that was installed
    earlier.

    Args:
        middleware: An instance of a subclass of `Middleware`. Installing the same instance again has no effect.

    Raises:
        TypeError: If `middleware` is not a `Middleware`, or if one of its methods is not the right kind of generator.
    """
    if not isinstance(middleware, Middleware):
        raise TypeError(f"got {middleware!r}, want an instance of a subclass of Middleware")
    for name in ("submit", "handle", "submit_async", "handle_async"):
        awaits = name.endswith("_async")
        fits = inspect.isasyncgenfunction if awaits else inspect.isgeneratorfunction
        if not fits(inspect.unwrap(getattr(middleware, name))):
            want = "an `async def`" if awaits else "a `def`"
            raise TypeError(f"{type(middleware).__name__}.{name}: want {want} that yields once")
    if middleware not in installed:
        replace_all([*installed, middleware])


def remove_middleware(middleware: Middleware) -> None:
    """Uninstalls middleware. Submits and handlers that are already running still use it.

    Args:
        middleware: The instance that was passed to `add_middleware`.
    """
    replace_all([m for m in installed if m is not middleware])


def replace_all(middleware: Sequence[Middleware]) -> None:
    """Sets the installed middleware."""
    installed[:] = middleware
    for key, name, some in (
        ("submit", "submit", installed),
        ("handle", "handle", [m for m in installed if not m.observer]),
        ("observe", "handle", [m for m in installed if m.observer]),
    ):
        for awaits, names in ((False, [name]), (True, [f"{name}_async", name])):
            found = (_overridden(m, names) for m in some)
            layers[key, awaits] = tuple(method for method in found if method is not None)


def may_change_calls() -> bool:
    """Reports whether any installed middleware could change the payload of a call during a submit."""
    return any(_overridden(m, ["submit"]) for m in installed if not m.observer)


def _overridden(middleware: Middleware, names: list[str]) -> Layer | None:
    for name in names:
        method: Layer = getattr(middleware, name)
        if getattr(method, "__func__", None) is not getattr(Middleware, name):
            return method
    return None
