"""Inspects the asyncio tasks of a handler to find out what they await apart from durable waits.

asyncio has no public API for that, so this module, and no other, reads asyncio's internals. It never modifies them. Any
state that the module does not recognise counts as work in progress.

In this module, "task" means an asyncio task. A `handler` argument is the handler's value of the context variable
`of_attempt`.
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

# The most ready callbacks of the event loop that a quick check scans. With more callbacks, the check gives up.
_MAX_INSPECTED_CALLBACKS = 64

Task = asyncio.Task[Any]


class Activity(enum.IntEnum):
    """The kind of event that could let a handler continue although no durable wait finishes.

    A higher value means that the handler is more likely to continue.
    """

    IDLE = 0
    LOCK = 1  # a task waits for a lock, a semaphore or a queue
    EVENT = 2
    BACKGROUND_IO = 3  # I/O in a task that no other task awaits
    AWAITED_IO = 4

    @property
    def is_io(self) -> bool:
        """Whether the handler has I/O in progress, which would be cancelled if the handler were removed from memory."""
        return self >= Activity.BACKGROUND_IO


class View:
    """A snapshot of the running event loop, taken between two callbacks.

    The cost of a snapshot grows with the work on the loop, so handlers share one.
    """

    def __init__(self) -> None:
        self._tasks: dict[object, list[Task]] | None = None
        try:
            ready = asyncio.get_running_loop()._ready.copy()  # type: ignore[attr-defined]
            self._busy: set[object] | None = {handle._context.get(of_attempt) for handle in ready}
        except (AttributeError, RuntimeError):
            self._busy = None

    def is_busy(self, handler: object) -> bool | None:
        """Reports whether the loop is about to run code of a handler. Returns None if the loop hides its callbacks."""
        return None if self._busy is None else handler in self._busy

    def tasks_of(self, handler: object) -> list[Task]:
        """Returns the asyncio tasks of a handler, except for tasks that were created inside a step."""
        if self._tasks is None:
            self._tasks = {}
            for task in asyncio.all_tasks():
                context = task.get_context()
                if not context.get(inside):
                    self._tasks.setdefault(context.get(of_attempt), []).append(task)
        return self._tasks.get(handler, [])


def is_quiet(loop: asyncio.AbstractEventLoop, handler: object) -> bool:
    """Reports whether a quick check proves that no callback of a handler is about to run."""
    return len(getattr(loop, "_ready", ())) <= _MAX_INSPECTED_CALLBACKS and View().is_busy(handler) is False


def has_just_scheduled(loop: asyncio.AbstractEventLoop, handler: object) -> bool | None:
    """Reports in constant time whether a handler has just scheduled a callback.

    Returns None if the loop hides its callbacks.
    """
    ready = getattr(loop, "_ready", None)
    if ready is None:
        return None
    # Check the last two callbacks, because another thread may have added the last one.
    for handle in (ready[-1], ready[-2]) if len(ready) > 1 else ready.copy():
        if handle._context.get(of_attempt) is handler:
            return True
    return False


def may_run_other_task(handler: object, task: Task | None) -> bool:
    """Reports whether the loop may be about to run an asyncio task of a handler other than `task`.

    The result is also True if the loop hides its callbacks, or has too many for a quick check.
    """
    ready = getattr(asyncio.get_running_loop(), "_ready", None)
    if ready is None or len(ready) > _MAX_INSPECTED_CALLBACKS:
        return True
    handles = (handle for handle in ready.copy() if handle._context.get(of_attempt) is handler and not handle._context.get(inside))
    owners = (getattr(handle._callback, "__self__", None) for handle in handles)
    return any(isinstance(owner, asyncio.Task) and owner is not task for owner in owners)


def probe(view: View, handler: object, root: Task | None, waiting: Collection[Task]) -> Activity:
    """Inspects a handler's asyncio tasks, and returns what they are waiting for apart from durable waits.

    `root` is the handler's main task, and `waiting` has its tasks that are in a durable wait.
    """
    tasks = {*view.tasks_of(handler), *waiting, *filter(None, [root])}
    busy = view.is_busy(handler)
    if busy is False and len(tasks) == len(waiting):
        return Activity.IDLE
    parts = {task: awaited_futures(task) for task in tasks if task not in waiting}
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


def has_timeout_around_wait(task: Task, waiting: Container[Task]) -> bool:
    """Reports whether a task has a timeout of asyncio or anyio around a durable wait."""
    return (has_timeout(task) or _anyio_deadline(task) < math.inf) and _leads_to_wait(task, waiting)


def awaited_by(roots: Collection[Task], waiting: Container[Task]) -> tuple[set[Task], bool]:
    """Returns `roots` together with the tasks that they await at any depth, and a flag.

    The flag is True if any of these tasks awaits something other than a task, a step or a durable wait.
    """
    tasks, left, awaits_unknown = set(roots), list(roots), False
    while left:
        task = left.pop()
        for part in () if task in waiting else awaited_futures(task) or ():
            if not isinstance(part, asyncio.Task):
                awaits_unknown = awaits_unknown or not task.get_context().get(inside)
            elif part not in tasks:
                tasks.add(part)
                left.append(part)
    return tasks, awaits_unknown


def cancelled_with(roots: Collection[object], racers: Mapping[Task, Collection[object]]) -> set[Task]:
    """Returns the tasks among `roots`, and all tasks to which they would propagate a cancellation.

    `racers` maps each task that is inside `wait_any` to the arguments of that call.
    """
    tasks: set[Task] = set()
    left = list(roots)
    while left:
        task = left.pop()
        if not isinstance(task, asyncio.Task) or task in tasks:
            continue
        tasks.add(task)
        left += racers.get(task, ())
        left += (
            member for _, coroutine in coroutine_chain(task) for group in _open_managers(coroutine) for member in _group_members(group)
        )
        if _innermost(task)[0] != "tasks._wait":  # asyncio.wait cancels none of its arguments
            left += awaited_futures(task, through_shields=False) or ()
    return tasks


def _group_members(manager: object) -> Collection[object]:
    """Returns the tasks of a context manager that is a task group of asyncio or anyio, and otherwise nothing."""
    return getattr(manager, "_tasks", ()) if any(base.__name__ == "TaskGroup" for base in type(manager).__mro__) else ()


def _leads_to_wait(task: Task, waiting: Container[Task]) -> bool:
    """Reports whether a task is blocked by a durable wait, either directly or through other tasks.

    A task that also awaits something other than a task, such as I/O, does not count.
    """
    if task in waiting:
        return True
    parts = awaited_futures(task, through_shields=False) or []
    return all(isinstance(part, asyncio.Task) for part in parts) and any(_leads_to_wait(part, waiting) for part in parts)


def has_timeout(task: Task) -> bool:
    """Reports whether a task is inside asyncio.timeout, asyncio.wait_for, or asyncio.wait with a timeout."""
    for module, coroutine in coroutine_chain(task):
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
    """Returns the earliest deadline of the anyio cancel scopes that can cancel a task, on the loop's clock."""
    return float(min((scope.deadline for scope in _anyio_scopes(task)), default=math.inf))


async def has_timed_out(handler: object, root: Task | None) -> bool:
    """Reports whether a timeout of asyncio or anyio is the reason why the current task has just been cancelled."""
    task = asyncio.current_task()
    assert task is not None
    if _anyio_deadline(task) <= task.get_loop().time() or _has_expired_timeout(handler, root, task):
        return True
    return await _inspect_current_task(_is_expiring)


async def cancels_itself() -> bool:
    """Reports whether the current task's cancellation comes from one of the task's own `with` blocks.

    Such a block is a timeout, a TaskGroup or an anyio cancel scope. The block will catch the cancellation.
    """

    def is_own(task: Task) -> bool:
        managers = (manager for _, coroutine in coroutine_chain(task) for manager in _open_managers(coroutine))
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
    """Reports whether a task belongs to a TaskGroup that has an error, as a member or by running the group's body."""
    joined = (getattr(callback, "__self__", None) for callback, _ in getattr(task, "_callbacks", None) or ())
    entered = (manager for _, coroutine in coroutine_chain(task) for manager in _open_managers(coroutine))
    return any(isinstance(group, asyncio.TaskGroup) and getattr(group, "_errors", None) for group in itertools.chain(joined, entered))


async def _inspect_current_task(test: Callable[[Task], bool]) -> bool:
    """Returns the result of `test` for the current task, evaluated while the task is suspended.

    Only a suspended coroutine reveals the `async with` blocks that it is inside, so the test runs in a callback.
    """
    task, found = asyncio.current_task(), []
    assert task is not None
    task.get_loop().call_soon(lambda: found.append(test(task)))
    with contextlib.suppress(asyncio.CancelledError):  # the caller re-raises its own cancellation
        await asyncio.sleep(0)
    return any(found)


def cancel_again() -> None:
    """Makes the current task, which has caught a cancellation, receive the cancellation again at its next await."""
    task = asyncio.current_task()
    assert task is not None
    task.uncancel()
    task.cancel()


def is_cancellation_due() -> bool:
    """Reports whether the current task will receive a cancellation at its next await."""
    return bool(getattr(asyncio.current_task(), "_must_cancel", False))


async def receive_cancellation() -> None:
    """Raises CancelledError if a cancellation of the current task is pending, as it is after cancel_again."""
    if is_cancellation_due():
        await asyncio.sleep(0)


def _has_expired_timeout(handler: object, root: Task | None, cancelled: Task) -> bool:
    """Reports whether the task `cancelled` was cancelled by an expired timeout in another task that awaits it."""
    others = {*View().tasks_of(handler), *filter(None, [root])} - {cancelled}
    return any(_is_expiring(task) and cancelled in awaited_by([task], ())[0] for task in others)


def _is_expiring(task: Task) -> bool:
    """Reports whether a task is inside an asyncio.timeout or asyncio.wait_for that has expired."""
    for _, coroutine in coroutine_chain(task):
        for manager in _open_managers(coroutine):
            if type(manager).__module__ == "asyncio.timeouts" and manager.expired():  # type: ignore[attr-defined]
                return True
    return False


def awaits_foreign_lock(tasks: Collection[Task]) -> bool:
    """Reports whether one of these tasks is waiting for a lock or a semaphore that is held outside these tasks.

    Only waits in `async with` are detected.
    """
    wanted: set[int] = set()
    held: set[int] = set()
    for task in tasks:
        chain = list(coroutine_chain(task))
        queued = {id(c.cr_frame.f_locals.get("self")) for module, c in chain if (module, c.__name__) == ("asyncio.locks", "__aenter__")}
        held |= {id(manager) for _, c in chain for manager in _open_managers(c)} - queued
        wanted |= queued
    return not wanted <= held


def _referents(coroutine: Any) -> list[Any]:
    """Returns the objects that a coroutine refers to. An `async with` is visible only as an `__aexit__` among them."""
    return gc.get_referents(coroutine, coroutine.cr_frame)


def _open_managers(coroutine: Any) -> Iterator[object]:
    """Yields the async context managers that a coroutine is inside.

    Among the coroutine's referents, each manager directly follows its unbound `__aexit__` function.
    """
    for value, following in itertools.pairwise(_referents(coroutine)):
        if type(value).__name__ == "function" and value.__name__ == "__aexit__":
            yield following


def coroutine_chain(task: Task) -> Iterator[tuple[str, Any]]:
    """Yields the module name and the coroutine for each level of a task's chain of awaits, outermost first."""
    coroutine: Any = task.get_coro()
    while (frame := getattr(coroutine, "cr_frame", None)) is not None:
        yield frame.f_globals.get("__name__", ""), coroutine
        coroutine = coroutine.cr_await


def _innermost(task: Task) -> tuple[str, dict[str, Any]]:
    """Returns the name and the local variables of the asyncio function in which a task is suspended.

    The name has the form "tasks._wait". It is "" if the innermost coroutine does not belong to asyncio.
    """
    for module, coroutine in list(coroutine_chain(task))[-1:]:
        if module.startswith("asyncio."):
            return f"{module.removeprefix('asyncio.')}.{coroutine.__name__}", coroutine.cr_frame.f_locals
    return "", {}


def awaited_futures(task: Task, through_shields: bool = True) -> list[Any] | None:
    """Returns the pending futures that can wake a task, or None if the task is not blocked."""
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
    for part in parts:  # the loop appends the members of each gather and shield to `parts`
        if hasattr(part, "_children"):
            parts += part._children
        elif through_shields and (inner := _shielded_by(part)):
            parts.append(inner)
        elif not part.done():
            leaves.append(part)
    return leaves or None


def _shielded_by(future: Any) -> Any:
    """Returns the future that `future` protects if `future` comes from asyncio.shield, and otherwise None."""
    for callback, _ in getattr(future, "_callbacks", None) or ():
        if getattr(callback, "__module__", "") == "asyncio.tasks" and getattr(callback, "__closure__", None):
            cell = dict(zip(callback.__code__.co_freevars, callback.__closure__, strict=True)).get("inner")
            if cell is not None and cell.cell_contents is not future:
                return cell.cell_contents
    return None
