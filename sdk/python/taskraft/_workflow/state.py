"""One run of a handler: its limits, its requests to the masters, and its end.

Each operation is one coroutine for both kinds of handler. With blocking it never suspends, and
twins.finish runs it.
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
from .history_usage import NEARLY_FULL, Consumed
from .idle import Task, has_just_scheduled
from .matching import CallMatcher
from .pending_requests import RequestsInHand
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

REJECTED = "rejected: "  # begins the worker's answer to a step whose result can never be uploaded
STALE = 1.0  # seconds. Each look at the waits costs a suspension, so quick steps share one.
_ANY_NAME = "the name of a step, signal or published value"  # the subject of the errors about an invalid name


class NotALeaf(BaseException):
    """Ends the function of a step in Steps.leaves, which has asked for a step or a wait."""


def current() -> Steps:
    """Returns the steps of the running handler."""
    try:
        return cast(Steps, of_attempt.get())
    except LookupError:
        raise LookupError("steps belong to a task: no handler runs here") from None


class Steps:
    """The workflow state of one run of a handler, which can span attempts. Many threads may use it.

    Most handlers have no steps, so attributes start as class defaults.
    """

    keys: Sealing | None = None  # of the task: they seal what it records
    park: Json | None = None  # a wait that the handler is suspended for
    failure: Json | None = None  # the fields of the report that suspends or restarts the task
    error: BaseException | None = None  # with which the attempt fails instead
    undo_error: Exception | None = None  # of a compensation: the attempt fails with it, whatever the handler does
    barred: Exception | None = None  # why a step on another thread was not started. The handler cannot succeed without it.
    failed_steps: FailedSteps | None = None
    unstarted: Unstarted | None = None
    running = 0  # steps whose functions run
    compensating = 0  # sagas. A limit may be what has failed them, so they use the slack that masters leave beyond it
    catching_up = 0  # branches inside suspending_promptly
    keepable = False  # the handler could continue after a suspension as a replay would
    thread = 0  # of the handler
    receipts: list[Json] | None = None  # of signals, for the completion
    cancelled_root = False
    has_compensated = False  # the task was cancelled, and this run has finished its compensations
    returned = False  # the handler has succeeded
    _warned_of_disagreement = False
    _abandoned: list[str] | None = None  # the calls that the handler has left behind, while they are being collected
    marking: tuple[int, Future[str]] | None = None  # the latest marker: History.failures then, and the answer
    _root: Task | None = None
    _replays: dict[asyncio.AbstractEventLoop, Replay] | None = None
    _history: History | None = None
    _making = threading.Lock()

    def __init__(self, attempt: Running) -> None:
        self.attempt = attempt

    @property
    def history(self) -> History:
        """The steps and waits. lock guards it."""
        if self._history is None:
            with self._making:
                if self._history is None:
                    self.lock = threading.Condition()
                    self.unconfirmed: dict[str, int] = {}  # positions of steps that are being recorded
                    self.suspension = Suspension(self)
                    self.leaves: dict[str, bool] = {}  # steps that must contain no step or wait; False once one has tried
                    self.consumed = Consumed()
                    self.sagas = UnfinishedSagas(self)
                    self.saga_steps = SagaSteps(self.attempt)
                    self.requests = RequestsInHand()
                    history = History(self.attempt.assignment)
                    self.reruns = Reruns(history)
                    self.unrecorded = UnrecordedErrors(history)
                    self.call_matcher = CallMatcher(history)
                    self._history = history
        return self._history

    def follow_unstarted(self) -> Unstarted:
        """Returns unstarted, which is created when the handler first calls an operation without awaiting it at once."""
        _ = self.history  # which creates the lock
        with self.lock:
            if self.unstarted is None:
                self.unstarted = Unstarted()
            return self.unstarted

    async def check_awaited(self, blocking: bool) -> None:
        """Stops the task if the handler has dropped an operation without awaiting it."""
        if self.unstarted and (error := self.unstarted.find_dropped()) is not None:
            await self.fail(error, blocking)

    async def _check_all_awaited(self, blocking: bool) -> None:
        """Stops the task if the handler has returned without starting an operation."""
        if self.unstarted is None or self.park or self.attempt._stopping:
            return
        if not blocking:
            await asyncio.sleep(0)  # an asyncio task may be about to start it
        if (error := self.unstarted.find_any()) is not None:
            await self.fail(error, blocking)

    def run_sync(self, handler: Callable[..., Any], args: Any, kwargs: Any) -> Any:
        """Calls a `def` handler. Raises Parked, with failure set, if the task is to be suspended."""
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
            if self.running and self._awaits_running_steps(e):  # on other threads: see Replay.drain
                with self.lock:
                    self.lock.wait_for(lambda: not self.running)
            if self._prevails(e):
                raise
        finish(self._conclude(blocking=True))

    async def run(self, handler: Awaitable[Any]) -> Any:
        """Awaits an `async def` handler, like run_sync."""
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
            if self._prevails(e):
                raise
            e.__traceback__ = None  # frees the handler's variables now, not at the next garbage collection
        finally:
            if self._replays and (replay := self._replays.get(root.get_loop())):
                replay.close()
            if self.cancelled_root:
                root.uncancel()
        await self._conclude(blocking=False)

    def _awaits_running_steps(self, error: BaseException) -> bool:
        """Reports whether steps are recorded before the attempt ends. A retry would repeat them, and a saga could not undo them."""
        return isinstance(error, Exception) or (bool(self.attempt._stopping) and self.has_sagas)

    async def _prepare_success(self, blocking: bool) -> None:
        """Finishes what a handler that has returned still owes."""
        await self._end_if_cancelled(None, blocking)
        if self.barred is not None:
            raise self.barred
        if self.unstarted:
            await self._check_all_awaited(blocking)
        if self.sagas and not self.park and self.undo_error is None:
            await self.sagas.compensate_all(blocking)
        if self._replays and not blocking:
            await self.replay().finish_sagas()
        await self.await_rejections(blocking)
        if not self.park:
            self.undo_error = self.undo_error or self.sagas.find_failed_compensation()

    async def _end_if_cancelled(self, error: BaseException | None, blocking: bool) -> None:
        """Ends the compensating run of a cancelled task with Stopped, so that no middleware sees a success."""
        if not self._has_history or self.history.cancellation is None or self.park or self.attempt.stopping:
            return
        if await self.sagas.end_cancelled_task(error, blocking):
            self.undo_error = self.undo_error or self.sagas.find_failed_compensation()
            if self.undo_error is not None:
                raise self.undo_error
            self.has_compensated = True
            raise Stopped("cancelled") from None

    def explain_timeout(self, block: Block | None, going_on: str) -> Exception | None:
        """Returns the error for a saga that ends although a timeout has cancelled one of its steps. None stands for any saga."""
        if self._history is None or self.park or self.attempt._stopping:
            return None
        with self.lock:
            timeout = self.unrecorded.find_timeout(block)
        if timeout is None or self.went_on() is not None:  # an earlier SDK has gone on from here
            return None
        return timeout.explain(going_on)

    def _check_failure(self, error: BaseException) -> None:
        """Keeps a handler's permanent error from hiding a saga's step that a timeout has cancelled."""
        if is_permanent(error) and (explained := self.explain_timeout(None, "its own error")):
            raise explained from error

    def went_on(self) -> Key | None:
        """Returns what an earlier run did next from the point that this one has reached, unless it began to compensate."""
        with self.lock:
            return self.history.went_on(self.is_sealed_nested)

    def is_sealed_nested(self, step: Json) -> bool:
        """Reports whether an encrypted step was recorded inside another step. Its result contains its content type."""
        if self.keys is None or step["kind"] != RUN:
            return False
        data = base64.b64decode(step.get("result", ""))
        try:
            _, content_type = self.keys.open("result", self.attempt.queue, self.attempt.kind, data, step.get("content_type", ""))
        except ValueError:
            return False
        return content_type.endswith(NESTED)

    def forget_root(self) -> None:
        """Lets go of the handler's finished asyncio task, which would slow down every idle.View until it is collected."""
        self._root = None
        for replay in (self._replays or {}).values():
            replay.root = None

    @property
    def has_sagas(self) -> bool:
        """Whether a saga has neither completed nor compensated."""
        return self._history is not None and bool(self.sagas)

    @property
    def _has_history(self) -> bool:
        return self._history is not None or bool(self.attempt.assignment.get("steps"))

    async def _leave(self, blocking: bool) -> None:
        """Gets a handler that has ended while it was kept an attempt for its report."""
        if not self.attempt._stopping and not self.park:
            await self.awake(blocking)

    async def awake(self, blocking: bool) -> None:
        """Returns when the handler has an attempt, which a kept one has to ask for."""
        if blocking:
            with self.lock:
                self.suspension.wake()
                self.suspension.block()
        elif self.suspension.kept:
            await self.replay().awake()

    def _account_for_signals(self) -> None:
        history = self.history
        receipts = history.receipts()
        if names := [repr(r["name"]) for r in receipts if history.loses_signals(r["name"]) and not r["none_pending"]]:
            self.warn(f"the handler has returned without receiving all signals named {', '.join(names)}: see may_finish")
        self.receipts = receipts

    def _may_leave_calls(self, root: Task) -> bool:
        scheduled = has_just_scheduled(root.get_loop(), self)
        if not self._replays:
            return bool(scheduled)
        return scheduled is not False or self.replay().has_open_wait

    async def _check_calls(self) -> None:
        """Fails the task if nothing has ever awaited one of its calls, including those of asyncio tasks that have yet to start."""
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
        """Notes calls that the running branch makes after the handler has returned."""
        if not names or (self._replays and self.replay().was_awaited):
            return
        if self._abandoned is not None:
            self._abandoned += names
        else:  # the task has already succeeded
            self.warn(f"the child task {names[0]!r} is not started, because the handler has returned: await the asyncio task that calls it")

    def note_error(self, failed: Try, outer: str, error: Exception) -> None:
        """Notes the error of a try that is not recorded. It needs lock."""
        self.failed_steps = self.failed_steps or FailedSteps()
        self.failed_steps.add(failed, outer, error)

    def abort(self, error: BaseException) -> None:
        """Ends the attempt with an error that the handler cannot catch. The caller unwinds the handler."""
        self.error = self.error or error
        self.park = self.park or {"name": ""}

    async def fail(self, error: BaseException, blocking: bool) -> NoReturn:
        """Aborts the attempt, and unwinds the handler."""
        await self.awake(blocking)
        if not blocking:
            await self.replay().fail(error)
        self.abort(error)
        raise Parked(self.park or {})

    async def come_to_rest(self, blocking: bool) -> None:
        """Returns when no step runs, and the other branches have got all results."""
        if blocking:
            with self.lock:
                self.lock.wait_for(lambda: not self.running)
        else:
            await self.replay().at_rest()

    async def await_rejections(self, blocking: bool) -> None:
        """Returns when the handler has repeated the recorded rejections of the requests that it has received.

        It is called before anything new that has an effect. Unchanged code needs only the steps of
        reruns.py to get to a rejection, so the attempt fails if the other branches cannot get there.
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
                await self.replay().hold()

    def _hold_thread(self) -> None:
        """Waits for the progress of other threads. One of them may have the request, and nothing shows whether one has."""
        with self.lock:
            if not self.requests.owed:
                return
            has_progressed = self.lock.wait(self.time_to_reject(allowance.BRIEF))
            is_stuck = not (has_progressed or self.running or self.park or self.is_interrupted)
            if is_stuck and self.requests.owed:
                self.abort(self.owed_error())

    @property
    def is_interrupted(self) -> bool:
        """Whether the handler has been told to stop at once."""
        return self.attempt.stopping not in ("", "draining")

    def time_to_reject(self, seconds: float) -> float:
        """Shortens the seconds that work outside steps gets for an owed rejection, so that the task can stop before its timeout."""
        if self.attempt._dry or self.attempt.inline:
            return min(seconds, allowance.DRY)
        return min(seconds, (self.attempt.deadline - self.history.began) / 2)

    def owed_error(self) -> replay_errors.Disagreement:
        """Describes the oldest rejection that this run has not repeated. It needs lock."""
        return replay_errors.of_owed(next(iter(self.requests.owed.values())), self.reruns.succeeded)

    async def disagree(self, error: replay_errors.Disagreement, is_binding: bool, blocking: bool) -> None:
        """Fails the attempt if the history is binding. An older history may contradict itself, so it gets a warning."""
        if is_binding:
            await self.fail(error, blocking)
        if not self._warned_of_disagreement:
            self._warned_of_disagreement = True
            self.warn(str(error))

    def _prevails(self, error: BaseException) -> bool:
        """Reports whether the attempt ends with what the handler has raised."""
        if self.undo_error is not None and isinstance(error, Exception):
            return error is self.undo_error
        return not self.park or is_permanent(error)

    def replay(self) -> Replay:
        """Returns the Replay of the running loop, which a `def` handler may have started itself."""
        loop = asyncio.get_running_loop()
        if not self._replays or loop not in self._replays:
            root = self._root if self._root is not None and self._root.get_loop() is loop else None
            replay = Replay(self, root)
            with self.lock:
                self._replays = {each: r for each, r in (self._replays or {}).items() if not each.is_closed()} | {loop: replay}
                self.keepable &= threading.get_ident() == self.thread  # waits on several threads have no order
        return self._replays[loop]

    def notify(self) -> None:
        """Has the waiting threads and event loops look at the state again."""
        with self.lock:
            self.lock.notify_all()
        self._poke_loops()

    def _poke_loops(self) -> None:
        for loop, replay in (self._replays or {}).items():
            if asyncio._get_running_loop() is loop:
                replay.poke()
            else:
                with contextlib.suppress(RuntimeError):  # it is closed
                    loop.call_soon_threadsafe(replay.poke)

    def check(self, kind: str, name: str) -> None:
        """Rejects a step or a wait that cannot be made here."""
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
        """Rejects a name that the masters would reject."""
        try:
            size = len(name.encode())
        except UnicodeEncodeError:
            raise Permanent(f"{_ANY_NAME} has no lone surrogates, got {name!r}") from None
        if not 1 <= size <= MAX_NAME:
            raise Permanent(f"{_ANY_NAME} has 1 to {MAX_NAME} bytes, got {size}")
        if not name.isprintable() and any(c < " " or c == "\x7f" for c in name):
            raise Permanent(f"{_ANY_NAME} has no control characters, got {name!r}")

    def check_not_unwinding(self) -> None:
        """Keeps a suspended or dropped handler from starting anything."""
        if self.history and self.park and (threading.get_ident() in self.suspension.unwinding or self.suspension.discarded):
            raise Parked(self.park)  # from a `finally`, or the handler has caught Parked

    def take(self, kind: str, name: str) -> None:
        """Claims a name. If it were used twice, the second step would get the first one's result."""
        self.check(kind, name)
        with self.lock:
            self.claim(kind, name)

    def claim(self, kind: str, name: str) -> None:
        """Is take for a name that has passed check. It needs lock."""
        history, key = self.history, (kind, name, 0)
        if key in history.used:
            raise Permanent(f"step {name!r} is used twice in one attempt")
        history.used.add(key)
        history.asked.add(key)
        self.lock.notify_all()

    def reserve(self, name: str, count: int) -> None:
        """Makes room for more steps or waits, before any of them has an effect."""
        history = self.history
        with self.lock:
            limit = history.size.exceeded(history.count + count)
            if limit and not self.compensating:
                raise Permanent(f"step {name!r} was not started: a task can have {limit}; continue with a restart")
            history.count += count

    @contextlib.contextmanager
    def doing(self, name: str, is_rerun: bool = False) -> Iterator[None]:
        """Keeps the handler from being suspended while a step runs. A rerun also holds back later results."""
        with self.lock:
            self.running += 1
            barrier = self.reruns.barrier(name, self.requests.owed.values()) if is_rerun else None
            if barrier is not None:
                self.unconfirmed[name] = barrier
        try:
            if self.suspension.kept:  # on a thread: an event loop has waited for its turn
                finish(self.awake(blocking=True))
            yield
        finally:
            with self.lock:
                self.running -= 1
                self.unconfirmed.pop(name, None)
                self.lock.notify_all()
            self._poke_loops()

    @contextlib.contextmanager
    def suspending_promptly(self) -> Iterator[None]:
        """Surrounds a wait that surely ends, so that its suspension need not wait for the I/O of other branches."""
        _ = self.history  # which creates the lock
        with self.lock:
            self.catching_up += 1
        try:
            yield
        finally:
            with self.lock:
                self.catching_up -= 1

    def record(self, step: Json) -> tuple[Json, Future[str]]:
        """Has the masters record a step. Returns it with its position, and their answer."""
        with self.lock:  # so that the masters get the steps in the order of their positions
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
        """Whether the attempt has run steps for so long that its waits may have ended unnoticed."""
        return self.history.recorded > 0 and time.monotonic() - self.history.began > STALE

    def first_unconfirmed(self) -> int:
        """Returns the position of the earliest step that the handler cannot be given yet."""
        with self.lock:
            return min(self.unconfirmed.values(), default=sys.maxsize)

    def confirm(self, name: str, answer: str) -> None:
        """Raises what the masters' answer to a step means, unless it is recorded."""
        self.check_recorded(name, answer)
        self.attempt._advanced = True

    def check_recorded(self, name: str, answer: str) -> None:
        """Is confirm for something that is no progress of the task."""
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
        """Blocks for an answer of the masters."""
        # The attempt's report must not overtake a step that a saga may have to compensate.
        patient_until = time.monotonic() + allowance.SLACK * self.has_sagas
        while True:
            try:
                return answer.result(0.25)
            except TimeoutError:
                if answer.done():
                    return answer.result()
            if time.monotonic() >= patient_until and self.attempt.stopping != "draining":  # then there is still time for it
                self.attempt.check()

    @contextlib.contextmanager
    def holding_results(self, holds: bool) -> Iterator[None]:
        """Keeps the other branches on this event loop from getting results, if holds is true."""
        if not holds:
            yield
            return
        replay = self.replay()
        replay.asking += 1
        try:
            yield
        finally:
            replay.asking -= 1
            replay.poke()

    async def ask(self, request: Json, blocking: bool) -> Json:
        """Makes one of the requests in _worker/workflow_requests.py. No result overtakes a branch that awaits the answer."""
        answer = self.attempt.record(request)
        with self.holding_results(not blocking):
            text = self.result(answer) if blocking else await asyncio.wrap_future(answer)
        said: Json = json.loads(text)
        if "refused" in said:
            raise (Permanent if said["permanent"] else TaskraftError)(said["refused"])
        return said

    async def has_level(self, level: int, blocking: bool) -> bool:
        """Reports whether the cluster has a feature level."""
        known = self.attempt._has_level(level)
        if known is not None:
            return known
        found: int = (await self.ask({"ask": "level", "want": level}, blocking))["level"]
        return found >= level

    def receive(self, match: Match) -> Json:
        """Notes that the handler gets a signal, and returns its step. It needs lock."""
        assert match.position is not None
        step = self.history.steps[match.position]
        self.history.receive(match)
        self.history.see(step)
        for index in match.indexes[:-1]:
            skipped = self.history.steps[self.history.positions[SIGNAL, match.wait.name, index]]
            if not skipped.get("error"):  # such a timeout belongs to a wait that was given up
                self.consumed.add(skipped["name"] + skipped.get("request_id", ""), decoded_size(skipped.get("result", "")), 0)
        self.log_skipped([match])
        return step

    def consume(self, text: str, payload_bytes: int = 0, result_bytes: int = 0) -> None:
        """Counts an entry that the handler gets. It leaves out those inside a step, which a replay does not reach."""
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
        """Warns, once each, of the signals that these waits could not decode."""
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
        """Works out the report of a handler that was suspended, or has left a saga unfinished."""
        if self.undo_error is not None:
            self.failure = None
            raise self.undo_error
        if self.error is not None:
            raise self.error
        if not blocking and self._replays and (errand := self.replay().errand) and not errand.done():
            await asyncio.wait([errand])
        self.failure = self.failure or await self.suspension.report(blocking)
        raise Parked(self.park or {})
