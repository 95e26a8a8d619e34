"""What the asyncio tasks of a handler await besides durable waits.

asyncio has no public way to ask that, so this module, and no other, reads its internals. It
changes nothing. Whatever it does not recognise counts as work in progress.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
import gc
import itertools
import math
import sys
from collections.abc import Callable, Collection, Container, Iterator, Mapping
from typing import Any

from .context import inside, of_attempt

_CROWD = 64  # callbacks, beyond which a handler does not look at them alone

Task = asyncio.Task[Any]


class Activity(enum.IntEnum):
    """What may let a handler continue although no durable wait ends, from the least likely to the most."""

    IDLE = 0
    LOCK = 1  # or a semaphore, or a queue
    EVENT = 2
    BACKGROUND_IO = 3  # in a task that no other task awaits
    AWAITED_IO = 4

    @property
    def is_io(self) -> bool:
        """Whether dropping the handler would cancel work in progress."""
        return self >= Activity.BACKGROUND_IO


class View:
    """The running event loop between two callbacks. Its cost grows with the loop's work, so handlers share it."""

    def __init__(self) -> None:
        self._tasks: dict[object, list[Task]] | None = None
        try:
            ready = asyncio.get_running_loop()._ready.copy()  # type: ignore[attr-defined]
            self._busy: set[object] | None = {handle._context.get(of_attempt) for handle in ready}
        except (AttributeError, RuntimeError):
            self._busy = None

    def is_busy(self, handler: object) -> bool | None:
        """Reports whether the loop is about to run code of a handler. None: the loop does not show it."""
        return None if self._busy is None else handler in self._busy

    def tasks_of(self, handler: object) -> list[Task]:
        """Returns the tasks of a handler, except for those that its steps have created."""
        if self._tasks is None:
            self._tasks = {}
            for task in asyncio.all_tasks():
                context = task.get_context()
                if not context.get(inside):
                    self._tasks.setdefault(context.get(of_attempt), []).append(task)
        return self._tasks.get(handler, [])


def is_quiet(loop: asyncio.AbstractEventLoop, handler: object) -> bool:
    """Reports whether it is quickly seen that no callback of a handler is about to run."""
    return len(getattr(loop, "_ready", ())) <= _CROWD and View().is_busy(handler) is False


def has_just_scheduled(loop: asyncio.AbstractEventLoop, handler: object) -> bool | None:
    """Reports in constant time whether a handler has just scheduled a callback. None: the loop does not show it."""
    ready = getattr(loop, "_ready", None)
    if ready is None:
        return None
    for handle in (ready[-1], ready[-2]) if len(ready) > 1 else ready.copy():  # another thread may have added the last
        if handle._context.get(of_attempt) is handler:
            return True
    return False


def may_run_other_task(handler: object, task: Task | None) -> bool:
    """Reports whether the running loop is about to run another asyncio task of a handler, or does not quickly show that."""
    ready = getattr(asyncio.get_running_loop(), "_ready", None)
    if ready is None or len(ready) > _CROWD:
        return True
    handles = (handle for handle in ready.copy() if handle._context.get(of_attempt) is handler and not handle._context.get(inside))
    owners = (getattr(handle._callback, "__self__", None) for handle in handles)
    return any(isinstance(owner, asyncio.Task) and owner is not task for owner in owners)


def probe(view: View, handler: object, root: Task | None, waiting: Collection[Task]) -> Activity:
    """Returns the activity of a handler. waiting has its tasks that are in a durable wait."""
    tasks = {*view.tasks_of(handler), *waiting, *filter(None, [root])}
    busy = view.is_busy(handler)
    if busy is False and len(tasks) == len(waiting):
        return Activity.IDLE
    parts = {task: _parts(task) for task in tasks if task not in waiting}
    awaited = {root}.union(*filter(None, parts.values()))
    blocked = {task: _innermost(task)[0] for task, futures in parts.items() if futures is None or not tasks.issuperset(futures)}
    if any(function.startswith("queues.") and task in awaited for task, function in blocked.items()):
        awaited.update(tasks)  # any task may feed that queue, as in as_completed
    found = {Activity.IDLE}
    if busy:
        found.add(Activity.BACKGROUND_IO)
    for task, function in blocked.items():
        if function.startswith(("locks.acquire", "queues.")):
            found.add(Activity.LOCK)
        elif function == "locks.wait":
            found.add(Activity.EVENT)
        else:
            found.add(Activity.AWAITED_IO if task in awaited else Activity.BACKGROUND_IO)
    return max(found)


def times_a_wait(task: Task, waiting: Container[Task]) -> bool:
    """Reports whether a task has a timeout of asyncio or anyio around a durable wait."""
    return (has_timeout(task) or _anyio_deadline(task) < math.inf) and _reaches(task, waiting)


def awaited_by(roots: Collection[Task], waiting: Container[Task]) -> tuple[set[Task], bool]:
    """Returns tasks and those that they await at any depth, and whether one of them awaits something else than a task, step or wait."""
    tasks, left, awaits_unknown = set(roots), list(roots), False
    while left:
        task = left.pop()
        for part in () if task in waiting else _parts(task) or ():
            if not isinstance(part, asyncio.Task):
                awaits_unknown = awaits_unknown or not task.get_context().get(inside)
            elif part not in tasks:
                tasks.add(part)
                left.append(part)
    return tasks, awaits_unknown


def cancelled_with(roots: Collection[object], racers: Mapping[Task, Collection[object]]) -> set[Task]:
    """Returns the tasks among roots, and all tasks to which they would pass on a cancellation.

    racers has the arguments of wait_any for each task that is inside such a call.
    """
    tasks: set[Task] = set()
    left = list(roots)
    while left:
        task = left.pop()
        if not isinstance(task, asyncio.Task) or task in tasks:
            continue
        tasks.add(task)
        left += racers.get(task, ())
        left += (member for _, coroutine in _chain(task) for group in _entered(coroutine) for member in _members(group))
        if _innermost(task)[0] != "tasks._wait":  # asyncio.wait cancels none of its arguments
            left += _parts(task, through_shields=False) or ()
    return tasks


def _members(manager: object) -> Collection[object]:
    """Returns the tasks of a context manager if it is a task group of asyncio or anyio."""
    return getattr(manager, "_tasks", ()) if any(base.__name__ == "TaskGroup" for base in type(manager).__mro__) else ()


def _reaches(task: Task, waiting: Container[Task]) -> bool:
    if task in waiting:
        return True
    parts = _parts(task, through_shields=False) or []
    return all(isinstance(part, asyncio.Task) for part in parts) and any(_reaches(part, waiting) for part in parts)


def has_timeout(task: Task) -> bool:
    """Reports whether a task is inside asyncio.timeout, asyncio.wait_for, or asyncio.wait with a timeout."""
    for module, coroutine in _chain(task):
        if module == "asyncio.tasks":
            if coroutine.cr_frame.f_locals.get("timeout") is not None:
                return True
        elif not module.startswith("taskraft."):
            for value in _referents(coroutine):
                if type(value).__module__ == "asyncio.timeouts" and getattr(value, "_timeout_handler", None):
                    return True
    return False


def _anyio_scopes(task: Task | None) -> Iterator[Any]:
    """Yields the anyio cancel scopes that can cancel a task."""
    states = getattr(sys.modules.get("anyio._backends._asyncio"), "_task_states", {})
    scope = getattr(task and states.get(task), "cancel_scope", None)
    while scope is not None:
        yield scope
        scope = None if scope.shield else getattr(scope, "_parent_scope", None)


def _anyio_deadline(task: Task) -> float:
    """Returns the earliest deadline of those scopes, on the loop's clock."""
    return float(min((scope.deadline for scope in _anyio_scopes(task)), default=math.inf))


async def has_timed_out(handler: object, root: Task | None) -> bool:
    """Reports whether a timeout of asyncio or anyio is the reason why the current task has just been cancelled."""
    task = asyncio.current_task()
    assert task is not None
    if _anyio_deadline(task) <= task.get_loop().time() or _has_expired_timeout(handler, root, task):
        return True
    return await _inspect_current_task(_is_expiring)


async def cancels_itself() -> bool:
    """Reports whether a timeout, a TaskGroup or an anyio scope that the current task is in has cancelled it, and will catch that."""

    def is_own(task: Task) -> bool:
        managers = (manager for _, coroutine in _chain(task) for manager in _entered(coroutine))
        return _is_expiring(task) or any(getattr(manager, "_parent_cancel_requested", False) is True for manager in managers)

    return any(scope.cancel_called for scope in _anyio_scopes(asyncio.current_task())) or await _inspect_current_task(is_own)


async def is_in_failed_group() -> bool:
    """Reports whether an error in a TaskGroup has cancelled the current task, directly or through a task that awaits it."""
    current = asyncio.current_task()
    pending, seen = [current], {current}
    while pending:
        task = pending.pop()
        if task is not None and _has_failed_group(task):
            return True
        waiters = set(getattr(task, "_asyncio_awaited_by", None) or ()) - seen
        seen |= waiters
        pending += (waiter for waiter in waiters if isinstance(waiter, asyncio.Task) and waiter.cancelling())
    return await _inspect_current_task(_has_failed_group)


def _has_failed_group(task: Task) -> bool:
    """Reports whether a task is a member of a TaskGroup that has an error, or is suspended in the body of one."""
    joined = (getattr(callback, "__self__", None) for callback, _ in getattr(task, "_callbacks", None) or ())
    entered = (manager for _, coroutine in _chain(task) for manager in _entered(coroutine))
    return any(isinstance(group, asyncio.TaskGroup) and getattr(group, "_errors", None) for group in itertools.chain(joined, entered))


async def _inspect_current_task(test: Callable[[Task], bool]) -> bool:
    """Applies a test from a callback, because only a suspended coroutine shows the blocks that it is in."""
    task, found = asyncio.current_task(), []
    assert task is not None
    task.get_loop().call_soon(lambda: found.append(test(task)))
    with contextlib.suppress(asyncio.CancelledError):  # the caller passes its own cancellation on
        await asyncio.sleep(0)
    return any(found)


def cancel_again() -> None:
    """Has the current task, which has caught its cancellation, get it again at its next await."""
    task = asyncio.current_task()
    assert task is not None
    task.uncancel()
    task.cancel()


def is_cancellation_due() -> bool:
    """Reports whether the current task gets a cancellation at its next await."""
    return bool(getattr(asyncio.current_task(), "_must_cancel", False))


async def receive_cancellation() -> None:
    """Raises the cancellation of cancel_again, if it is still due."""
    if is_cancellation_due():
        await asyncio.sleep(0)


def _has_expired_timeout(handler: object, root: Task | None, cancelled: Task) -> bool:
    """Reports whether a task that awaits the cancelled one is in a timeout that has expired."""
    others = {*View().tasks_of(handler), *filter(None, [root])} - {cancelled}
    return any(_is_expiring(task) and cancelled in awaited_by([task], ())[0] for task in others)


def _is_expiring(task: Task) -> bool:
    """Reports whether a task is inside asyncio.timeout or asyncio.wait_for, whose time is up."""
    for _, coroutine in _chain(task):
        for manager in _entered(coroutine):
            if type(manager).__module__ == "asyncio.timeouts" and manager.expired():  # type: ignore[attr-defined]
                return True
    return False


def awaits_foreign_lock(tasks: Collection[Task]) -> bool:
    """Reports whether one of these tasks is queued in `async with` at a lock or a semaphore that none of them holds."""
    wanted: set[int] = set()
    held: set[int] = set()
    for task in tasks:
        chain = list(_chain(task))
        queued = {id(c.cr_frame.f_locals.get("self")) for module, c in chain if (module, c.__name__) == ("asyncio.locks", "__aenter__")}
        held |= {id(manager) for _, c in chain for manager in _entered(c)} - queued
        wanted |= queued
    return not wanted <= held


def _referents(coroutine: Any) -> list[Any]:
    """Returns the values of a coroutine. The __aexit__ among them is the only trace of an `async with`."""
    return gc.get_referents(coroutine, coroutine.cr_frame)


def _entered(coroutine: Any) -> Iterator[object]:
    """Yields the context managers that a coroutine is in. Each follows its unbound __aexit__."""
    for value, following in itertools.pairwise(_referents(coroutine)):
        if type(value).__name__ == "function" and value.__name__ == "__aexit__":
            yield following


def _chain(task: Task) -> Iterator[tuple[str, Any]]:
    """Yields the coroutines that await each other in a task, with the names of their modules."""
    coroutine: Any = task.get_coro()
    while (frame := getattr(coroutine, "cr_frame", None)) is not None:
        yield frame.f_globals.get("__name__", ""), coroutine
        coroutine = coroutine.cr_await


def _innermost(task: Task) -> tuple[str, dict[str, Any]]:
    """Returns the function of asyncio in which a task waits, if there is one, and its variables."""
    for module, coroutine in list(_chain(task))[-1:]:
        if module.startswith("asyncio."):
            return f"{module.removeprefix('asyncio.')}.{coroutine.__name__}", coroutine.cr_frame.f_locals
    return "", {}


def _parts(task: Task, through_shields: bool = True) -> list[Any] | None:
    """Returns the futures that can wake a task. None: it is awake."""
    future = getattr(task, "_fut_waiter", None)
    if future is None or future.done():
        return None
    function, variables = _innermost(task)
    parts = [future]
    if function == "tasks._wait":
        parts = list(variables.get("fs", parts))
    elif function == "tasks._cancel_and_wait":
        parts = [variables["fut"]] if asyncio.isfuture(variables.get("fut")) else parts
    elif function.startswith("taskgroups."):
        parts = list(getattr(variables.get("self"), "_tasks", parts))
    leaves = []
    for part in parts:  # which grows by the members of each gather and shield
        if hasattr(part, "_children"):
            parts += part._children
        elif through_shields and (inner := _shielded_by(part)):
            parts.append(inner)
        elif not part.done():
            leaves.append(part)
    return leaves or None


def _shielded_by(future: Any) -> Any:
    """Returns the argument of the asyncio.shield that has returned a future, or None."""
    for callback, _ in getattr(future, "_callbacks", None) or ():
        if getattr(callback, "__module__", "") == "asyncio.tasks" and getattr(callback, "__closure__", None):
            cell = dict(zip(callback.__code__.co_freevars, callback.__closure__, strict=True)).get("inner")
            if cell is not None and cell.cell_contents is not future:
                return cell.cell_contents
    return None
