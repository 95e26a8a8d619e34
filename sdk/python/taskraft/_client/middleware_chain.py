"""Runs middleware around a submit or a handler. Each middleware method is a generator that yields once."""

from __future__ import annotations

import contextvars
import inspect
import types
from collections.abc import Callable, Coroutine, Generator, Sequence
from typing import Any

from .._core.sync_bridge import is_blocking
from .._tasks.call import Call
from .._tasks.submitted import Submitted

Layer = Callable[[Any], Any]  # a bound method of a middleware

# The methods that the installed middleware overrides, in groups. A group's key has two parts: the name of the
# synchronous method, and whether the group's methods may await. The `handle` methods of observer middleware are stored
# under the name "observe".
layers: dict[tuple[str, bool], tuple[Layer, ...]] = {
    (name, awaits): () for name in ("submit", "handle", "observe") for awaits in (False, True)
}


class Chain:
    """Runs the middleware around one submit or one attempt.

    `enter` and `leave` suspend only inside asynchronous middleware. They never raise: the attributes `value` and
    `error` hold the outcome so far.
    """

    def __init__(self, around: Sequence[Layer], subject: Any) -> None:
        self.subject = subject  # the attempt, or the call as the last middleware has yielded it
        self.value: Any = None
        self.error: BaseException | None = None
        self._around = around
        self._entered: list[Any] = []

    async def enter(self) -> bool:
        """Runs each middleware up to its yield. Returns False if a middleware returns or raises instead of yielding."""
        for layer in self._around:
            try:
                steps = layer(self.subject)
                changed = await anext(steps) if inspect.isasyncgen(steps) else next(steps)
            except (StopIteration, StopAsyncIteration) as end:
                self.value = getattr(end, "value", None)
                return False
            except BaseException as e:
                self.error = e
                return False
            self._entered.append(steps)
            if isinstance(changed, type(self.subject)):
                self.subject = changed
        return True

    async def leave(self) -> None:
        """Runs the rest of each middleware that has yielded, the innermost first."""
        while self._entered:
            steps, error = self._entered.pop(), self.error
            frames = None if error is None else error.__traceback__
            try:
                if inspect.isasyncgen(steps):
                    await (steps.asend(self.value) if error is None else steps.athrow(error))
                    await steps.aclose()
                else:
                    steps.send(self.value) if error is None else steps.throw(error)
                    steps.close()
                raise RuntimeError(f"middleware {steps.__qualname__} yields more than once")
            except (StopIteration, StopAsyncIteration) as end:
                self.error = None
                if (returned := getattr(end, "value", None)) is not None:
                    self.value = returned
            except BaseException as e:
                self.value, self.error = None, e
                if error is not None and _passed_through(error, e):
                    self.error = error.with_traceback(frames)  # restores the traceback, to which each layer adds two frames


def _passed_through(thrown: BaseException, raised: BaseException) -> bool:
    """Reports whether a generator has re-raised the exception that was thrown into it.

    Python wraps StopIteration and StopAsyncIteration in a RuntimeError (PEP 479).
    """
    if isinstance(thrown, (StopIteration, StopAsyncIteration)) and type(raised) is RuntimeError:
        return raised.__cause__ is thrown
    return raised is thrown


async def around_submit[R](
    calls: Sequence[Call[R]],
    send: Callable[[Sequence[Call[R]]], Coroutine[Any, Any, list[Submitted[R]]]],
) -> list[Submitted[R]]:
    """Runs the submit middleware separately around each call, and passes all the calls to `send` together."""
    around = layers["submit", not is_blocking()]
    if not around:
        return await send(calls)
    chains: list[tuple[Chain, contextvars.Context]] = []
    going: list[Chain] = []
    failure: BaseException | None = None
    for call in calls:
        # Separate contexts keep the span of one call from becoming the parent of the next.
        chain, context = Chain(around, call), contextvars.copy_context()
        chains.append((chain, context))
        if await _await_in_context(context, chain.enter()):
            going.append(chain)
        elif (failure := chain.error) is not None:
            break
    if failure is None and (going or not calls):
        try:
            sending = send([chain.subject for chain in going])
            tasks = await (_await_in_context(chains[0][1], sending) if len(chains) == 1 else sending)
            for chain, task in zip(going, tasks, strict=True):
                chain.value = task
        except BaseException as e:
            failure = e
    for chain in going:
        chain.error = failure
    for chain, context in chains:
        await _await_in_context(context, chain.leave())
    for chain, _ in chains:
        if chain.error is not None:
            raise chain.error
    if len(chains) < len(calls) or any(chain.value is None for chain, _ in chains):
        raise failure or RuntimeError("a middleware has neither yielded nor returned a task")
    return [chain.value for chain, _ in chains]


@types.coroutine
def _await_in_context[R](
    context: contextvars.Context, coroutine: Coroutine[Any, Any, R]
) -> Generator[Any, Any, R]:
    """Awaits a coroutine in another context, without the cost of an asyncio task."""
    resume: Callable[[Any], Any] = coroutine.send
    value = None
    while True:
        try:
            awaited = context.run(resume, value)
        except StopIteration as end:
            result: R = end.value
            return result
        try:
            resume, value = coroutine.send, (yield awaited)
        except BaseException as e:
            resume, value = coroutine.throw, e
