"""Manages one run of a handler: its limits, its requests to the masters, and the way in which it ends.

A run is one call of the handler's function. It spans several attempts if the handler is kept (see suspension.py).

Each operation is a single coroutine that serves both `async def` and `def` handlers. If its `blocking` argument is
true, the coroutine blocks the thread instead of yielding to an event loop, and sync_bridge.finish runs it.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import logging
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Future
from typing import Any, NoReturn, cast

from .._core.sync_bridge import finish
from .._transport.size_limits import DEFAULT_SIZE, decoded_size
from .._values.tracebacks import is_permanent
from ..errors import Parked, Permanent, Stopped, TaskraftError
from . import allowance, awaited, replay_errors, task_warnings
from .context import VALIDATOR, inside, of_attempt
from .failed_steps import FailedSteps, Try
from .history import MAX_NAME, NESTED, RUN, SIGNAL, History, Json, Key, Match
from .history_usage import NEARLY_FULL, HistoryUsage
from .idle import Task, has_just_scheduled
from .inner_steps import InnerSteps
from .matching import CallMatcher
from .pending_requests import PendingRequests
from .protocols import Running, Sealing
from .replay import Replay
from .reruns import Reruns
from .saga_block import Block
from .saga_steps import SagaSteps
from .suspension import Suspension
from .unfinished_sagas import UnfinishedSagas
from .unrecorded_errors import UnrecordedErrors
from .unstarted import Unstarted

log = logging.getLogger("taskraft")

REJECTED = "rejected: "  # the prefix of the worker's response to a step whose result can never be uploaded
# The seconds for which an attempt runs steps before it checks whether its waits have finished. Each check costs a
# suspension, so quick steps share one check.
WAIT_CHECK_INTERVAL = 1.0
_ANY_NAME = "the name of a step, signal or published value"  # the subject of the errors about an invalid name


class NotALeaf(BaseException):
    """Aborts a step that starts a nested step or a wait, although Steps.leaves forbids that for the step."""


def current() -> Steps:
    """Returns the workflow state of the running handler. Raises LookupError outside a handler."""
    try:
        return cast(Steps, of_attempt.get())
    except LookupError:
        raise LookupError("steps belong to a task: no handler runs here") from None


class Steps:
    """The workflow state of one run of a handler, which can span several attempts. This class is thread-safe.

    Most handlers have no steps. To keep those handlers cheap, attributes start as class defaults, and the first use of
    `history` creates the lock and the other components.
    """

    keys: Sealing | None = None  # the task's encryption keys, which encrypt the results that it records
    # The wait for which the task is being suspended. Any value means that the SDK is ending the handler, so an abort or
    # a restart sets this field too.
    park: Json | None = None
    failure: Json | None = None  # the fields of the report that suspends or restarts the task
    error: BaseException | None = None  # the error that fails the attempt after `abort`, in place of a suspension
    # The error of a compensation. The attempt fails with this error, whatever the handler does.
    undo_error: Exception | None = None
    # The reason why a step on another thread was not allowed to start. It is raised if the handler returns normally.
    blocked_step_error: Exception | None = None
    failed_steps: FailedSteps | None = None
    unstarted: Unstarted | None = None
    running = 0  # the number of steps that are running or being recorded
    # The number of sagas that are compensating. A history limit may have caused their failure, so their steps may use
    # the extra space that the masters allow beyond the limit.
    compensating = 0
    # The number of branches in a brief suspension that must not wait for I/O (see suspending_promptly).
    catching_up = 0
    # Whether the handler may stay in memory during a suspension. That is safe only if resuming the handler has the same
    # effect as replaying it.
    keepable = False
    thread = 0  # the identifier of the handler's thread
    receipts: list[Json] | None = None  # the counts of received signals, for the report of a completed task
    # Whether the SDK has cancelled the handler's main asyncio task, and has to call `uncancel` on it.
    cancelled_root = False
    has_compensated = False  # whether the task was cancelled, and this run has finished its compensations
    # Whether a shutdown has interrupted a step. The attempt must then end in a release, because a suspension would tell
    # the masters that no step was cut off (see cut_off.py).
    must_release = False
    returned = False  # whether an async handler has returned successfully
    _warned_of_disagreement = False
    # Collects the names of the calls that the handler has never awaited. It is None unless _check_calls is running.
    _abandoned: list[str] | None = None
    # Describes the latest step that the SDK has added to the history for itself (a marker). It holds the value of
    # History.failures at that time, and the future of the masters' response.
    last_marker: tuple[int, Future[str]] | None = None
    _root: Task | None = None
    _replays: dict[asyncio.AbstractEventLoop, Replay] | None = None
    _history: History | None = None
    _init_lock = threading.Lock()

    def __init__(self, attempt: Running) -> None:
        self.attempt = attempt

    @property
    def history(self) -> History:
        """The task's steps and waits, guarded by `lock`. The first access creates `lock` and the other components."""
        if self._history is None:
            with self._init_lock:
                if self._history is None:
                    self.lock = threading.Condition()
                    self.unconfirmed: dict[str, int] = {}  # the positions of the steps that are being recorded, by name
                    self.suspension = Suspension(self)
                    # The steps that must contain no nested step or wait. A value becomes False when its step tries to
                    # start one.
                    self.leaves: dict[str, bool] = {}
                    self.consumed = HistoryUsage()
                    self.sagas = UnfinishedSagas(self)
                    self.saga_steps = SagaSteps(self.attempt)
                    self.requests = PendingRequests()
                    history = History(self.attempt.assignment)
                    self.reruns = Reruns(history)
                    self.unrecorded = UnrecordedErrors(history)
                    self.inner_steps: dict[str, InnerSteps] = {}  # by the name of the outer step
                    self.call_matcher = CallMatcher(history)
                    self._history = history
        return self._history

    def follow_unstarted(self) -> Unstarted:
        """Returns the tracker of coroutines that have not started.

        The tracker is created when the handler first calls an operation without awaiting it immediately.
        """
        _ = self.history  # reading the property creates the lock
        with self.lock:
            if self.unstarted is None:
                self.unstarted = Unstarted()
            return self.unstarted

    async def check_awaited(self, blocking: bool) -> None:
        """Stops the task if the handler has dropped an operation without awaiting it."""
        if self.unstarted and (error := self.unstarted.find_dropped()) is not None:
            await self.fail(error, blocking)

    async def _check_all_awaited(self, blocking: bool) -> None:
        """Stops the task if the handler has returned, but has never started the coroutine of one of its operations."""
        if self.unstarted is None or self.park or self.attempt._stopping:
            return
        if not blocking:
            await asyncio.sleep(0)  # an asyncio task may be about to start the coroutine
        if (error := self.unstarted.find_any()) is not None:
            await self.fail(error, blocking)

    def run_sync(self, handler: Callable[..., Any], args: Any, kwargs: Any) -> Any:
        """Calls a `def` handler, and returns its result.

        If the task is to be suspended, it sets `failure` and raises Parked.
        """
        self.thread, self.keepable = threading.get_ident(), True
        try:
            try:
                try:
                    value = handler(*args, **kwargs)
                except BaseException as e:
                    finish(self._end_if_cancelled(e, blocking=True))
                    self._check_failure(e)
                    raise
                if self._has_history:
                    finish(self._prepare_success(blocking=True))
            finally:
                self.keepable = False
                if self._history is not None:
                    finish(self._leave(blocking=True))
            if not self.park and self.undo_error is None:
                if self._has_history:
                    self._account_for_signals()
                return value
        except BaseException as e:
            # Wait for the steps on other threads, for the same reason as Replay.drain.
            if self.running and self._awaits_running_steps(e):
                with self.lock:
                    self.lock.wait_for(lambda: not self.running)
            if self._should_propagate(e):
                raise
        finish(self._conclude(blocking=True))

    async def run(self, handler: Awaitable[Any]) -> Any:
        """Awaits an `async def` handler, and returns its result.

        If the task is to be suspended, it sets `failure` and raises Parked.
        """
        self.thread, self.keepable = threading.get_ident(), True
        root = self._root = asyncio.current_task()
        assert root is not None
        try:
            try:
                try:
                    value = await handler
                except BaseException as e:
                    await self._end_if_cancelled(e, blocking=False)
                    self._check_failure(e)
                    raise
                if self._has_history:
                    await self._prepare_success(blocking=False)
            except Exception:
                if self._replays:
                    await self.replay().finish_sagas()
                raise
            finally:
                self.keepable = False
                if self._history is not None:
                    await self._leave(blocking=False)
            if not self.park and self.undo_error is None:
                if self._has_history:
                    self._account_for_signals()
                self.returned = True
                if self._may_leave_calls(root):
                    await self._check_calls()
                return value
        except BaseException as e:
            if self._history is not None and self._awaits_running_steps(e):
                await self.replay().drain()
            if self._should_propagate(e):
                raise
            e.__traceback__ = None  # frees the handler's variables now, not at the next garbage collection
        finally:
            if self._replays and (replay := self._replays.get(root.get_loop())):
                replay.close()
            if self.cancelled_root:
                root.uncancel()
        await self._conclude(blocking=False)

    def _awaits_running_steps(self, error: BaseException) -> bool:
        """Reports whether the running steps have to be recorded before the attempt ends with `error`.

        A retry would repeat an unrecorded step, and a saga could not undo it.
        """
        return isinstance(error, Exception) or (bool(self.attempt._stopping) and self.has_sagas)

    async def _prepare_success(self, blocking: bool) -> None:
        """Runs the checks and compensations that remain between the handler's return and the task's success."""
        await self._end_if_cancelled(None, blocking)
        if self.blocked_step_error is not None:
            raise self.blocked_step_error
        if self.unstarted:
            await self._check_all_awaited(blocking)
        if self.sagas and not self.park and self.undo_error is None:
            await self.sagas.compensate_all(blocking)
        if self._replays and not blocking:
            await self.replay().finish_sagas()
        await self.await_rejections(blocking)
        if not self.park and self.sagas.failed_compensations:
            self.undo_error = self.undo_error or self.sagas.describe_failed_compensations()

    async def _end_if_cancelled(self, error: BaseException | None, blocking: bool) -> None:
        """Compensates the sagas of a cancelled task after its handler has ended, and then raises Stopped.

        Raising Stopped ensures that no middleware sees a success. The method does nothing if the task is not cancelled.
        """
        if not self._has_history or self.history.cancellation is None or self.park or self.attempt.stopping:
            return
        if await self.sagas.end_cancelled_task(error, blocking):
            if self.sagas.failed_compensations:
                self.undo_error = self.undo_error or self.sagas.describe_failed_compensations(error)
            if self.undo_error is not None:
                raise self.undo_error
            self.has_compensated = True
            raise Stopped("cancelled") from None

    def explain_timeout(self, block: Block | None, going_on: str) -> Exception | None:
        """Checks that an ending saga has no step that a timeout of asyncio or anyio has cancelled.

        Such a step may have had its effect, but the saga cannot compensate it. Returns the error to raise if there is
        such a step, and otherwise None.

        If `block` is None, all sagas are checked. `going_on` describes the handler's next action for the error message.
        """
        if self._history is None or self.park or self.attempt._stopping:
            return None
        with self.lock:
            timeout = self.unrecorded.find_timeout(block)
        # A run with an earlier SDK release may have continued from here, and a replay has to follow that run.
        if timeout is None or self.find_next_recorded() is not None:
            return None
        return timeout.explain(going_on)

    def _check_failure(self, error: BaseException) -> None:
        """Raises a more informative error if the handler's permanent `error` would hide a problem in a saga.

        The problem is either a step that has timed out, or a compensation that has failed.
        """
        if is_permanent(error) and (explained := self.explain_timeout(None, "its own error")):
            raise explained from error
        if self._history is not None and (completed := self.sagas.add_failed_compensations(error)):
            raise completed from error

    def find_next_recorded(self) -> Key | None:
        """Returns the step or wait that an earlier run did next, from this run's current point in the history.

        Returns None if no earlier run got further, or if the next event was a compensation or the task's cancellation.
        """
        with self.lock:
            return self.history.find_next_recorded(self.is_sealed_nested)

    def is_sealed_nested(self, step: Json) -> bool:
        """Reports whether an encrypted step was recorded inside another step.

        The method has to decrypt the result, because the content type that marks a nested step is encrypted with it.
        """
        if self.keys is None or step["kind"] != RUN:
            return False
        data = base64.b64decode(step.get("result", ""))
        try:
            _, content_type = self.keys.open("result", self.attempt.queue, self.attempt.kind, data, step.get("content_type", ""))
        except ValueError:
            return False
        return content_type.endswith(NESTED)

    def forget_root(self) -> None:
        """Drops the references to the handler's finished asyncio task.

        Until that task is freed, it slows down every idle.View.
        """
        self._root = None
        for replay in (self._replays or {}).values():
            replay.root = None

    @property
    def has_sagas(self) -> bool:
        """Whether a saga has neither completed nor compensated."""
        return self._history is not None and bool(self.sagas)

    @property
    def has_failed_compensations(self) -> bool:
        """Whether a compensation has failed permanently in this run."""
        return self._history is not None and bool(self.sagas.failed_compensations)

    @property
    def _has_history(self) -> bool:
        return self._history is not None or bool(self.attempt.assignment.get("steps"))

    async def _leave(self, blocking: bool) -> None:
        """Obtains a new attempt if the handler has ended while its task was suspended.

        Only an attempt can report the handler's outcome to the masters.
        """
        if not self.attempt._stopping and not self.park:
            await self.await_attempt(blocking)

    async def await_attempt(self, blocking: bool) -> None:
        """Returns when the handler has an attempt.

        A handler that has stayed in memory during a suspension has no attempt, so it first requests one from the
        masters.
        """
        if blocking:
            with self.lock:
                self.suspension.wake()
                self.suspension.block()
        elif self.suspension.kept:
            await self.replay().await_attempt()

    def _account_for_signals(self) -> None:
        """Stores the counts of received signals for the report, and warns about signals that the success would lose."""
        history = self.history
        receipts = history.receipts()
        if names := [repr(r["name"]) for r in receipts if history.loses_signals(r["name"]) and not r["none_pending"]]:
            self.warn(f"the handler has returned without receiving all signals named {', '.join(names)}: see may_finish")
        self.receipts = receipts

    def _may_leave_calls(self, root: Task) -> bool:
        """Reports whether a handler that has returned may have left calls of child tasks unawaited."""
        scheduled = has_just_scheduled(root.get_loop(), self)
        if not self._replays:
            return bool(scheduled)
        return scheduled is not False or self.replay().has_open_wait

    async def _check_calls(self) -> None:
        """Fails the task if the handler has never awaited one of its calls of child tasks.

        That includes the calls in asyncio tasks that have not started yet.
        """
        names: list[str] = []
        self._abandoned = names
        if self._replays:
            names += self.replay().forgotten_calls()
            self.replay().close()
        if has_just_scheduled(asyncio.get_running_loop(), self) is not False:
            await asyncio.sleep(0)
        self._abandoned = None
        if names:
            raise awaited.describe(names)

    def abandon_calls(self, names: list[str]) -> None:
        """Notes that the running branch calls these child tasks after the handler has returned, so they never start."""
        if not names or (self._replays and self.replay().was_awaited):
            return
        if self._abandoned is not None:
            self._abandoned += names
        else:  # the task has already succeeded
            self.warn(f"the child task {names[0]!r} is not started, because the handler has returned: await the asyncio task that calls it")

    def note_error(self, failed: Try, outer: str, error: Exception) -> None:
        """Stores the error of a try that leaves no entry in the history. The caller must hold `lock`."""
        self.failed_steps = self.failed_steps or FailedSteps()
        self.failed_steps.add(failed, outer, error)

    def abort(self, error: BaseException) -> None:
        """Ends the attempt with an error that the handler cannot catch. The caller must then unwind the handler."""
        self.error = self.error or error
        self.park = self.park or {"name": ""}

    async def fail(self, error: BaseException, blocking: bool) -> NoReturn:
        """Aborts the attempt, and unwinds the handler."""
        await self.await_attempt(blocking)
        if not blocking:
            await self.replay().fail(error)
        self.abort(error)
        raise Parked(self.park or {})

    async def come_to_rest(self, blocking: bool) -> None:
        """Returns when no step is running, and the other branches have received all available results."""
        if blocking:
            with self.lock:
                self.lock.wait_for(lambda: not self.running)
        else:
            await self.replay().await_rest()

    async def await_rejections(self, blocking: bool) -> None:
        """Waits until this run has rejected every pending request for which the history has a binding rejection.

        Call this method before any new work that has an effect, so that a rejected request is never carried out. The
        attempt fails if the other branches cannot reach the rejection. Unchanged code needs no new steps to reach it,
        except in the old histories of reruns.py.
        """
        owed = self.requests.owed
        while owed and not inside.get():
            if self.park:
                raise Parked(self.park)
            if self.is_interrupted:  # the branch that would reject may have been cancelled
                raise Stopped(self.attempt.stopping) if blocking else asyncio.CancelledError
            if blocking:
                self._hold_thread()
            else:
                await self.replay().await_rejections()

    def _hold_thread(self) -> None:
        """Gives another thread time to reject a request that an earlier run rejected.

        The SDK cannot see whether another thread is handling the request. This method therefore blocks until any thread
        makes progress, and aborts the attempt if none does in time.
        """
        with self.lock:
            if not self.requests.owed:
                return
            has_progressed = self.lock.wait(self.cap_rejection_time(allowance.BRIEF_TIMEOUT))
            is_stuck = not (has_progressed or self.running or self.park or self.is_interrupted)
            if is_stuck and self.requests.owed:
                self.abort(self.owed_error())

    @property
    def is_interrupted(self) -> bool:
        """Whether the handler has been told to stop immediately. A graceful shutdown does not count."""
        return self.attempt.stopping not in ("", "draining")

    def cap_rejection_time(self, seconds: float) -> float:
        """Returns how many seconds a replay gets to repeat a recorded rejection, which is at most `seconds`.

        The result is also at most half of the attempt's time, so that the task stops with a clear error before it times
        out.
        """
        if self.attempt._dry or self.attempt.inline:
            return min(seconds, allowance.REPLAY_TEST_TIMEOUT)
        return min(seconds, (self.attempt.deadline - self.history.began) / 2)

    def owed_error(self) -> replay_errors.Disagreement:
        """Returns the error for the oldest rejection that this run has not repeated. The caller must hold `lock`."""
        return replay_errors.describe_owed(next(iter(self.requests.owed.values())), self.reruns.succeeded)

    async def disagree(self, error: replay_errors.Disagreement, is_binding: bool, blocking: bool) -> None:
        """Handles a reply that contradicts the recorded reply.

        The attempt fails if `is_binding` is true, which means that every replay has to repeat the recorded reply.
        Otherwise the method only warns, once per run, because an older history may contradict itself.
        """
        if is_binding:
            await self.fail(error, blocking)
        if not self._warned_of_disagreement:
            self._warned_of_disagreement = True
            self.warn(str(error))

    def _should_propagate(self, error: BaseException) -> bool:
        """Reports whether the attempt ends with the handler's `error`, rather than with a suspension or another error."""
        if self.undo_error is not None and isinstance(error, Exception):
            return error is self.undo_error
        return not self.park or is_permanent(error)

    def replay(self) -> Replay:
        """Returns the Replay of the running event loop, and creates it if needed.

        A `def` handler may start its own loops.
        """
        loop = asyncio.get_running_loop()
        if not self._replays or loop not in self._replays:
            root = self._root if self._root is not None and self._root.get_loop() is loop else None
            replay = Replay(self, root)
            with self.lock:
                self._replays = {each: r for each, r in (self._replays or {}).items() if not each.is_closed()} | {loop: replay}
                self.keepable &= threading.get_ident() == self.thread  # waits on several threads have no recorded order
        return self._replays[loop]

    def notify(self) -> None:
        """Wakes the waiting threads and event loops, so that they check their conditions again."""
        with self.lock:
            self.lock.notify_all()
        self._request_turns()

    def _request_turns(self) -> None:
        for loop, replay in (self._replays or {}).items():
            if asyncio._get_running_loop() is loop:
                replay.request_turn()
            else:
                with contextlib.suppress(RuntimeError):  # the loop is closed
                    loop.call_soon_threadsafe(replay.request_turn)

    def check(self, kind: str, name: str) -> None:
        """Raises if a step or a wait has an invalid name, or is not allowed at this point of the handler."""
        self.check_name(name)
        if inside.get() == VALIDATOR:
            raise Permanent(f"{name!r} is inside {VALIDATOR}, which a replay skips: put steps and waits before validate")
        if inside.get() and inside.get() in self.leaves:
            self.leaves[inside.get()] = False
            raise NotALeaf
        if kind != RUN and inside.get():
            raise Permanent(f"{name!r} waits inside of step {inside.get()!r}: wait between steps")
        self.check_not_unwinding()

    def check_name(self, name: str) -> None:
        """Raises Permanent for a name that the masters would reject."""
        try:
            size = len(name.encode())
        except UnicodeEncodeError:
            raise Permanent(f"{_ANY_NAME} has no lone surrogates, got {name!r}") from None
        if not 1 <= size <= MAX_NAME:
            raise Permanent(f"{_ANY_NAME} has 1 to {MAX_NAME} bytes, got {size}")
        if not name.isprintable() and any(c < " " or c == "\x7f" for c in name):
            raise Permanent(f"{_ANY_NAME} has no control characters, got {name!r}")

    def check_not_unwinding(self) -> None:
        """Raises Parked if a suspension is already ending the handler, so that cleanup code cannot start new work."""
        if self.history and self.park and (threading.get_ident() in self.suspension.unwinding or self.suspension.discarded):
            raise Parked(self.park)  # the caller is in a `finally` block, or has caught Parked

    def take(self, kind: str, name: str) -> None:
        """Checks and claims the name of a step or a wait.

        A second use of the name raises Permanent, because the second step would get the result of the first step.
        """
        self.check(kind, name)
        with self.lock:
            self.claim(kind, name)

    def claim(self, kind: str, name: str) -> None:
        """Claims a name that has already passed `check`. The caller must hold `lock`."""
        history, key = self.history, (kind, name, 0)
        if key in history.used:
            raise Permanent(f"step {name!r} is used twice in one attempt")
        history.used.add(key)
        history.asked.add(key)
        self.lock.notify_all()

    def reserve(self, name: str, count: int) -> None:
        """Reserves `count` entries in the history, or raises Permanent if the history is full.

        Call this method before the steps or waits have any effect.
        """
        history = self.history
        with self.lock:
            limit = history.size.exceeded(history.count + count)
            if limit and not self.compensating:
                raise Permanent(f"step {name!r} was not started: a task can have {limit}; continue with a restart")
            history.count += count

    @contextlib.contextmanager
    def running_step(self, name: str, is_rerun: bool = False) -> Iterator[None]:
        """Counts a step as running during the `with` block, which prevents a suspension.

        `is_rerun` is true if a failed step runs again to reproduce its error (see reruns.py). Later results are then
        held back until the block ends.
        """
        with self.lock:
            self.running += 1
            barrier = self.reruns.barrier(name, self.requests.owed.values()) if is_rerun else None
            if barrier is not None:
                self.unconfirmed[name] = barrier
        try:
            if self.suspension.kept:  # only blocking code gets here, because async code has already awaited its turn
                finish(self.await_attempt(blocking=True))
            yield
        finally:
            with self.lock:
                self.running -= 1
                self.unconfirmed.pop(name, None)
                self.lock.notify_all()
            self._request_turns()

    @contextlib.contextmanager
    def suspending_promptly(self) -> Iterator[None]:
        """Surrounds a wait that is certain to finish soon.

        Its suspension does not wait for the I/O of other branches.
        """
        _ = self.history  # reading the property creates the lock
        with self.lock:
            self.catching_up += 1
        try:
            yield
        finally:
            with self.lock:
                self.catching_up -= 1

    def record(self, step: Json) -> tuple[Json, Future[str]]:
        """Sends a step to the masters.

        Returns the step with its position added, and the future of the masters' response.
        """
        with self.lock:  # the lock makes the masters receive the steps in the order of their positions
            history = self.history
            history.recorded += 1
            position = self.unconfirmed[step["name"]] = len(history.steps) + history.recorded
            if decoded_size(step["result"]) > DEFAULT_SIZE:
                step = {**step, "result_blob": ""}  # the worker uploads the result, and sets the reference
            history.size.add(step)
            if concurrent := history.failed - history.failed_before.pop(step["name"], history.failed):
                step = {**step, "concurrent_failures": concurrent}
            history.failed += "error" in step
            return {**step, "position": position}, self.attempt.record(step)

    @property
    def stale(self) -> bool:
        """Whether it is time to ask the masters if any waits have finished while the attempt was running steps."""
        return self.history.recorded > 0 and time.monotonic() - self.history.began > WAIT_CHECK_INTERVAL

    def first_unconfirmed(self) -> int:
        """Returns the position of the earliest step that the masters have not confirmed.

        Later results have to wait for it.
        """
        with self.lock:
            return min(self.unconfirmed.values(), default=sys.maxsize)

    def confirm(self, name: str, answer: str) -> None:
        """Passes the masters' response to check_recorded, and then counts the step as progress of the task."""
        self.check_recorded(name, answer)
        self.attempt._advanced = True

    def check_recorded(self, name: str, answer: str) -> None:
        """Raises the matching error unless the masters' response confirms that they have recorded the entry `name`."""
        if answer == "STEP_VOID":
            self.attempt.stop("lost")
            raise Stopped(self.attempt.stopping)
        if answer == "STEP_FULL":
            raise Permanent("the task has reached its limit on the number or size of steps")
        if answer == "STEP_OTHER":
            raise Permanent(f"step {name!r} is recorded with another result")
        if answer.startswith(REJECTED):
            raise Permanent(f"step {name!r} was {answer}")
        if answer != "STEP_RECORDED":
            raise TaskraftError(f"step {name!r} is not recorded: {answer}")

    def result(self, answer: Future[str]) -> str:
        """Blocks until the masters respond, and returns the response.

        Raises Stopped if the attempt has to stop first.
        """
        # While a saga is open, wait longer before stopping. The attempt's report must not reach the masters before a
        # step that the saga may have to compensate.
        patient_until = time.monotonic() + allowance.REPORT_MARGIN * self.has_sagas
        while True:
            try:
                return answer.result(0.25)
            except TimeoutError:
                if answer.done():
                    return answer.result()
            # A graceful shutdown leaves enough time for the response.
            if time.monotonic() >= patient_until and self.attempt.stopping != "draining":
                self.attempt.check()

    @contextlib.contextmanager
    def holding_results(self, holds: bool) -> Iterator[None]:
        """Withholds results from the other branches on this event loop during the `with` block, if `holds` is true."""
        if not holds:
            yield
            return
        replay = self.replay()
        replay.result_holds += 1
        try:
            yield
        finally:
            replay.result_holds -= 1
            replay.request_turn()

    async def ask(self, request: Json, blocking: bool) -> Json:
        """Sends one of the requests in _worker/workflow_requests.py, and returns the response.

        No other branch on the event loop receives a result until the response arrives.
        """
        answer = self.attempt.record(request)
        with self.holding_results(not blocking):
            text = self.result(answer) if blocking else await asyncio.wrap_future(answer)
        said: Json = json.loads(text)
        if "refused" in said:
            raise (Permanent if said["permanent"] else TaskraftError)(said["refused"])
        return said

    async def has_level(self, level: int, blocking: bool) -> bool:
        """Reports whether the cluster's feature level is at least `level`."""
        known = self.attempt._has_level(level)
        if known is not None:
            return known
        found: int = (await self.ask({"ask": "level", "want": level}, blocking))["level"]
        return found >= level

    def receive(self, match: Match) -> Json:
        """Notes that the handler receives a signal, and returns the signal's step. The caller must hold `lock`."""
        assert match.position is not None
        step = self.history.steps[match.position]
        self.history.receive(match)
        self.history.see(step)
        for index in match.indexes[:-1]:
            skipped = self.history.steps[self.history.positions[SIGNAL, match.wait.name, index]]
            if not skipped.get("error"):  # a skipped timeout belongs to a cancelled wait, and does not count
                self.consumed.add(skipped["name"] + skipped.get("request_id", ""), decoded_size(skipped.get("result", "")), 0)
        self.log_skipped([match])
        return step

    def consume(self, text: str, payload_bytes: int = 0, result_bytes: int = 0) -> None:
        """Counts a received entry towards the history's size limits, and warns if the history is nearly full.

        Entries inside a step do not count, because a replay does not reach them.
        """
        if inside.get():
            return
        with self.lock:
            self.consumed.add(text, payload_bytes, result_bytes)
            warns = self.consumed.reaches(3 / 4) and task_warnings.is_new(self.attempt, NEARLY_FULL)
        if warns:
            self.warn(NEARLY_FULL)

    def should_restart(self) -> bool:
        """Reports whether the handler has consumed so much of its history that it should restart here."""
        return self._history is not None and self.consumed.calls_for_restart(bool(self.requests.unreplied))

    def log_skipped(self, matches: list[Match]) -> None:
        """Logs one warning for each signal that these waits could not decode."""
        for match in matches:
            name = match.wait.name
            for index, why in match.wait.values.items():
                if not isinstance(why, ValueError):
                    continue
                signal = self.history.steps[self.history.positions[SIGNAL, name, index]]
                is_rejected = match.wait.takes_unreadable and signal.get("request_id")
                subject = f"{'rejected request' if is_rejected else 'skipped signal'} {name!r} number {index + 1}"
                if task_warnings.is_new(self.attempt, f"{subject} {signal.get('time')}"):  # a restart uses the numbers again
                    self.warn(f"{subject}, which cannot be decoded: {why}")

    def warn(self, text: str) -> None:
        """Writes a line to the task's output and to the worker's log."""
        self.attempt.write(text + "\n")
        log.warning("task %d: %s", self.attempt.task, text)

    async def _conclude(self, blocking: bool) -> NoReturn:
        """Ends an attempt whose handler was suspended or aborted, or whose compensation has failed.

        Raises the stored error if there is one. Otherwise it stores the suspension's report in `failure`, and raises
        Parked.
        """
        if self.undo_error is not None:
            self.failure = None
            raise self.undo_error
        if self.error is not None:
            raise self.error
        if not blocking and self._replays and (background_request := self.replay().background_request) and not background_request.done():
            await asyncio.wait([background_request])
        self.failure = self.failure or await self.suspension.report(blocking)
        raise Parked(self.park or {})
