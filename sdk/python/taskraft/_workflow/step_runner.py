"""Runs a step: calls its function, applies its retry policy, and records its result."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import contextvars
import functools
import inspect
import logging
import random
import time
import weakref
from collections.abc import Callable, Coroutine
from concurrent.futures import Future, wait
from dataclasses import dataclass
from typing import Any, NoReturn, ParamSpec, TypeVar, overload

from .. import _values as values
from .._core.convert import to_function, to_number, to_step_name
from .._core.durations import Duration, backoff_seconds, duration, to_seconds
from .._core.sync_bridge import finish
from .._transport.background import Threads, in_background, may_block
from .._transport.size_limits import largest
from .._values.intentions import intention_in
from .._values.retry_rule import ruled_permanent
from .._values.tracebacks import MAX_ERROR, cut, describe, find_permanent, is_permanent, text_of
from ..errors import CannotRun, Permanent, RetryAfter, Snooze, StepFailed, TaskraftError, Unwell
from . import admission, cut_off, idle, resources, waits
from .compensations import Compensation, compensation_of
from .context import MistakeInStep, inside
from .failed_steps import Try
from .history import BACKOFF, FAILURE, NESTED, PLAIN_PERMANENT, RUN, Json, park_of
from .inner_steps import InnerSteps
from .postponement import postpone_cancellation
from .reruns import RERUN
from .saga_block import awaiting_result, block_of
from .saga_steps import run_shielded
from .state import Steps, current
from .step_records import await_confirmation, check_branch, mark, open_result, outcome_of, unreadable
from .unstarted import must_be_awaited

log = logging.getLogger("taskraft")

P = ParamSpec("P")
R = TypeVar("R")

MAX_TRACED_BYTES = 256 << 10  # once the history has this many bytes, failed tries are recorded without stack traces
TRACE = "\n\nStack trace:\n"  # separates the error of a failed try from its trace
DETAILS = "\n\nDetails for a replay: "  # starts the last line of a failed try's error, if the try has details
MAX_DETAILS = 3 << 10  # bytes
YEAR = 365 * 86400.0

# The result field of a step's last failed try, after which the step is not retried. All SDKs write the same value.
FINAL = base64.b64encode(b'{"final":true}').decode()

# The threads that run the plain step functions of async handlers. The limit equals the most slots that a worker may
# have.
_threads = Threads("taskraft-step", 4096)
# Caches the return annotations of step functions, because evaluating an annotation costs more than running a step.
_annotations: weakref.WeakKeyDictionary[Any, Any] = weakref.WeakKeyDictionary()


@dataclass(frozen=True, kw_only=True)
class StepPolicy:
    """The retry policy and the timeout of a workflow step.

    Run a step with `await policy.step(name, function, *args)`. A *try* is one call of the step's function. Failed tries
    are recorded, and do not count as failed attempts of the task. The task is suspended between two tries, unless the
    step is nested in an async step. The function can raise `RetryAfter` to choose the delay, or `Permanent` to prevent
    further tries. When no try is left, the step raises `StepFailed`, which the handler may catch. The task's `retry_on`
    and `no_retry_on` do not apply to the tries.

    Args:
        max_attempts: The most tries, including the first. The default is 3.
        backoff: The first and the longest delay between tries. The default is 1 second and 600 seconds.
        timeout: The time limit of each try. The default, `None`, sets no limit. Like each delay, the limit is a number
            of seconds, a `timedelta` or a string such as `"30s"`.

    Raises:
        ValueError: If `max_attempts` is less than 1, `timeout` is not positive, or a duration cannot be parsed. Also if
            the delays are negative, in the wrong order, or longer than 80 years.
        TypeError: If an argument has the wrong type.

    Example:
        ```python
        import taskraft
        import taskraft.testing

        payments = taskraft.StepPolicy(max_attempts=5, backoff=("1s", "1m"), timeout="30s")

        async def charge(order: int) -> str:
            return f"receipt-{order}"

        @taskraft.task
        async def checkout(order: int) -> str:
            try:
                return await payments.step("charge", charge, order)
            except taskraft.StepFailed:
                return "not paid"

        with taskraft.testing.inline():
            print(checkout.submit_sync(42).result_sync())
        ```
    """

    max_attempts: int = 3
    """The most tries of the step, including the first. The default is 3."""
    backoff: tuple[Duration, Duration] = (1, 600)
    """The first and the longest delay between tries, in seconds or as durations. The default is `(1, 600)`.

    The delay doubles after each failed try, and varies randomly by up to 20 %.
    """
    timeout: Duration | None = None
    """The time limit of each try, in seconds or as a duration. The default, `None`, sets no limit.

    A try that exceeds the limit fails. A coroutine is then cancelled. A plain function cannot be interrupted, so it
    keeps running on its thread, and its result is ignored.
    """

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
        """Runs a durable step like `taskraft.step`, and retries its function according to this policy.

        If an earlier attempt has recorded the step's result, that result is returned without calling the function.

        Args:
            name: The step's name, of 1 to 128 bytes. Each step of a task needs a different name.
            do: The function to call. It may be async. A plain function runs on a thread.
            *args: The positional arguments for `do`.
            **kwargs: The keyword arguments for `do`.

        Returns:
            The function's result, recorded as JSON and converted to the type of the function's return annotation.

        Raises:
            StepFailed: If the last try has failed, or the function has raised `Permanent`.
            Permanent: If the name is invalid or already used, the history is full, or the result cannot be recorded.
            LookupError: If no handler is running.
        """
        return await run(name, functools.partial(to_function(do, "do"), *args, **kwargs), self, blocking=False)

    def step_sync(self, name: str, do: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Runs a durable step in a `def` handler, and retries its function according to this policy.

        If an earlier attempt has recorded the step's result, that result is returned without calling the function.

        Args:
            name: The step's name, of 1 to 128 bytes. Each step of a task needs a different name.
            do: The function to call. It must not be async.
            *args: The positional arguments for `do`.
            **kwargs: The keyword arguments for `do`.

        Returns:
            The function's result, recorded as JSON and converted to the type of the function's return annotation.

        Raises:
            StepFailed: If the last try has failed, or the function has raised `Permanent`.
            Permanent: If the name is invalid or already used, the history is full, or the result cannot be recorded.
            LookupError: If no handler is running.
            RuntimeError: If the call would block the event loop of the worker's async handlers.
        """
        may_block("await step(…)")
        result: R = finish(run(name, functools.partial(to_function(do, "do"), *args, **kwargs), self, blocking=True))
        return result


def patience(name: str, wanted: Duration, parameter: str) -> float:
    """Converts the duration of a wait to seconds. Raises Permanent for a duration that the masters would reject."""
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
    """Returns the recorded result of a step. If the history has no result, it runs the step first.

    If `discard` is true, as it is for a compensation, None is recorded in place of the result. `details` returns a line
    of ASCII that is recorded with each failed try, and that details_of reads back.
    """
    steps = current()
    name = to_step_name(name)
    if (outer := inside.get()) and outer in steps.inner_steps:
        with steps.lock:
            earlier = steps.inner_steps[outer].take_earlier(name)
        if isinstance(earlier, Exception):
            raise earlier
        if earlier is not None:
            return _Step(steps, name, do, policy, blocking, discard).read(earlier)
    steps.take(RUN, name)
    step = _Step(steps, name, do, policy, blocking, discard)
    step.details = details
    compensation = step.enclosing_compensation
    if compensation is not None:
        compensation.note_start(name)
    try:
        if policy is None:
            steps.history.without_policy.add(name)
        with steps.requests.operation(has_effect=True):
            done = await step.done()
    except BaseException as e:
        steps.history.used.discard((RUN, name, 0))  # the handler may call the step again
        if compensation is not None and isinstance(e, Exception):
            compensation.note_error(name)
        if isinstance(e, Exception) and step.lacks_record and not inside.get():
            with steps.lock:
                steps.reruns.note_failure(name)
            # The replay still has to repeat a recorded rejection. Its time limit for that starts now.
            if steps.requests.owed and not blocking:
                steps.replay().note_progress()
        raise
    finally:
        steps.history.without_policy.discard(name)
    if step.siblings is not None:
        with steps.lock:
            step.siblings.outcomes.append((name, done))
    if steps.reruns.unnamed or steps.history.rerun_markers:
        with steps.lock:
            steps.reruns.note_result(name)
    return step.read(done)


class _Step:
    """One call of a step by the handler, including all of its tries."""

    details: Callable[[], str] | None = None
    lacks_record = True  # whether the error that this call raises is missing from the history
    # The position of the entry in which an old history lists this step as failed (see reruns.py).
    _marker: int | None = None
    # A suffix for the result's content type. It is RERUN if the step runs again to reproduce the error behind a
    # recorded rejection, and otherwise "".
    _rerun = ""
    _repeat: cut_off.Repeat | None = None  # set if the step runs only so that its saga can compensate it
    # Whether the task is cancelled, and a crash may have interrupted this step before the cancellation.
    _precedes_cancellation = False
    _compensation: Compensation | None = None  # the compensation that this step is, or is inside
    enclosing_compensation: Compensation | None = None  # the compensation that this step is inside
    siblings: InnerSteps | None = None  # the steps inside the enclosing step
    # Whether this step is a compensation that is repeated at the point of its earlier failure (see compensations.py).
    # The step's turn has then come already, both to start and to deliver its outcome.
    _is_in_place = False
    _is_spared = False  # whether the step has continued although its branch was cancelled
    _running = False  # whether the step's function is running
    _defers_cancellation = False  # whether a cancellation of the task has to wait for the running try
    # Whether the masters have answered this step with STEP_VOID. The attempt then stops as soon as the other saga steps
    # have finished.
    _is_void = False
    # Reports whether the running try has an uncommitted database write.
    _find_open_write: Callable[[], bool] | None = None
    _sent: tuple[Json, Future[str]] | None = None  # the step's record, and the masters' response to it
    _began = _ended = 0.0  # the monotonic times at which the function was last called and last finished

    def __init__(
        self, steps: Steps, name: str, do: functools.partial[Any], policy: StepPolicy | None, blocking: bool, discard: bool
    ) -> None:
        self._steps, self._name, self._do = steps, name, do
        self._policy, self._blocking, self._discard = policy, blocking, discard
        self._annotation = Any if discard else _return_annotation(do)
        self._outer = inside.get()
        self._nested = NESTED if self._outer else ""
        if self._outer:
            with steps.lock:
                self.siblings = steps.inner_steps.setdefault(self._outer, InnerSteps())
        self._retried: list[Json] = []  # the failed tries that were followed by another try
        if (discard or self._outer) and (compensation := compensation_of.get()) is not None:
            self._compensation, self._is_in_place = compensation, discard and compensation.has_place
            self.enclosing_compensation = None if discard else compensation
            if compensation.is_late:
                with steps.lock:
                    steps.history.late_steps.add(name)
        if steps.history.rerun_markers:
            with steps.lock:
                self._marker = steps.reruns.marker_of(name, lambda marker: open_result(steps, marker)[0])

    async def done(self) -> Json:
        """Replays the step's recorded tries, runs new tries if needed, and returns the record of the successful try."""
        history, name, policy = self._steps.history, self._name, self._policy
        first = index = history.tries.get(name, 0)
        while failure := history.find((FAILURE, name, index)):
            if failure.get("result") == FINAL:
                await self._deliver(failure, history.positions[FAILURE, name, index])
                self._raise_final_failure(failure)
            self._retried.append(failure)
            index += 1
        if done := history.find((RUN, name, 0)):
            self._release_rejection(done)
            if self._is_in_place:
                return done
            with awaiting_result():
                return await waits.deliver(self._steps, done, history.positions[RUN, name, 0], self._blocking)
        if history.cancellation is not None and not self._discard and self._marker is None:
            self._precedes_cancellation = cut_off.precedes_cancellation(self._steps, name)
        if policy is not None:
            if index > first and not self._precedes_cancellation:
                await self._back_off(index - 1, _delay(policy, index - 1 - first))
        if not self._is_in_place:
            await waits.check_kind_unchanged(self._steps, (RUN, name, 0), self._blocking)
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
        """Finishes a step that a crash may have interrupted before the task was cancelled.

        The saga needs the step's result in order to undo the step. The saga compensates without that result only if the
        step fails permanently.
        """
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
                # The saga is ending, so the error would never reach the handler.
                if block.closed or any(each.is_leaving for each in block.outwards()):
                    await steps.come_to_rest(self._blocking)
                    await steps.fail(e, self._blocking)
                steps.sagas.failed_repeats[self._name] = block, e
                raise

    def _release_rejection(self, done: Json) -> None:
        """Lets a replay continue without repeating a recorded rejection, if the error that caused it cannot recur.

        For example, a loop calls the step "pay" for each request until a payment succeeds. The step fails for the first
        request, which is rejected, and succeeds for the second. A replay gets the recorded success already for the
        first request, and cannot reject it. That is harmless, because the payment was made for the second request.
        """
        steps = self._steps
        if self._marker is None or self._outer or open_result(steps, done)[1].endswith(RERUN):
            return
        with steps.lock:
            steps.requests.waive_rejection()
        steps.notify()

    async def _run(self, index: int, first: int) -> Json | None:
        """Runs the try with the number `index`, and returns its record. `first` is the number of this call's first try.

        If the try fails and another try is allowed, this method waits for the backoff, and then returns None.
        """
        history, name, policy = self._steps.history, self._name, self._policy
        if index == first and self.siblings is not None:
            with self._steps.lock:
                self.siblings.admit(name)
            if self.enclosing_compensation is not None:
                self.enclosing_compensation.check_running()
        is_due = await self._await_rerun()
        if not is_due and not self._precedes_cancellation and not self._is_in_place:
            await self._await_start()
        # A replay test runs no new step. Wait forever instead, so that the other branches get as far as they can.
        if self._steps.attempt._dry:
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
            self._raise_final_failure(done, error)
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
        """Runs one try, waits until the branch may receive the outcome, and returns the try's record and its error.

        A cancelled branch still receives a recorded result if its saga may have to compensate the step.
        """
        steps = self._steps
        try:
            with steps.running_step(self._name, is_rerun):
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
        """Makes the last checks before a try, sends pending waits to the masters, and runs the try."""
        steps, self._defers_cancellation = self._steps, False
        try:
            try:
                await self._mark_start()
                # Do not send waits from inside a saga's step. The masters reject the waits of a cancelled task, and
                # that error would abort the enclosing step.
                if not (self._outer and steps.saga_steps.running):
                    await steps.suspension.flush(self._blocking)
                if steps.sagas.would_compensate and not self._outer:
                    self._defers_cancellation = await steps.saga_steps.admit(self._discard or block_of.get() is not None, self._blocking)
                # A repeated step or compensation has started before, so it runs even if its saga has stopped since.
                if (self._repeat is None and not self._is_in_place) or steps.is_interrupted:
                    check_branch(steps, self._blocking)
            except BaseException:
                steps.history.count -= 1
                raise
            try:
                tried = await self._try(index, earlier)
            except BaseException:
                if steps.attempt._stopping == "draining":
                    steps.must_release, steps.keepable = True, False
                raise
        finally:
            if self._defers_cancellation:
                steps.saga_steps.end()
        if self._is_void:
            await steps.saga_steps.await_running(self._blocking)
            steps.confirm(self._name, "STEP_VOID")
        return tried

    async def _await_rerun(self) -> bool:
        """Waits until this step may run again, if an old history lists it as failed (see reruns.py).

        Returns True if the step has to run now, because the replay may need its error to repeat a rejection.
        """
        if self._marker is None or self._outer or self._blocking or self._is_in_place:
            return False
        await self._steps.replay().await_rerun_turn(self._marker)
        check_branch(self._steps, self._blocking)
        return bool(self._steps.requests.owed)

    async def _await_start(self) -> None:
        """Returns when a new try may start.

        By then, no recorded result can still cancel this branch, and the step no longer has to wait for the replay to
        repeat a rejection. The masters have also received the handler's cancellations of child tasks.
        """
        steps, history = self._steps, self._steps.history
        if not self._blocking and not self._discard:
            self._repeat = await cut_off.await_replay(steps, self._precedes_cancellation)
            if self._repeat is not None:
                return
            if steps.sagas and not self._precedes_cancellation:
                await steps.sagas.await_ending()
        while True:
            if not self._blocking:
                await steps.await_attempt(blocking=False)
                if history.steps or history.recorded:
                    await steps.replay().await_history_end()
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
        """Suspends the task briefly if it has to synchronize with the masters before the step.

        Returns True if it did.
        """
        steps, name, blocking = self._steps, self._name, self._blocking
        return (
            await waits.apply_cancels(steps, name, blocking)
            or await waits.report_closed_sagas(steps, name, blocking)
            or await self._check_waits()
        )

    async def _check_waits(self) -> bool:
        """Suspends the task briefly if a wait of another branch may have finished. Returns True if it did.

        That lets a signal or a timer win a race against a long series of steps.
        """
        steps = self._steps
        if self._blocking or inside.get() or steps.running or not steps.stale:
            return False
        if not steps.replay().has_open_wait:
            return False
        await waits.catch_up(steps, self._name, "checking waits", blocking=False)
        return True

    async def _mark_start(self) -> None:
        """Records that this step has started, if the step may be a reaction to a failure.

        A manual retry discards any failure at the end of the history, and runs the failed work again. That would be
        wrong if this step had already reacted to the failure without being recorded. An extra "started" entry after the
        failure prevents that.
        """
        steps, history, failures = self._steps, self._steps.history, self._steps.history.failures
        if failures <= history.marked_failures:
            return
        # Another branch is already recording a marker that covers these failures.
        if steps.last_marker is not None and steps.last_marker[0] >= failures:
            with contextlib.suppress(TaskraftError):
                await await_confirmation(steps, self._name, steps.last_marker[1], self._blocking)
                return
        steps.reserve(self._name, 1)
        with steps.lock:
            _, name, _ = history.claim_marker(RUN, self._name, "started")
        await mark(steps, {"name": name, "result": ""}, self._blocking)

    async def _deliver(self, step: Json, position: int) -> Json:
        if not self._blocking and not self._is_in_place:
            await self._steps.replay().await_turn(position)
        self._steps.history.see(step)
        return step

    def _raise_final_failure(self, failure: Json, cause: Exception | None = None) -> NoReturn:
        """Raises the error of a step whose last try has failed: StepFailed, or Permanent for a step without a policy."""
        self.lacks_record = False
        self._steps.history.tries[self._name] = failure.get("index", 0) + 1
        is_plain = failure.get("content_type") == PLAIN_PERMANENT
        # Count the failure towards the history's limits only if every run receives it here. A saga may record the
        # failure of a step without a policy afterwards, and only a replay receives that record.
        if self._policy is not None or is_plain:
            self._consume(failure["error"], 0)
        if self._policy is None and is_plain:
            error = cause or Permanent(failure["error"])
        else:
            error = StepFailed(self._name, failure["error"].partition(TRACE)[0].partition(DETAILS)[0])
            error.__cause__ = cause
        if self._compensation is not None:
            self._compensation.note_failure(self._name, error)
        if self.siblings is not None:
            with self._steps.lock:
                self.siblings.outcomes.append((self._name, error))
        raise error

    def _consume(self, error: str, result_bytes: int) -> None:
        """Counts the finished step and its failed tries towards the history's size limits.

        The failed tries are counted only now, because a replay does not deliver them one by one.
        """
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
        # A step that runs again after a crash (see cut_off.py) waits outside its saga, so that the saga's end does not
        # cancel the backoff.
        before = block_of.set(None if self._precedes_cancellation else block_of.get())
        try:
            await waits.wait(self._steps, self._name, [park], self._blocking)
        finally:
            block_of.reset(before)

    async def _try(self, index: int, earlier: int) -> tuple[Json, Exception | None]:
        """Calls the step's function once. `earlier` is the number of this call's failed tries.

        Returns the recorded step and None, or the recorded failure and its error. An error that is not recorded is
        raised.
        """
        steps, policy = self._steps, self._policy
        self._returned = False
        steps.history.permanent.pop(self._name, None)
        steps.history.failed_before[self._name] = steps.history.failed - len(steps.history.unconfirmed_failures)
        steps.unrecorded.by_step.pop(self._name, None)
        if (inner := steps.inner_steps.get(self._name)) is not None:
            with steps.lock:
                inner.begin_try()
        before = inside.set(self._name)
        outer_rule = ruled_permanent.set(ruled_permanent.get() if policy is None else None)
        try:
            self._note_running(True)
            with resources.around_step(steps, self._name) as self._find_open_write:
                if self._blocking:
                    return await self._call_blocking(), None
                if self._outer or block_of.get() is None:
                    return await self._call(), None
                return await run_shielded(self._call(), self._may_finish, lambda: bool(steps.park or steps.attempt._stopping)), None
        except MistakeInStep as mistake:
            inside.set(self._outer)
            await steps.fail(mistake.error, self._blocking)
        except Exception as e:
            self._note_running(False)
            last = policy is None or is_permanent(e) or earlier + 1 >= policy.max_attempts
            failure = {"name": self._name, "index": index, "error": describe_try(e), "result": FINAL * last}
            if self._nested:
                failure["content_type"] = values.CONTENT_TYPE + NESTED
            interrupted = steps.attempt.stopping or isinstance(intention_in(e), (Snooze, CannotRun, Unwell))
            # A step that runs again after a crash (see cut_off.py) needs a result, or its saga cannot undo it. If its
            # last try fails, only the attempt fails, and the next attempt tries again.
            is_retried_with_task = policy is None or (last and self._precedes_cancellation and not is_permanent(e))
            if is_retried_with_task or interrupted or self._returned:
                with steps.lock:
                    steps.note_error(Try(self._name, self._began), self._outer, e)
                if not interrupted and self._is_replayable(e):
                    failure |= {"content_type": PLAIN_PERMANENT, "elapsed": self._elapsed}
                    return await self._record_failure(failure), e
                with steps.lock:
                    steps.history.count -= 1
                    if self._error_blocks_handler:
                        steps.unrecorded.add(self._name, e, block_of.get(), failure | {"result": FINAL})
                    elif self.siblings is not None:
                        self.siblings.unrecorded[self._name] = e
                # A saga must not record an error from a compensation, because a manual retry has to run that step again.
                if is_permanent(e) and self._compensation is None:
                    steps.history.permanent[self._name] = failure
                raise
            self._log_failure(e, earlier + 1, last)
            return await self._record_failure(failure | {"error": self._format_failure(e), "elapsed": self._elapsed}), e
        finally:
            ruled_permanent.reset(outer_rule)
            inside.reset(before)
            self._note_running(False)

    @property
    def _error_blocks_handler(self) -> bool:
        """Whether an unrecorded error of this step forbids the handler to start new work.

        InnerSteps covers nested steps. A compensation is exempt. So is a step in a replay that has yet to repeat a
        recorded reply, because an earlier SDK release may have sent that reply after the error.
        """
        steps = self._steps
        return not (self._outer or self._discard or steps.requests.replays_reply)

    def _is_replayable(self, error: Exception) -> bool:
        """Reports whether the error of a step without a policy can be recorded.

        Only a plain Permanent qualifies, because a replay cannot recreate any other exception.
        """
        return type(error) is Permanent and not self._returned and self._error_blocks_handler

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
        first = describe_try(error).partition("\n")[0]
        with contextlib.suppress(Exception):  # a logging filter or handler of the application may raise
            log.log(level, "task %d, step %r, try %d: %s", self._steps.attempt.task, self._name, number, first, exc_info=cause)

    def _format_failure(self, error: Exception) -> str:
        """Returns the text to record for a failed try, with a stack trace if there is space.

        Errors are not encrypted, so the text for a task with encryption never has a stack trace.
        """
        details = "" if self.details is None else DETAILS + self.details()
        text = cut(describe_try(error), MAX_ERROR - len(details))
        room = MAX_ERROR - len((text + TRACE + details).encode())
        if room < 256 or self._steps.keys is not None or self._steps.history.size.inline >= MAX_TRACED_BYTES:
            return text + details
        return text + TRACE + cut(describe(error, size=room), room) + details

    async def _outlast_cancellation(self, ended: asyncio.Future[Any]) -> None:
        """Handles a cancellation that arrives while the step's thread is running or its result is being recorded.

        Inside a saga, it waits for `ended`, because the saga has to know the step's outcome.
        """
        await self._note_cancellation()
        while block_of.get() is not None and not ended.done():
            with contextlib.suppress(asyncio.CancelledError):  # the caller re-raises the first cancellation
                await asyncio.wait([ended])

    async def _may_finish(self) -> bool:
        """Reports whether a step whose branch is cancelled runs to its end, because its saga has to compensate it."""
        # Check this first, because the task group that has cancelled the branch may be gone after the first await.
        is_with_saga = await self._steps.sagas.is_cancelled_with_branch(is_replayed=False)
        self._is_spared = not await self._note_cancellation() and is_with_saga
        return self._is_spared

    async def _note_cancellation(self) -> bool:
        """Reports whether a timeout of asyncio or anyio has cancelled the step.

        If so, the timeout is stored as an unrecorded error, which forbids the handler to start new work.
        """
        steps = self._steps
        if steps.park or steps.is_interrupted or not self._error_blocks_handler or not await idle.has_timed_out(steps, steps.replay().root):
            return False
        with steps.lock:
            steps.unrecorded.add(self._name, None, block_of.get())
        return True

    @property
    def _timeout(self) -> float | None:
        timeout = self._policy and self._policy.timeout
        return to_seconds(timeout) if timeout else None

    async def _call_blocking(self) -> Json:
        """Calls the function and records its result, for blocking code.

        With a timeout, the function runs on a pool thread.
        """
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
            pending = _call_with_timeout(do, self._timeout)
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
        history = self._steps.history
        with self._steps.lock:
            done, answer = self._steps.record(failure)
            history.unconfirmed_failures.add(self._name)
        try:
            self._confirm(await outcome_of(self._steps, answer, self._blocking))
        finally:
            history.unconfirmed_failures.discard(self._name)
        return done

    def _confirm(self, answer: str) -> None:
        """Checks the masters' response to this step, and raises if the step is not recorded.

        The error is postponed if it would interrupt an enclosing or concurrent step of a saga.
        """
        if self._steps.saga_steps.postpones(answer, own=self._defers_cancellation):
            self._is_void = not self._outer
        else:
            self._steps.confirm(self._name, answer)

    def _encode(self, value: Any) -> Json:
        """Returns the record for the function's result, which is encrypted if the task has keys."""
        if (inner := self._steps.inner_steps.get(self._name)) is not None:
            if inner.refusal is not None:
                raise inner.refusal
            del self._steps.inner_steps[self._name]
        self._returned = True
        self._note_running(False)
        if self._find_open_write is not None and self._find_open_write():
            raise MistakeInStep(resources.describe_open_write(self._name))  # a rollback could undo the write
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
        """Decodes a recorded result into the type of the function's return annotation."""
        data, content_type = open_result(self._steps, step)
        self._consume("", len(data))
        read = values.reader(self._annotation)
        try:
            return values.read_value(data, content_type, read, encrypted=self._steps.keys is not None)
        except ValueError as e:
            raise unreadable(step, e) from None


def details_of(failure: Json) -> str:
    """Returns the details that were recorded with a failed try, or ""."""
    _, found, details = str(failure["error"]).rpartition(DETAILS)
    return details if found else ""


def _return_annotation(do: Callable[..., Any]) -> Any:
    """Returns the return annotation of a function. For a class, it returns the class itself."""
    while isinstance(do, functools.partial):
        do = do.func
    function = do.__func__ if inspect.ismethod(do) else do
    if not inspect.isfunction(function):
        return do if isinstance(do, type) else values.hints(do).get("return", Any)
    if function not in _annotations:
        _annotations[function] = values.hints(function).get("return", Any)
    return _annotations[function]


def _delay(policy: StepPolicy, earlier: int) -> float:
    """Returns the seconds of exponential backoff, with jitter, for a failed try that had `earlier` tries before it."""
    base, most = backoff_seconds(policy.backoff)
    return min(base * 2.0 ** min(earlier, 64), most) * random.uniform(0.8, 1.2)


def describe_try(error: Exception) -> str:
    """Returns the text that the history records for a failed try, without a stack trace."""
    error = find_permanent(error) or error
    name = type(error).__name__
    text = text_of(error) if isinstance(error, (Permanent, RetryAfter)) else f"{name}: {text_of(error)}"
    return cut(text, MAX_ERROR) or name


def _on_thread(do: Callable[[], Any]) -> Future[Any]:
    """Starts a step's function on a pool thread, and returns the future of its result."""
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


async def _call_with_timeout(do: Callable[[], Any], seconds: float) -> Any:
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
