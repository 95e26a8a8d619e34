"""Runs a handler in a test, from blocking or from asynchronous code."""

from __future__ import annotations

import asyncio
import contextvars
import inspect
import json
import sys
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, cast

from .._client.task import Task
from .._core.feature import COMPENSATIONS
from .._core.sync_bridge import is_blocking
from .._worker import Attempt, handler
from .._worker.report import Report
from .history import History
from .lineage import Lineage

_FIXED_RESPONSES: dict[str, dict[str, Any]] = {
    "level": {"level": COMPENSATIONS},
    "waits": {"outcome": "STEP_RECORDED"},
    "inputs": {"refused": "the inputs of a task that is not a callback need a master: use taskraft_master", "permanent": True},
}

# The event loops that are blocked in a blocking submit, and therefore cannot run a handler.
_blocked_loops: list[asyncio.AbstractEventLoop] = []


class InlineAttempt(Attempt):
    """An attempt in a test mode. It records its steps in an in-memory History instead of sending them to the masters."""

    inline = True

    def __init__(self, assignment: dict[str, Any], history: History, lineage: Lineage, inputs: list[dict[str, Any]] | None = None) -> None:
        super().__init__({**assignment, **history.assignment()})
        self._history = history
        self.lineage = lineage
        self._responses = _FIXED_RESPONSES if inputs is None else {**_FIXED_RESPONSES, "inputs": {"inputs": inputs}}

    def record(self, step: dict[str, Any]) -> Future[str]:
        answer: Future[str] = Future()
        has_ended = bool(self._stopping) or self._deferred_until is not None
        if "ask" in step:
            is_void = has_ended and step["ask"] == "waits"
            if not is_void:
                self._history.change_waits(step.get("start", []), [])
            answer.set_result(json.dumps({"outcome": "STEP_VOID"} if is_void else self._responses[step["ask"]]))
        elif has_ended and ("publish" in step or "answers" in step):
            answer.set_result("STEP_VOID")
        elif "publish" in step or "answers" in step:
            self._history.publish(step)
            answer.set_result("STEP_RECORDED")
        else:
            kept = {field: value for field, value in step.items() if field != "elapsed"}
            self._history.add({"kind": "STEP_FAILURE" if step.get("error") else "STEP_RUN", **kept})
            answer.set_result("STEP_VOID" if has_ended else "STEP_RECORDED")
        return answer


async def run_handler(
    task: Task[Any, Any], attempt: Attempt, home: asyncio.AbstractEventLoop | None = None
) -> Report:
    """Runs one attempt of a handler, and returns its report.

    `home` is the event loop of the application's worker, if there is a worker. An async handler runs on that loop
    unless the loop is blocked.
    """
    here = asyncio._get_running_loop()
    if here is not None and is_blocking():
        _blocked_loops.append(here)
    try:
        if home is None or home is here or home in _blocked_loops or not inspect.iscoroutinefunction(task.function):
            return await _run_here(task, attempt)
        running = handler.run_async(task, attempt)
        done = contextvars.Context().run(asyncio.run_coroutine_threadsafe, running, home)
        return done.result() if is_blocking() else await asyncio.wrap_future(done)
    finally:
        if here is not None and is_blocking():
            _blocked_loops.remove(here)


async def _run_here(task: Task[Any, Any], attempt: Attempt) -> Report:
    """Runs a handler with empty context variables, as a worker does.

    Where possible, the handler runs in the test's thread, which owns the test's database transaction. In a Django
    project, asgiref routes ORM calls back to that thread.
    """
    asgiref = sys.modules.get("asgiref.sync")
    context = contextvars.Context()
    if not inspect.iscoroutinefunction(task.function):

        def run() -> Report:
            return context.run(handler.run, task, attempt)

        if is_blocking():
            return run()
        if asgiref:
            return cast(Report, await asgiref.sync_to_async(run)())
        return await asyncio.to_thread(run)
    if not is_blocking():
        return await context.run(asyncio.create_task, handler.run_async(task, attempt))
    if _has_running_loop():  # this call blocks the running loop, so the handler needs another thread
        with ThreadPoolExecutor(1) as thread:
            return thread.submit(asyncio.run, handler.run_async(task, attempt)).result()
    if asgiref:
        return cast(Report, context.run(asgiref.async_to_sync(handler.run_async), task, attempt))
    return context.run(lambda: asyncio.run(handler.run_async(task, attempt)))


def _has_running_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True
