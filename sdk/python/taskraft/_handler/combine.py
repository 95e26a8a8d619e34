"""Combines concurrent waits in a workflow: a fan-out, a race and a durable timeout, also for `def` handlers."""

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
from .._values.tracebacks import find_final_error
from .._workflow import idle
from .._workflow.children import call_all, call_options, read_child_result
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
    """Runs child tasks concurrently from a handler, and returns their results in the order of `calls`.

    The handler resumes only when all children have finished. A replay may pass the calls in another order, and each
    input still gets its own result.

    Args:
        name: The name of the fan-out in the workflow's history. The calls are named `name/0`, `name/1` and so on.
        calls: The calls to run as child tasks.
        limit: The maximum number of children that run at a time. The default, 0, sets no limit.
        inherit: If true, the default, the children take this task's priority, labels and trace.
        cancel_signal: If set, a child that has started receives a signal with this name instead of being cancelled.
        return_exceptions: If true, the error of an unsuccessful child replaces its result instead of being raised. The
            default is false.

    Raises:
        TaskDead: If the first unsuccessful child is `DEAD`.
        TaskCancelled: If the first unsuccessful child is `CANCELLED`.
        TaskFailed: If a child has succeeded, but its result is no longer available.
        ValueError: If `limit` is negative or not a whole number.

    Example:
        ```python
        import asyncio

        import taskraft
        import taskraft.testing


        @taskraft.task
        def square(n: int) -> int:
            return n * n


        @taskraft.task
        async def sum_of_squares(count: int) -> int:
            return sum(await taskraft.fan_out("squares", [square.call(n) for n in range(count)], limit=2))


        async def main() -> None:
            with taskraft.testing.inline():
                task = await sum_of_squares.submit(4)
                print(await task.result())  # 14


        asyncio.run(main())
        ```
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
    """Runs child tasks and returns their results, in a `def` handler. See `fan_out` for the arguments and errors."""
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
            results.append(read_child_result(done, call))
        except TaskFailed as e:
            if not return_exceptions:
                raise
            results.append(e)
    return results


@must_be_awaited
async def wait_any[R](*waits: Awaitable[R]) -> tuple[int, R]:
    """Waits for the first of several waits to finish, and cancels the others.

    A replay chooses the same winner. Cancelling a call cancels its child task. Cancelling a signal wait leaves the
    signal for a later wait. A cancelled saga runs its compensations before this function returns.

    Args:
        *waits: Async calls that are not awaited yet, such as `taskraft.sleep("reminder", 60)`.

    Returns:
        The index of the first wait to finish, and that wait's result. If that wait fails, its error is raised.

    Raises:
        TypeError: If an argument is not awaitable.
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
        # If the first wait has failed, no branch is marked as a loser, because the attempt may be retried.
        for racer, task in zip(racers, tasks, strict=True):
            racer.has_lost = not task.done()
        if steps.has_sagas and not inside.get():
            await steps.sagas.lose_race(idle.cancelled_with(tasks, _racing))
    finally:
        del _racing[caller]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    if steps.park:  # the task was suspended while a losing branch ran its compensations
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
    """Returns the result of a wait, with a durable timeout. This is the workflow equivalent of `asyncio.wait_for`.

    Args:
        name: The name of the sleep that records the timer in the workflow's history.
        wait: An async call that is not awaited yet.
        timeout: The time limit, in seconds or as a `timedelta`.

    Raises:
        WaitTimeout: If the timeout expires first. The wait is then cancelled. `WaitTimeout` is a `TimeoutError`.
        TypeError: If `wait` is not awaitable.
    """
    _check_awaitable([wait], "wait")
    first: tuple[int, Any] = await wait_any(wait, durable_timer(name, timeout, "timeout", blocking=False))
    if first[0] == 1:
        raise WaitTimeout(f"{name!r} has timed out")
    result: R = first[1]
    return result


@must_be_awaited
async def wait_all[R](*waits: Awaitable[R]) -> list[R]:
    """Runs several waits concurrently, and returns their results in order.

    This function is `asyncio.gather` in the form of a coroutine, so a `def` handler can pass it to `wait_for_sync`.

    Args:
        *waits: Async calls that are not awaited yet.

    Raises:
        TypeError: If an argument is not awaitable.
    """
    _check_awaitable(waits, "waits")
    return await asyncio.gather(*waits)


def _check_awaitable(waits: Iterable[object], name: str) -> None:
    for wait in waits:
        if not inspect.isawaitable(wait):
            raise TypeError(f'{name}: got {type(wait).__name__}, want an async call that is not awaited yet, such as sleep("a", 60)')


def wait_all_sync[R](*waits: Awaitable[R]) -> list[R]:
    """Runs several waits concurrently in a `def` handler, and returns their results in order.

    Args:
        *waits: Async calls that are not awaited, as in `wait_all_sync(pack.step("a"), sleep("b", 60))`.

    Raises:
        TypeError: If an argument is not awaitable.
    """
    return _run_on_own_loop(wait_all(*waits), "asyncio.gather")


def wait_any_sync[R](*waits: Awaitable[R]) -> tuple[int, R]:
    """Returns the index and the result of the first wait to finish, in a `def` handler.

    Pass async calls without awaiting them. See `wait_any` for the details.
    """
    return _run_on_own_loop(wait_any(*waits), "wait_any")


def wait_for_sync[R](name: str, wait: Awaitable[R], timeout: Duration) -> R:
    """Returns the result of a wait with a durable timeout, in a `def` handler.

    Pass an async call without awaiting it. See `wait_for` for the arguments and errors.
    """
    return _run_on_own_loop(wait_for(name, wait, timeout), "wait_for")


def _run_on_own_loop[R](coroutine: Coroutine[Any, Any, R], instead: str) -> R:
    may_block(f"await {instead}(…)")

    async def main() -> R:
        steps = current()
        if steps.unstarted:
            steps.unstarted.check_and_stop_tracking()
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
    """Waits until the other branches have received their pending results and registered their compensations.

    Call this function before `error` fails the saga that encloses the event loop.
    """
    block = block_of.get()
    if block is None or inside.get() or steps.park or find_final_error(error) is None:
        return
    steps.replay().orphan_branches()
    block.is_draining = True
    try:
        await steps.replay().until(lambda: not block.pending_results)
    finally:
        block.is_draining = False


async def _await_repeats(steps: Steps) -> None:
    """Waits until the sagas have finished the steps that they run again after a crash (see cut_off.py).

    asyncio.run would otherwise cancel those steps. Such a step may not be running yet: it may be in a backoff, or need
    a few iterations of the event loop to start.
    """
    if steps.has_sagas and not steps.park and not inside.get():
        steps.replay().orphan_branches()
        await steps.replay().until(lambda: not steps.sagas.repeats)


async def _end_branches(steps: Steps) -> None:
    """Finishes the sagas of other branches, which asyncio.run would otherwise cancel without their compensations."""
    if not steps.has_sagas or steps.park or inside.get():
        return
    await (steps.replay().drain() if steps.attempt.stopping else steps.sagas.end_branches())
