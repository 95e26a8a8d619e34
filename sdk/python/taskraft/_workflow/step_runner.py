"""Running a step: its function, its retry policy, and the record of what it returned."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import contextvars
import functools
import inspect
import logging
import random
import sys
import time
import weakref
from collections.abc import Callable, Coroutine
from concurrent.futures import Future, wait
from dataclasses import dataclass
from typing import Any, NoReturn, ParamSpec, TypeVar, overload

from .. import _values as values
from .._core.convert import to_function, to_number, to_step_name
from .._core.durations import Duration, backoff_seconds, duration, to_seconds
from .._core.io_waits import settle
from .._core.sync_bridge import finish
from .._transport.background import OnCancel, Threads, in_background, may_block
from .._transport.size_limits import largest
from .._values.intentions import intention_in
from .._values.tracebacks import MAX_ERROR, cut, describe, is_permanent, permanent_in, text_of
from ..errors import CannotRun, Permanent, RetryAfter, Snooze, StepFailed, Stopped, TaskraftError, Unwell
from . import admission, cut_off, idle, resources, waits
from .context import inside
from .failed_steps import Try
from .history import BACKOFF, FAILURE, NESTED, PLAIN_PERMANENT, RUN, Json, park_of
from .postponement import postpone_cancellation
from .reruns import RERUN
from .saga_block import Compensating, awaiting_result, block_of
from .saga_steps import run_shielded
from .state import Steps, current
from .unstarted import must_be_awaited

log = logging.getLogger("taskraft")

P = ParamSpec("P")
R = TypeVar("R")

MAX_TRACED = 256 << 10  # bytes of history from which on failed tries have no stack traces
TRACE = "\n\nStack trace:\n"  # separates the error of a failed try from its trace
DETAILS = "\n\nDetails for a replay: "  # begins the last line of such an error, if it has details
MAX_DETAILS = 3 << 10  # bytes
YEAR = 365 * 86400.0

# The result of the failed try after which a step gave up. All SDKs write it alike.
FINAL = base64.b64encode(b'{"final":true}').decode()

# For plain functions of async handlers: as many as a worker may have slots.
_threads = Threads("taskraft-step", 4096)
_annotations: weakref.WeakKeyDictionary[Any, Any] = weakref.WeakKeyDictionary()  # evaluating one costs more than a step


@dataclass(frozen=True, kw_only=True)
class StepPolicy:
    """The retry policy and the timeout of a step: `await policy.step("charge", charge, order)`.

    Failed tries are recorded, and do not count as failed attempts of the task. The task is
    suspended during the backoff, which RetryAfter overrides. After the last try, or Permanent, the
    step raises StepFailed.
    """

    max_attempts: int = 3
    """How many tries may fail."""
    backoff: tuple[Duration, Duration] = (1, 600)
    """The first delay, which doubles after each failure, and the longest one."""
    timeout: Duration | None = None
    """The limit of one try. A coroutine is cancelled. A plain function is left to finish unheeded."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "max_attempts", to_number(self.max_attempts, "max_attempts"))  # the class is frozen
        if self.max_attempts < 1:
            raise ValueError(f"max_attempts: got {self.max_attempts}, want at least 1")
        base, most = backoff_seconds(self.backoff)
        if not 0 <= base <= most <= 80 * YEAR:
            raise ValueError(f"backoff: got {self.backoff}, want a first and a longest delay")
        if self.timeout is not None and not to_seconds(self.timeout, "timeout") > 0:
            raise ValueError(f"timeout: got {self.timeout}, want more than 0")

    @overload
    async def step(
        self, name: str, do: Callable[P, Coroutine[Any, Any, R]], /, *args: P.args, **kwargs: P.kwargs
    ) -> R: ...

    @overload
    async def step(self, name: str, do: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R: ...

    @must_be_awaited
    async def step(self, name: str, do: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        """Runs a step with this policy: see taskraft.step."""
        return await run(name, functools.partial(to_function(do, "do"), *args, **kwargs), self, blocking=False)

    def step_sync(self, name: str, do: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Runs a step with this policy, in a handler that is a plain function."""
        may_block("await step(…)")
        result: R = finish(run(name, functools.partial(to_function(do, "do"), *args, **kwargs), self, blocking=True))
        return result


def patience(name: str, wanted: Duration, parameter: str) -> float:
    """Returns the seconds of a wait, or rejects a duration that the masters would reject."""
    seconds = to_seconds(wanted, f"{parameter} of wait {name!r}")
    if not seconds <= 100 * YEAR:
        raise Permanent(f"wait {name!r} lasts {seconds / 86400:.0f} days, want at most 100 years as its {parameter}")
    return max(seconds, 0.0)


async def run(
    name: str,
    do: functools.partial[Any],
    policy: StepPolicy | None,
    blocking: bool,
    discard: bool = False,
    details: Callable[[], str] | None = None,
) -> Any:
    """Returns the recorded result of a step, and runs it first if there is none.

    discard records None. details returns a line of ASCII that is recorded with a failed try: see details_of.
    """
    steps = current()
    name = to_step_name(name)
    steps.take(RUN, name)
    step = _Step(steps, name, do, policy, blocking, discard)
    step.details = details
    try:
        if policy is None:
            steps.history.without_policy.add(name)
        with steps.requests.operation(has_effect=True):
            done = await step.done()
    except BaseException as e:
        steps.history.used.discard((RUN, name, 0))  # the handler may try it again
        if isinstance(e, Exception) and step.lacks_record and not inside.get():
            with steps.lock:
                steps.reruns.note_failure(name)
            if steps.requests.owed and not blocking:  # the time for the rejection begins now
                steps.replay().note_progress()
        raise
    finally:
        steps.history.without_policy.discard(name)
    if steps.reruns.unnamed or steps.history.rerun_markers:
        with steps.lock:
            steps.reruns.note_result(name)
    return step.read(done)


class _OpenWrite(BaseException):
    """Keeps a step from being recorded, because a rollback could still undo its effect."""


class _Step:
    """One call of a step."""

    details: Callable[[], str] | None = None
    lacks_record = True  # the history does not have the error that this call raises
    _marker: int | None = None  # the position of the marker of reruns.py that names it
    _rerun = ""  # RERUN, if it runs while a rejection is owed
    _repeat: cut_off.Repeat | None = None  # set if it runs only so that its saga can compensate it
    _precedes_cancellation = False  # it may have been cut off before its task was cancelled
    _is_spared = False  # it has gone on although its branch was cancelled
    _running = False  # its function
    _defers_cancellation = False  # SagaSteps counts the running try
    _is_void = False  # its record has shown that the attempt has to stop, after the other steps of sagas
    _find_open_write: Callable[[], bool] | None = None  # of the running try
    _sent: tuple[Json, Future[str]] | None = None  # its result, and the masters' answer to it
    _began = _ended = 0.0  # when that was last called, and has ended

    def __init__(
        self, steps: Steps, name: str, do: functools.partial[Any], policy: StepPolicy | None, blocking: bool, discard: bool
    ) -> None:
        self._steps, self._name, self._do = steps, name, do
        self._policy, self._blocking, self._discard = policy, blocking, discard
        self._annotation = Any if discard else _returned_by(do)
        self._outer = inside.get()
        self._nested = NESTED if self._outer else ""
        self._retried: list[Json] = []  # the failed tries that another try has followed
        if steps.history.rerun_markers:
            with steps.lock:
                self._marker = steps.reruns.marker_of(name, lambda marker: open_result(steps, marker)[0])

    async def done(self) -> Json:
        """Replays the failed tries, and returns the step once it is recorded."""
        history, name, policy = self._steps.history, self._name, self._policy
        first = index = history.tries.get(name, 0)
        while failure := history.find((FAILURE, name, index)):
            if failure.get("result") == FINAL:
                await self._deliver(failure, history.positions[FAILURE, name, index])
                self._give_up(failure)
            self._retried.append(failure)
            index += 1
        if done := history.find((RUN, name, 0)):
            self._release_rejection(done)
            with awaiting_result():
                return await waits.deliver(self._steps, done, history.positions[RUN, name, 0], self._blocking)
        if history.cancellation is not None and not self._discard and self._marker is None:
            self._precedes_cancellation = cut_off.precedes_cancellation(self._steps, name)
        if policy is not None:
            if index > first and not self._precedes_cancellation:
                await self._back_off(index - 1, _delay(policy, index - 1 - first))
        await waits.check_moved(self._steps, (RUN, name, 0), self._blocking)
        try:
            if self._precedes_cancellation:
                await self._await_start()
                self._repeat = self._repeat or cut_off.Repeat.TASK_CANCELLED
                done = await postpone_cancellation(self._steps, self._run_again(index, first), self._blocking)
            else:
                while (done := await self._run(index, first)) is None:
                    index += 1
        except Exception as e:
            if self._repeat is cut_off.Repeat.BRANCH_CANCELLED:
                raise asyncio.CancelledError from e
            raise
        if self._repeat is cut_off.Repeat.BRANCH_CANCELLED:
            idle.cancel_again()
        return done

    async def _run_again(self, index: int, first: int) -> Json:
        """Makes the remaining tries of a cancelled task's step. Its saga compensates without it only after a permanent error."""
        steps, block = self._steps, block_of.get()
        assert block is not None
        with steps.sagas.repeating(self._name), awaiting_result(is_running_step=True):
            if self._blocking:
                steps.sagas.await_slower_threads()
            try:
                if self._policy is not None and index > first:
                    await self._back_off(index - 1, _delay(self._policy, index - 1 - first))
                while (done := await self._run(index, first)) is None:
                    index += 1
                return done
            except Exception as e:
                if is_permanent(e) or not self.lacks_record:
                    raise
                if block.closed or any(each.is_leaving for each in block.outwards()):  # the handler would not get the error
                    await steps.come_to_rest(self._blocking)
                    await steps.fail(e, self._blocking)
                steps.sagas.failed_repeats[self._name] = block, e
                raise

    def _release_rejection(self, done: Json) -> None:
        """Lets a replay pass a rejection if the handler has called the failed step again after it, with success.

        A loop does that if it uses one name for all tries to pay. No replay can get the error again, and
        the result is no effect of the rejected request.
        """
        steps = self._steps
        if self._marker is None or self._outer or open_result(steps, done)[1].endswith(RERUN):
            return
        with steps.lock:
            steps.requests.release()
        steps.notify()

    async def _run(self, index: int, first: int) -> Json | None:
        """Makes one try. Returns None if it has failed, and its backoff has ended within the attempt."""
        history, name, policy = self._steps.history, self._name, self._policy
        is_due = await self._await_rerun()
        if not is_due and not self._precedes_cancellation:
            await self._await_start()
        if self._steps.attempt._dry:  # a wait that never ends, so that other branches get as far as they can
            self._steps.attempt._note_skipped(name)
            await waits.wait(self._steps, name, [park_of((RUN, name, 0))], self._blocking)
        self._steps.reserve(name, 1)
        if self._marker is not None and self._steps.requests.owed and not self._outer:
            self._rerun = RERUN
        with awaiting_result(is_running_step=not self._discard):
            done, error = await self._try_and_deliver(index, index - first, is_due)
        if error is None:
            return done
        if done["result"] == FINAL:
            history.failures += 1
            self._give_up(done, error)
        assert policy is not None
        if self._repeat is cut_off.Repeat.BRANCH_CANCELLED and not self._precedes_cancellation:
            raise asyncio.CancelledError
        self._retried.append(done)
        intention = intention_in(error)
        delay = intention.seconds if isinstance(intention, RetryAfter) else None
        if delay is None:
            delay = _delay(policy, index - first)
        await self._back_off(index, delay)
        return None

    async def _try_and_deliver(self, index: int, earlier: int, is_rerun: bool) -> tuple[Json, Exception | None]:
        steps = self._steps
        try:
            with steps.doing(self._name, is_rerun):
                done, error = await self._admit_and_try(index, earlier)
            return await self._deliver(done, done["position"]), error
        except asyncio.CancelledError:
            if self._blocking or self._sent is None:
                raise
            done, answer = self._sent
            if not answer.done() or answer.result() != "STEP_RECORDED":
                raise
            is_still_spared = self._is_spared and not steps.park and not steps.attempt.stopping
            if not is_still_spared and not await steps.sagas.lets_branch_take_result(is_replayed=False):
                raise
        await steps.replay().turn_despite_cancellation(done["position"])
        steps.history.see(done)
        return done, None

    async def _admit_and_try(self, index: int, earlier: int) -> tuple[Json, Exception | None]:
        steps, self._defers_cancellation = self._steps, False
        try:
            try:
                await self._mark_start()
                # A cancelled task starts no waits, and the error would end the saga's step around this one.
                if not (self._outer and steps.saga_steps.running):
                    await steps.suspension.flush(self._blocking)
                if steps.sagas.would_compensate and not self._outer:
                    self._defers_cancellation = await steps.saga_steps.admit(self._discard or block_of.get() is not None, self._blocking)
                if self._repeat is None or steps.is_interrupted:
                    check_branch(steps, self._blocking)
            except BaseException:
                steps.history.count -= 1
                raise
            tried = await self._try(index, earlier)
        finally:
            if self._defers_cancellation:
                steps.saga_steps.end()
        if self._is_void:
            await steps.saga_steps.outlast(self._blocking)
            steps.confirm(self._name, "STEP_VOID")
        return tried

    async def _await_rerun(self) -> bool:
        """Reports whether the step runs now, because an owed rejection may need its error."""
        if self._marker is None or self._outer or self._blocking:
            return False
        await self._steps.replay().rerun_turn(self._marker)
        check_branch(self._steps, self._blocking)
        return bool(self._steps.requests.owed)

    async def _await_start(self) -> None:
        """Returns when no known result can cancel this branch, no rejection holds it up, and the masters have the handler's cancels."""
        steps, history = self._steps, self._steps.history
        if not self._blocking and not self._discard:
            self._repeat = await cut_off.await_replay(steps, self._precedes_cancellation)
            if self._repeat is not None:
                return
            if steps.sagas and not self._precedes_cancellation:
                await steps.sagas.await_ending()
        while True:
            if not self._blocking:
                await steps.awake(blocking=False)
                if history.steps or history.recorded:
                    await steps.replay().caught_up()
            if not self._discard:
                check_branch(self._steps, self._blocking)
                is_repeat = self._precedes_cancellation and not cut_off.has_begun_to_compensate(block_of.get())
                await admission.check(steps, f"step {self._name!r}", self._blocking, self._name, is_repeat)
            check_branch(self._steps, self._blocking)
            if steps.requests.owed and not self._outer:
                if self._marker is not None:
                    return
                await steps.await_rejections(self._blocking)
            elif not await self._catch_up():
                return

    async def _catch_up(self) -> bool:
        """Suspends the task for a moment if the step has to wait for that, and reports whether it has."""
        steps, name, blocking = self._steps, self._name, self._blocking
        return (
            await waits.apply_cancels(steps, name, blocking)
            or await waits.report_closed_sagas(steps, name, blocking)
            or await self._check_waits()
        )

    async def _check_waits(self) -> bool:
        """Lets a signal or a timer end a race between the steps of another branch. True: it has caught up."""
        steps = self._steps
        if self._blocking or inside.get() or steps.running or not steps.stale:
            return False
        if not steps.replay().has_open_wait:
            return False
        await waits.catch_up(steps, self._name, "checking waits", blocking=False)
        return True

    async def _mark_start(self) -> None:
        """Records that the step begins after a failure.

        A manual retry forgets a failure that nothing has followed, and the step may have its effect
        without ever being recorded.
        """
        steps, history, failures = self._steps, self._steps.history, self._steps.history.failures
        if failures <= history.followed:
            return
        if steps.marking is not None and steps.marking[0] >= failures:  # another branch is recording one
            with contextlib.suppress(TaskraftError):
                await _confirm(steps, self._name, steps.marking[1], self._blocking)
                return
        steps.reserve(self._name, 1)
        with steps.lock:
            _, name, _ = history.fresh_marker(RUN, self._name, "started")
        await mark(steps, {"name": name, "result": ""}, self._blocking)

    async def _deliver(self, step: Json, position: int) -> Json:
        if not self._blocking:
            await self._steps.replay().turn(position)
        self._steps.history.see(step)
        return step

    def _give_up(self, failure: Json, cause: Exception | None = None) -> NoReturn:
        self.lacks_record = False
        self._steps.history.tries[self._name] = failure.get("index", 0) + 1
        is_plain = failure.get("content_type") == PLAIN_PERMANENT
        if self._policy is not None or is_plain:  # otherwise only a replay gets here, for an error that a saga has recorded
            self._consume(failure["error"], 0)
        if self._policy is None and is_plain:
            raise cause or Permanent(failure["error"])
        raise StepFailed(self._name, failure["error"].partition(TRACE)[0].partition(DETAILS)[0]) from cause

    def _consume(self, error: str, result_bytes: int) -> None:
        """Counts the step when it ends. Its earlier tries count only now, because a replay does not deliver them."""
        for failure in self._retried:
            self._steps.consume(self._name + failure["error"])
            self._steps.consume(self._name)  # the backoff
        self._steps.consume(self._name + error, result_bytes=result_bytes)

    async def _back_off(self, index: int, seconds: float) -> None:
        seconds = patience(self._name, seconds, "backoff")
        if inside.get() and not self._blocking:  # the outer step keeps the task from being suspended
            await asyncio.sleep(seconds)
            return
        park = park_of((BACKOFF, self._name, index)) | {"patience": duration(seconds)}
        before = block_of.set(None if self._precedes_cancellation else block_of.get())  # the end of its saga must not cancel a repeat
        try:
            await waits.wait(self._steps, self._name, [park], self._blocking)
        finally:
            block_of.reset(before)

    async def _try(self, index: int, earlier: int) -> tuple[Json, Exception | None]:
        """Calls the function once. Returns the recorded step, or the recorded failure and its error."""
        steps, policy = self._steps, self._policy
        self._returned = False
        steps.history.permanent.pop(self._name, None)
        steps.history.failed_before[self._name] = steps.history.failed
        steps.unrecorded.by_step.pop(self._name, None)
        before = inside.set(self._name)
        try:
            self._note_running(True)
            with resources.around_step(steps, self._name) as self._find_open_write:
                if self._blocking:
                    return await self._call_here(), None
                if self._outer or block_of.get() is None:
                    return await self._call(), None
                return await run_shielded(self._call(), self._may_finish, lambda: bool(steps.park or steps.attempt._stopping)), None
        except _OpenWrite:
            inside.set(self._outer)
            await steps.fail(resources.describe_open_write(self._name), self._blocking)
        except Exception as e:
            self._note_running(False)
            last = policy is None or is_permanent(e) or earlier + 1 >= policy.max_attempts
            failure = {"name": self._name, "index": index, "error": _text(e), "result": FINAL * last}
            if self._nested:
                failure["content_type"] = values.CONTENT_TYPE + NESTED
            interrupted = steps.attempt.stopping or isinstance(intention_in(e), (Snooze, CannotRun, Unwell))
            # Without the result of a repeat, its saga cannot undo the step. So its last try only fails the attempt.
            is_retried_with_task = policy is None or (last and self._precedes_cancellation and not is_permanent(e))
            if is_retried_with_task or interrupted or self._returned:
                with steps.lock:
                    steps.note_error(Try(self._name, self._began), self._outer, e)
                if not interrupted and self._is_replayable(e):
                    failure |= {"content_type": PLAIN_PERMANENT, "elapsed": self._elapsed}
                    return await self._record_failure(failure), e
                with steps.lock:
                    steps.history.count -= 1
                    if self._binds_handler:
                        steps.unrecorded.add(self._name, e, block_of.get(), failure | {"result": FINAL})
                if is_permanent(e):
                    steps.history.permanent[self._name] = failure
                raise
            self._log_failure(e, earlier + 1, last)
            return await self._record_failure(failure | {"error": self._traced(e), "elapsed": self._elapsed}), e
        finally:
            inside.reset(before)
            self._note_running(False)

    @property
    def _binds_handler(self) -> bool:
        """Whether the handler must not go on from an unrecorded error of this step.

        An earlier SDK may have replied to a request after the error, and a replay has to get there.
        """
        steps = self._steps
        return not (self._outer or self._discard or steps.requests.replays_reply)

    def _is_replayable(self, error: Exception) -> bool:
        """Reports whether a step without a policy records its error. A replay can only make an equal Permanent."""
        return type(error) is Permanent and not self._returned and self._binds_handler

    def _note_running(self, running: bool) -> None:
        if running != self._running:
            self._running = running
            if running:
                self._began = time.monotonic()
            else:
                self._ended = time.monotonic()
            self._steps.attempt._note_step(self._name, running)

    @property
    def _elapsed(self) -> str:
        return duration(self._ended - self._began)

    def _log_failure(self, error: Exception, number: int, last: bool) -> None:
        """Logs a failed try as the worker logs a failed attempt, so error trackers report it."""
        level, cause = (logging.WARNING, None) if isinstance(intention_in(error), RetryAfter) and not last else (logging.ERROR, error)
        first = _text(error).partition("\n")[0]
        with contextlib.suppress(Exception):  # from a filter or handler of the application
            log.log(level, "task %d, step %r, try %d: %s", self._steps.attempt.task, self._name, number, first, exc_info=cause)

    def _traced(self, error: Exception) -> str:
        """Returns the error of a failed try. Errors are not sealed, so that of a sealed task has no trace."""
        details = "" if self.details is None else DETAILS + self.details()
        text = cut(_text(error), MAX_ERROR - len(details))
        room = MAX_ERROR - len((text + TRACE + details).encode())
        if room < 256 or self._steps.keys is not None or self._steps.history.size.inline >= MAX_TRACED:
            return text + details
        return text + TRACE + cut(describe(error, size=room), room) + details

    async def _outlast_cancellation(self, ended: asyncio.Future[Any]) -> None:
        """Is called if the step is cancelled while its thread or its record goes on. A saga has to learn the outcome."""
        await self._note_cancellation()
        while block_of.get() is not None and not ended.done():
            with contextlib.suppress(asyncio.CancelledError):  # the caller raises the first one
                await asyncio.wait([ended])

    async def _may_finish(self) -> bool:
        """Reports whether a step whose branch is cancelled runs to its end, because its saga has to compensate it."""
        # The group that has cancelled the branch may be gone after the first await, so ask for that first.
        is_with_saga = await self._steps.sagas.is_cancelled_with_branch(is_replayed=False)
        self._is_spared = not await self._note_cancellation() and is_with_saga
        return self._is_spared

    async def _note_cancellation(self) -> bool:
        """Keeps the handler from going on if a timeout of asyncio or anyio has cancelled the step, and reports that."""
        steps = self._steps
        if steps.park or steps.is_interrupted or not self._binds_handler or not await idle.has_timed_out(steps, steps.replay().root):
            return False
        with steps.lock:
            steps.unrecorded.add(self._name, None, block_of.get())
        return True

    @property
    def _timeout(self) -> float | None:
        timeout = self._policy and self._policy.timeout
        return to_seconds(timeout) if timeout else None

    async def _call_here(self) -> Json:
        if self._timeout is None:
            value = self._do()
        elif wait([ended := _on_thread(self._do)], self._timeout).done:
            value = ended.result()
        else:
            raise TimeoutError(f"timed out after {self._timeout:g} s")
        if inspect.iscoroutine(value):
            value.close()
            self._returned = True
            raise TypeError(f"step {self._name!r} is async: it needs an async handler")
        return await self._record(value, blocking=True)

    async def _call(self) -> Json:
        """Calls the function and records its result, even if the handler is cancelled meanwhile."""
        do = self._do

        def on_thread() -> tuple[Any, Json | None]:
            value = resources.on_borrowed_thread(self._steps, do)
            if inspect.isawaitable(value):
                return value, None
            return None, finish(self._record(value, blocking=True))

        if self._timeout is not None:
            pending = _within(do, self._timeout)
        elif inspect.iscoroutinefunction(do):
            pending = do()
        else:
            job = functools.partial(contextvars.copy_context().run, on_thread)
            pending, done = await in_background(_threads, job, to_its_end=True, on_cancel=self._outlast_cancellation)
            if done is not None:
                return done
        try:
            value = await pending
        except asyncio.CancelledError:
            await self._note_cancellation()
            raise
        return await self._record(value, blocking=False)

    async def _record(self, value: Any, blocking: bool) -> Json:
        done, answer = self._sent = self._steps.record(self._encode(value))
        self._confirm(await outcome_of(self._steps, answer, blocking, self._outlast_cancellation))
        return done

    async def _record_failure(self, failure: Json) -> Json:
        done, answer = self._steps.record(failure)
        self._confirm(await outcome_of(self._steps, answer, self._blocking))
        return done

    def _confirm(self, answer: str) -> None:
        """Raises what the masters' answer means, unless that would interrupt a saga's step around or beside this one."""
        if self._steps.saga_steps.postpones(answer, own=self._defers_cancellation):
            self._is_void = not self._outer
        else:
            self._steps.confirm(self._name, answer)

    def _encode(self, value: Any) -> Json:
        self._returned = True
        self._note_running(False)
        if self._find_open_write is not None and self._find_open_write():
            raise _OpenWrite
        if self._discard:
            value = None
        name, attempt, keys = self._name, self._steps.attempt, self._steps.keys
        secrets = keys is not None and keys.seals_results_of(attempt)
        try:
            data = values.encode_step_result(value, self._annotation, secrets)
        except (TypeError, ValueError) as e:
            raise Permanent(f"what step {name!r} returns cannot be recorded: {e if keys is None else values.WITHHELD}") from None
        content_type = values.CONTENT_TYPE + self._nested + self._rerun
        if keys is not None:
            data, content_type = keys.seal_result(attempt, data, content_type)
        if len(data) > largest(content_type):
            raise Permanent(f"step {name!r} returns {len(data)} bytes, want at most {largest(content_type)}")
        return {"name": name, "result": base64.b64encode(data).decode(), "content_type": content_type, "elapsed": self._elapsed}

    def read(self, step: Json) -> Any:
        """Returns a recorded result, as the function's annotation wants it."""
        data, content_type = open_result(self._steps, step)
        self._consume("", len(data))
        read = values.reader(self._annotation)
        try:
            return values.read_value(data, content_type, read, encrypted=self._steps.keys is not None)
        except ValueError as e:
            raise unreadable(step, e) from None


def check_branch(steps: Steps, blocking: bool) -> None:
    """Ends a branch whose saga or handler has failed, or whose attempt is no longer valid."""
    if inside.get():
        return
    if steps.attempt._stopping and steps.is_interrupted and sys.exc_info()[1] is None:  # cleanup may go on
        raise Stopped(steps.attempt.stopping) if blocking else asyncio.CancelledError
    if (block := block_of.get()) is not None and block.closed:
        raise Compensating
    if not blocking and steps.replay().orphaned:
        raise asyncio.CancelledError


def open_result(steps: Steps, step: Json) -> tuple[bytes, str]:
    """Returns the decrypted result of a step, and its content type."""
    data, content_type = base64.b64decode(step.get("result", "")), step.get("content_type", "")
    if steps.keys is None:
        return data, content_type
    return steps.keys.open("result", steps.attempt.queue, steps.attempt.kind, data, content_type)


def details_of(failure: Json) -> str:
    """Returns the details that were recorded with a failed try, or ""."""
    _, found, details = str(failure["error"]).rpartition(DETAILS)
    return details if found else ""


async def record(steps: Steps, step: Json, blocking: bool) -> Json:
    """Returns a step once it is recorded. A cancelled handler waits for that too."""
    done, answer = steps.record(step)
    await _confirm(steps, step["name"], answer, blocking)
    return done


async def mark(steps: Steps, marker: Json, blocking: bool) -> None:
    """Records a marker, which follows all failures that the handler has got."""
    failures = steps.history.failures
    with steps.doing(marker["name"]):
        _, answer = steps.record(marker)
        steps.marking = failures, answer
        await _confirm(steps, marker["name"], answer, blocking)
    steps.history.followed = max(steps.history.followed, failures)


async def _confirm(steps: Steps, name: str, answer: Future[str], blocking: bool) -> None:
    outcome = await outcome_of(steps, answer, blocking)
    if steps.saga_steps.postpones(outcome):
        if inside.get():
            return
        await steps.saga_steps.outlast(blocking)
    steps.confirm(name, outcome)


async def outcome_of(steps: Steps, answer: Future[str], blocking: bool, on_cancel: OnCancel | None = None) -> str:
    """Returns the masters' answer to a step. A cancelled handler waits for it too."""
    if blocking:
        return steps.result(answer)
    if answer.done():
        return answer.result()
    loop = asyncio.get_running_loop()
    answered: asyncio.Future[None] = loop.create_future()
    answer.add_done_callback(functools.partial(_wake, loop, answered))  # cheaper than a shield around wrap_future
    try:
        await answered
        return answer.result()
    except asyncio.CancelledError:
        ended = asyncio.wrap_future(answer)
        if on_cancel is not None:
            await on_cancel(ended)
        await asyncio.wait([ended])
        raise


def _wake(loop: asyncio.AbstractEventLoop, waiter: asyncio.Future[None], _: Future[str]) -> None:
    if not loop.is_closed():
        loop.call_soon_threadsafe(settle, waiter, None)


def unreadable(step: Json, why: ValueError) -> Permanent:
    """Returns the error for a recorded result that does not fit its type."""
    return Permanent(f"read what step {step['name']!r} has left: {why}")


def _returned_by(do: Callable[..., Any]) -> Any:
    """Returns the annotation of what a function returns; for a class that is the class."""
    while isinstance(do, functools.partial):
        do = do.func
    function = do.__func__ if inspect.ismethod(do) else do
    if not inspect.isfunction(function):
        return do if isinstance(do, type) else values.hints(do).get("return", Any)
    if function not in _annotations:
        _annotations[function] = values.hints(function).get("return", Any)
    return _annotations[function]


def _delay(policy: StepPolicy, earlier: int) -> float:
    base, most = backoff_seconds(policy.backoff)
    return min(base * 2.0 ** min(earlier, 64), most) * random.uniform(0.8, 1.2)


def _text(error: Exception) -> str:
    error = permanent_in(error) or error
    name = type(error).__name__
    text = text_of(error) if isinstance(error, (Permanent, RetryAfter)) else f"{name}: {text_of(error)}"
    return cut(text, MAX_ERROR) or name


def _on_thread(do: Callable[[], Any]) -> Future[Any]:
    ended: Future[Any] = Future()
    ended.set_running_or_notify_cancel()
    context, steps = contextvars.copy_context(), current()

    def job() -> None:
        try:
            ended.set_result(context.run(resources.on_borrowed_thread, steps, do))
        except BaseException as e:
            ended.set_exception(e)

    _threads.run(job)
    return ended


async def _within(do: Callable[[], Any], seconds: float) -> Any:
    async def call() -> Any:
        value = do() if inspect.iscoroutinefunction(do) else await asyncio.wrap_future(_on_thread(do))
        return await value if inspect.isawaitable(value) else value

    task = asyncio.ensure_future(call())
    try:
        return await asyncio.wait_for(task, seconds)
    except TimeoutError:
        if not task.cancelled():
            raise
        raise TimeoutError(f"timed out after {seconds:g} s") from None
