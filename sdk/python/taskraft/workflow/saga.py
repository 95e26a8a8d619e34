"""Compensation: undoing earlier steps when a later one fails permanently."""

from __future__ import annotations

import asyncio
import base64
import functools
import inspect
import json
from collections.abc import Callable
from types import TracebackType
from typing import Any, ParamSpec

from ..background import may_block
from ..convert import to_function, to_step_name, to_text
from ..errors import Permanent, TaskFailed, WaitTimeout
from ..feature import WORKFLOWS
from ..tracebacks import MAX_ERROR, cut, is_permanent, permanent_in
from ..twins import finish
from . import execute, waits
from .block import Block, block_of
from .context import inside
from .history import CALL, RUN, marker_name
from .state import Steps, current

P = ParamSpec("P")


class Saga:
    """Runs compensations in reverse order if its block fails permanently, and then raises Permanent.

        async with taskraft.Saga() as saga:
            payment = await policy.step("charge", charge, order)
            saga.on_failure("refund", refund, payment)
            await ship.step("ship", order)

    Final errors are Permanent, StepFailed, TaskDead, TaskCancelled and WaitTimeout. Anything else
    passes through: a suspension, a shutdown, or a failure that will be retried. If a compensation
    fails, the attempt fails, even if the handler catches the error, and the next one continues with
    that compensation. One that fails permanently does not keep the others from running. A `def`
    handler uses `with`.

    Before the first compensation, the block's running steps end, and its waits and child tasks are
    cancelled. From then on it starts no other step or wait, even after a manual retry.
    """

    def __init__(self) -> None:
        self._block = Block(block_of.get())
        self._blocking = False

    def on_failure(self, name: str, undo: Callable[P, Any], /, *args: P.args, **kwargs: P.kwargs) -> None:
        """Adds a compensation, which runs as a step with this name. Its result is discarded.

        Raises Permanent if the attempt has used the name for a step or another compensation. The
        compensation is then added under a numbered name, so that the failing saga still runs it.
        """
        to_text(name, "name")  # rejects a lone surrogate
        name = to_step_name(name)
        undo = to_function(undo, "undo")
        if self._blocking and inspect.iscoroutinefunction(undo):  # do not wait for a failure to find that out
            raise TypeError(f"compensation {name!r} is async: it needs an async handler")
        steps, given = current(), name
        history = steps.history
        with steps.lock:
            uses = history.compensations[name] = (history.compensations[name] or (RUN, name, 0) in history.used) + 1
        if uses > 1:
            name = marker_name(name, str(uses))
        for block in self._block.outwards():
            block.undos[name] = functools.partial(undo, *args, **kwargs)
            if marker := history.find((RUN, marker_name(name, block.note), 0)):
                block.stopped, block.recorded = True, json.loads(base64.b64decode(marker["result"]))
        if uses > 1:
            raise Permanent(f"the name of compensation {given!r} is used twice in one attempt")

    async def __aenter__(self) -> Saga:
        return await self._begin(blocking=False)

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._finish(error, blocking=False)

    def __enter__(self) -> Saga:
        may_block("async with Saga()")
        return finish(self._begin(blocking=True))

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        finish(self._finish(error, blocking=True))

    async def _begin(self, blocking: bool) -> Saga:
        await current().need_level(WORKFLOWS, "a saga", blocking)  # else a retry could continue after the compensations
        block_of.set(self._block)
        self._blocking = blocking
        return self

    async def _finish(self, error: BaseException | None, blocking: bool) -> None:
        steps, block = current(), self._block
        block_of.set(block.outer)
        final = None if error is None else _final(error)
        if steps.park or (final is None and block.recorded is None):
            if error is None and not block.closed:
                for name in list(block.undos):
                    block.forget(name)
            cancelled = isinstance(error, asyncio.CancelledError) and not (steps.park or steps.attempt.stopping)
            if cancelled and block.undos and block.outer is None:
                steps.warn("a saga was cancelled, so its compensations do not run: put races and timeouts inside the saga")
            return
        steps.attempt.check()  # the next attempt decides
        text = cut(str(final), MAX_ERROR)
        with steps.lock:
            block.stopped = True
            steps.compensating += 1
            # Of a step's own exception, a replay has only the text.
            from_step = any(failure["error"] == text for failure in list(steps.history.permanent.values()))
        work = self._compensate(steps, text, blocking)
        try:
            failures = await (work if blocking or inside.get() else steps.replay().compensate(work))
        finally:
            with steps.lock:
                steps.compensating -= 1
        same = final is not None and block.recorded in (None, text)
        if failures or from_step or not same or not isinstance(error, Permanent):
            raise Permanent("\n".join([str(final if same else block.recorded), *failures])) from error

    async def _compensate(self, steps: Steps, text: str, blocking: bool) -> list[str]:
        """Runs the compensations, and describes those that have failed permanently."""
        await self._stop(steps, text, blocking)
        failures = []
        for name, undo in reversed(list(self._block.undos.items())):
            try:
                await execute.run(name, undo, None, blocking, discard=True)
            except Exception as e:
                if not is_permanent(e):
                    steps.undo_error = e
                    raise
                failures.append(f"compensation {name!r} failed: {permanent_in(e)}")
            self._block.forget(name)
        return failures

    async def _stop(self, steps: Steps, text: str, blocking: bool) -> None:
        """Ends the block's other branches, and records that the saga is compensating."""
        block, history = self._block, steps.history
        with steps.lock:
            for key in block.waits:
                history.cancel(key)
            # Only a replay brings back the branch of a child that has succeeded unnoticed.
            steps.keepable &= not any(key[0] == CALL for key in history.cancels)
            if blocking and not inside.get():
                steps.lock.wait_for(lambda: not steps.running)
        if not blocking and not inside.get():
            await steps.replay().settle()
        with steps.lock:
            history.permanent.update(steps.unrecorded.take_failures(block))
        await _record_permanent(steps, blocking)
        if not block.undos:  # a child that has succeeded unnoticed adds its compensation in the replay
            await waits.apply_cancels(steps, "saga", blocking)
        elif block.recorded is None:
            history.count += 1
            name, result = marker_name(next(iter(block.undos)), block.note), base64.b64encode(json.dumps(text).encode())
            await execute.mark(steps, {"name": name, "result": result.decode(), "content_type": "application/json"}, blocking)


def _final(error: BaseException) -> BaseException | None:
    """Returns the error if retrying cannot help, or such a member of an exception group."""
    if isinstance(error, (Permanent, TaskFailed, WaitTimeout)):
        return error
    return next(filter(None, map(_final, getattr(error, "exceptions", ()))), None)


async def _record_permanent(steps: Steps, blocking: bool) -> None:
    """Records the errors of steps without a policy that have led to the failure of a saga.

    Otherwise such a step could succeed in a later attempt, and the workflow would continue after it
    was compensated.
    """
    failures = steps.history.permanent
    while failures:
        name, failure = failures.popitem()
        with steps.doing(name):
            await execute.record(steps, failure, blocking)
