"""Several waits at once: a fan-out, a race and a durable timeout, also for `def` handlers."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Coroutine, Iterable
from typing import TYPE_CHECKING, Any, Literal, overload

from .._core.convert import to_number, to_step_name
from .._core.durations import Duration
from .._core.sync_bridge import finish
from .._tasks.call import to_calls
from .._transport.background import may_block
from .._values.tracebacks import final_in
from .._workflow import idle
from .._workflow.children import call_all, call_options, called
from .._workflow.context import inside
from .._workflow.history import Json
from .._workflow.matching import fan_out_name
from .._workflow.saga_block import Racer, block_of, racers_of
from .._workflow.state import Steps, current
from .._workflow.unstarted import must_be_awaited
from ..errors import Parked, Stopped, TaskFailed, WaitTimeout
from .steps import durable_timer

if TYPE_CHECKING:
    from .._tasks.call import Call

_racing: dict[idle.Task, list[asyncio.Future[Any]]] = {}  # the arguments of wait_any, by the task that awaits them


@overload
async def fan_out[R](
    name: str, calls: Iterable[Call[R]], *, limit: int = 0, inherit: bool = True, cancel_signal: str = ""
) -> list[R]: ...


@overload
async def fan_out[R](
    name: str,
    calls: Iterable[Call[R]],
    *,
    limit: int = 0,
    inherit: bool = True,
    cancel_signal: str = "",
    return_exceptions: Literal[True],
) -> list[R | TaskFailed]: ...


@must_be_awaited
async def fan_out(
    name: str,
    calls: Iterable[Call[Any]],
    *,
    limit: int = 0,
    inherit: bool = True,
    cancel_signal: str = "",
    return_exceptions: bool = False,
) -> list[Any]:
    """Runs child tasks, at most limit at once, and returns their results in order. 0 is no limit.

    The handler is woken only when all have finished. If some did not succeed, it raises TaskDead or
    TaskCancelled for the first, or with return_exceptions puts these in the place of the results.
    The calls are named name/0, name/1 and so on. A replay may pass them in another order: each input
    gets its own result. Call.step describes inherit and cancel_signal.
    """
    return await _fan_out(name, to_calls(calls, "calls"), limit, call_options(inherit, cancel_signal), return_exceptions, blocking=False)


@overload
def fan_out_sync[R](
    name: str, calls: Iterable[Call[R]], *, limit: int = 0, inherit: bool = True, cancel_signal: str = ""
) -> list[R]: ...


@overload
def fan_out_sync[R](
    name: str,
    calls: Iterable[Call[R]],
    *,
    limit: int = 0,
    inherit: bool = True,
    cancel_signal: str = "",
    return_exceptions: Literal[True],
) -> list[R | TaskFailed]: ...


def fan_out_sync(
    name: str,
    calls: Iterable[Call[Any]],
    *,
    limit: int = 0,
    inherit: bool = True,
    cancel_signal: str = "",
    return_exceptions: bool = False,
) -> list[Any]:
    """Runs child tasks as fan_out does, in a handler that is a plain function."""
    may_block("await fan_out(…)")
    return finish(_fan_out(name, to_calls(calls, "calls"), limit, call_options(inherit, cancel_signal), return_exceptions, blocking=True))


async def _fan_out(
    name: str, calls: list[Call[Any]], limit: int, options: Json, return_exceptions: bool, blocking: bool
) -> list[Any]:
    name = to_step_name(name)
    limit = min(to_number(limit, "limit"), len(calls))
    if limit < 0 or limit % 1:
        raise ValueError(f"limit: got {limit}, want a whole number, 0 or more")
    options = {"group": name, "limit": limit, **options}
    steps = await call_all(name, {fan_out_name(name, i): c for i, c in enumerate(calls)}, options, blocking)
    results = []
    for done, call in zip(steps, calls, strict=True):
        try:
            results.append(called(done, call))
        except TaskFailed as e:
            if not return_exceptions:
                raise
            results.append(e)
    return results


@must_be_awaited
async def wait_any[R](*waits: Awaitable[R]) -> tuple[int, R]:
    """Returns the index and the result of the wait that ends first, and cancels the others.

    A replay chooses the same wait. A cancelled call cancels its child task, and a cancelled signal
    wait leaves the signal for a later one. A cancelled saga compensates before this returns.
    """
    _check_awaitable(waits, "waits")
    racers = [Racer() for _ in waits]
    tasks = list(map(_start_racer, racers, waits, strict=False))
    caller = asyncio.current_task()
    assert caller is not None
    _racing[caller] = tasks
    try:
        steps = current()
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        first = next((i, task.result()) for i, task in enumerate(tasks) if task.done())
        for racer, task in zip(racers, tasks, strict=True):  # not after an error, with which the attempt may be retried
            racer.has_lost = not task.done()
        if steps.has_sagas and not inside.get():
            await steps.sagas.lose_race(idle.cancelled_with(tasks, _racing))
    finally:
        del _racing[caller]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    if steps.park:  # a loser has got Parked while it compensated
        raise Parked(steps.park)
    return first


def _start_racer[R](racer: Racer, wait: Awaitable[R]) -> asyncio.Future[R]:
    before = racers_of.set((*racers_of.get(), racer))
    try:
        return asyncio.ensure_future(wait)
    finally:
        racers_of.reset(before)


@must_be_awaited
async def wait_for[R](name: str, wait: Awaitable[R], timeout: Duration) -> R:
    """Is asyncio.wait_for with a durable timer, the sleep with this name.

    After the timeout it cancels the wait and raises WaitTimeout, a TimeoutError.
    """
    _check_awaitable([wait], "wait")
    first: tuple[int, Any] = await wait_any(wait, durable_timer(name, timeout, "timeout", blocking=False))
    if first[0] == 1:
        raise WaitTimeout(f"{name!r} has timed out")
    result: R = first[1]
    return result


@must_be_awaited
async def wait_all[R](*waits: Awaitable[R]) -> list[R]:
    """Is asyncio.gather as a coroutine, which a `def` handler can pass to wait_for_sync."""
    _check_awaitable(waits, "waits")
    return await asyncio.gather(*waits)


def _check_awaitable(waits: Iterable[object], name: str) -> None:
    for wait in waits:
        if not inspect.isawaitable(wait):
            raise TypeError(f'{name}: got {type(wait).__name__}, want an async call that is not awaited yet, such as sleep("a", 60)')


def wait_all_sync[R](*waits: Awaitable[R]) -> list[R]:
    """Returns the results of several waits, in a handler that is a plain function.

    Pass the async forms without awaiting them: wait_all_sync(pack.step("a"), sleep("b", 60)).
    """
    return _on_own_loop(wait_all(*waits), "asyncio.gather")


def wait_any_sync[R](*waits: Awaitable[R]) -> tuple[int, R]:
    """Waits as wait_any does, in a handler that is a plain function. See wait_all_sync."""
    return _on_own_loop(wait_any(*waits), "wait_any")


def wait_for_sync[R](name: str, wait: Awaitable[R], timeout: Duration) -> R:
    """Waits as wait_for does, in a handler that is a plain function. See wait_all_sync."""
    return _on_own_loop(wait_for(name, wait, timeout), "wait_for")


def _on_own_loop[R](coroutine: Coroutine[Any, Any, R], instead: str) -> R:
    may_block(f"await {instead}(…)")

    async def main() -> R:
        steps = current()
        if steps.unstarted:
            steps.unstarted.hand_over()
        try:
            result = await coroutine
        except Exception as e:
            await steps.replay().finish_sagas()
            await _await_compensable_results(steps, e)
            await _await_repeats(steps)
            await steps.replay().drain()  # asyncio.run would cancel the steps that still run
            raise
        except (asyncio.CancelledError, Stopped):
            await _end_branches(steps)
            raise
        await _end_branches(steps)
        return result

    return asyncio.run(main())


async def _await_compensable_results(steps: Steps, error: Exception) -> None:
    """Lets the other branches get their results and add their compensations, before error fails the saga around the loop."""
    block = block_of.get()
    if block is None or inside.get() or steps.park or final_in(error) is None:
        return
    steps.replay().orphan_branches()
    block.is_draining = True
    try:
        await steps.replay().until(lambda: not block.pending_results)
    finally:
        block.is_draining = False


async def _await_repeats(steps: Steps) -> None:
    """Keeps asyncio.run from cancelling a cut-off step that a saga has to run again, but that is not running yet.

    A cancelled branch needs a few turns of the event loop to start that step, and a cancelled task's
    step may be in a backoff.
    """
    if steps.has_sagas and not steps.park and not inside.get():
        steps.replay().orphan_branches()
        await steps.replay().until(lambda: not steps.sagas.repeats)


async def _end_branches(steps: Steps) -> None:
    """Keeps asyncio.run from cancelling the sagas of other branches without their compensations."""
    if not steps.has_sagas or steps.park or inside.get():
        return
    await (steps.replay().drain() if steps.attempt.stopping else steps.sagas.end_branches())
