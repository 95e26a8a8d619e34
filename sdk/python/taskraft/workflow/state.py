"""One attempt of a workflow: its limits, its requests to the masters, and its suspension.

Each operation is one coroutine for both kinds of handler. With blocking it never suspends, and
twins.finish runs it.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Collection, Iterator
from concurrent.futures import Future, wait
from typing import TYPE_CHECKING, Any, NoReturn

from ..errors import Parked, Permanent, Stopped, TaskraftError
from ..feature import WORKFLOWS
from ..twins import finish
from .block import Compensating, block_of
from .branches import Task, inside, of_attempt, track_tasks
from .history import BACKOFF, CALL, MAX_NAME, RUN, SIGNAL, SLEEP, History, Json, Key, Match, SignalWait, key_of, park_of, size_of
from .replay import Replay

if TYPE_CHECKING:
    from ..sealed import Keys
    from ..worker.attempt import Attempt

log = logging.getLogger("taskraft")

MAX_STEPS = {False: (1000, 1 << 20), True: (20_000, 2 << 20)}  # and bytes, by has_workflows
MAX_STARTS = 1000  # waits in one request
MAX_START_BYTES = 768 << 10
MAX_REPORTED_BYTES = 192 << 10  # of the waits in a report, which shares its request with others
STALE = 1.0  # seconds. Each look at the waits costs a replay, so quick steps share one.


def current() -> Steps:
    """Returns the steps of the running handler."""
    try:
        return of_attempt.get()
    except LookupError:
        raise LookupError("steps belong to a task: no handler runs here") from None


class Steps:
    """The workflow state of one attempt. Many threads may use it.

    Most handlers have no steps, so attributes start as class defaults.
    """

    keys: Keys | None = None  # of the task: they seal what it records
    park: Json | None = None  # a wait that the handler is suspended for
    failure: Json | None = None  # the fields of the report that suspends or restarts the task
    error: BaseException | None = None  # with which the attempt fails instead
    undo_error: Exception | None = None  # of a compensation: the attempt fails with it, whatever the handler does
    running = 0  # steps whose functions run
    cancelled_root = False
    marking: tuple[int, Future[str]] | None = None  # the latest marker: History.failures then, and the answer
    _root: Task | None = None
    _thread = 0  # of the handler
    _tasks: set[Task] | None = None  # that the handler has created before its first step
    _replays: dict[asyncio.AbstractEventLoop, Replay] | None = None
    _history: History | None = None
    _making = threading.Lock()

    def __init__(self, attempt: Attempt) -> None:
        self.attempt = attempt

    @property
    def history(self) -> History:
        """The steps and waits. lock guards it."""
        if self._history is None:
            with self._making:
                if self._history is None:
                    self.lock = threading.Condition()
                    self.unconfirmed: dict[str, int] = {}  # positions of steps that are being recorded
                    self._recorded = 0
                    self._since = time.monotonic()
                    self._parked_threads = {self._thread}
                    self._signals: list[Match] = []
                    self._skipped: set[tuple[str, int]] = set()
                    self._history = History(self.attempt.assignment)
        return self._history

    def run_sync(self, handler: Callable[..., Any], args: Any, kwargs: Any) -> Any:
        """Calls a `def` handler. Raises Parked, with failure set, if the task is to be suspended."""
        self._thread = threading.get_ident()
        try:
            value = handler(*args, **kwargs)
            if not self.park and self.undo_error is None:
                return value
        except BaseException as e:
            if isinstance(e, Exception) and self.running:  # on other threads: see Replay.drain
                with self.lock:
                    self.lock.wait_for(lambda: not self.running)
            if self._prevails(e):
                raise
        finish(self._conclude(blocking=True))

    async def run(self, handler: Awaitable[Any]) -> Any:
        """Awaits an `async def` handler, like run_sync."""
        self._thread = threading.get_ident()
        root = self._root = asyncio.current_task()
        assert root is not None
        track_tasks(root.get_loop())
        try:
            try:
                value = await handler
            except Exception:
                if self._replays:
                    await self.replay().finish_sagas()
                raise
            if self._replays:
                await self.replay().finish_sagas()
            if not self.park and self.undo_error is None:
                return value
        except BaseException as e:
            if isinstance(e, Exception) and self._history is not None:
                await self.replay().drain()
            if self._prevails(e):
                raise
        finally:
            if self._replays and (replay := self._replays.get(root.get_loop())):
                replay.close()
            if self.cancelled_root and sys.version_info >= (3, 11):
                root.uncancel()
        await self._conclude(blocking=False)

    def _prevails(self, error: BaseException) -> bool:
        """Reports whether the attempt ends with what the handler has raised."""
        if self.undo_error is not None and isinstance(error, Exception):
            return error is self.undo_error
        return not self.park or isinstance(error, Permanent)

    def adopt(self, task: Task) -> None:
        """Notes an asyncio task that the handler has created."""
        if self._replays and (replay := self._replays.get(task.get_loop())):
            replay.branches.add(task)
            return
        if self._tasks is None:
            self._tasks = set()
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def replay(self) -> Replay:
        """Returns the Replay of the running loop, which a `def` handler may have started itself."""
        loop = asyncio.get_running_loop()
        if self._replays is None:
            self._replays = {}
        if loop not in self._replays:
            root = self._root if self._root is not None and self._root.get_loop() is loop else None
            replay = self._replays[loop] = Replay(self, root)
            track_tasks(loop)
            for task in asyncio.all_tasks(loop) if root is None else (root, *(self._tasks or ())):
                if task.get_loop() is loop:
                    replay.branches.add(task)
        return self._replays[loop]

    def check(self, kind: str, name: str) -> None:
        """Rejects a step or a wait that cannot be made here."""
        size = len(name.encode())
        if not 1 <= size <= MAX_NAME:
            raise Permanent(f"a step's name has 1 to {MAX_NAME} bytes, got {size}")
        if not name.isprintable() and any(c < " " or c == "\x7f" for c in name):
            raise Permanent(f"a step's name has no control characters, got {name!r}")
        if kind != RUN and inside.get():
            raise Permanent(f"{name!r} waits inside of step {inside.get()!r}: wait between steps")
        if self.history and self.park and threading.get_ident() in self._parked_threads:
            raise Parked(self.park)  # from a `finally`, or the handler has caught Parked

    def take(self, kind: str, name: str) -> None:
        """Claims a name. If it were used twice, the second step would get the first one's result."""
        self.check(kind, name)
        with self.lock:
            if (kind, name, 0) in self.history.used:
                raise Permanent(f"step {name!r} is used twice in one attempt")
            self.history.used.add((kind, name, 0))

    async def reserve(self, name: str, count: int, blocking: bool) -> None:
        """Makes room for more steps or waits, before any of them has an effect."""
        history = self.history
        most, most_bytes = MAX_STEPS[False]
        if history.count + count > most or history.size >= most_bytes:
            most, most_bytes = MAX_STEPS[await self.has_workflows(blocking)]
        with self.lock:
            if history.count + count > most or history.size >= most_bytes:
                limit = f"a task can have {most} steps and {most_bytes >> 20} MiB of results"
                raise Permanent(f"step {name!r} was not started: {limit}; continue with a restart")
            history.count += count

    @contextlib.contextmanager
    def doing(self, name: str) -> Iterator[None]:
        """Keeps the handler from being suspended while a step runs."""
        with self.lock:
            self.running += 1
        try:
            yield
        finally:
            with self.lock:
                self.running -= 1
                self.unconfirmed.pop(name, None)
                self.lock.notify_all()
            for loop, replay in list((self._replays or {}).items()):
                if asyncio._get_running_loop() is loop:
                    replay.poke()
                elif not loop.is_closed():
                    loop.call_soon_threadsafe(replay.poke)

    def record(self, step: Json) -> tuple[Json, Future[str]]:
        """Has the masters record a step. Returns it with its position, and their answer."""
        with self.lock:  # so that the masters get the steps in the order of their positions
            self._recorded += 1
            position = self.unconfirmed[step["name"]] = len(self.history.steps) + self._recorded
            history = self.history
            history.size += size_of(step)
            if concurrent := history.failed - history.failed_before.pop(step["name"], history.failed):
                step = {**step, "concurrent_failures": concurrent}
            history.failed += "error" in step
            return {**step, "position": position}, self.attempt.record(step)

    @property
    def stale(self) -> bool:
        """Whether the attempt has run steps for so long that its waits may have ended unnoticed."""
        return self._recorded > 0 and time.monotonic() - self._since > STALE

    def first_unconfirmed(self) -> int:
        """Returns the position of the earliest step that the handler cannot be given yet."""
        with self.lock:
            return min(self.unconfirmed.values(), default=sys.maxsize)

    def confirm(self, name: str, answer: str) -> None:
        """Raises what the masters' answer to a step means, unless it is recorded."""
        if answer == "STEP_VOID":
            self.attempt.stop("lost")
            raise Stopped(self.attempt.stopping)
        if answer == "STEP_FULL":
            raise Permanent("the task has reached its limit on the number or size of steps")
        if answer == "STEP_OTHER":
            raise Permanent(f"step {name!r} is recorded with another result")
        if answer != "STEP_RECORDED":
            raise TaskraftError(f"step {name!r} is not recorded: {answer}")

    def result(self, answer: Future[str]) -> str:
        """Blocks for an answer of the masters."""
        while not wait([answer], 0.25).done:
            if self.attempt.stopping != "draining":  # then there is still time for it
                self.attempt.check()
        return answer.result()

    async def ask(self, request: Json, blocking: bool) -> Json:
        """Makes one of the requests in worker/requests.py."""
        answer = self.attempt.record(request)
        said: Json = json.loads(self.result(answer) if blocking else await asyncio.wrap_future(answer))
        if "refused" in said:
            raise (Permanent if said["permanent"] else TaskraftError)(said["refused"])
        return said

    async def has_workflows(self, blocking: bool) -> bool:
        """Reports whether the cluster has feature level 4."""
        link = self.attempt.link
        if link is not None and link.recorder.requests.level >= WORKFLOWS:
            return True
        level: int = (await self.ask({"ask": "level"}, blocking))["level"]
        return level >= WORKFLOWS

    async def need_workflows(self, feature: str, blocking: bool) -> None:
        """Fails permanently if the cluster lacks a feature."""
        if not await self.has_workflows(blocking):
            how = "upgrade the masters and run taskraft cluster finalize"
            raise Permanent(f"{feature} needs feature level {WORKFLOWS}: {how}")

    async def admit(self, keys: Collection[Key], blocking: bool) -> None:
        """Notes the waits of a saga, and ends a branch that must not continue because its saga has failed."""
        block = block_of.get()
        if block is None or inside.get():
            return
        with self.lock:
            for each in block.outwards():
                each.waits.update(keys)
        if self.history.compensates and not blocking:  # the replay first has to find all compensations
            await self.replay().turn(len(self.history.steps))
        if block.closed:
            raise Compensating

    async def catch_up(self, name: str, note: str, blocking: bool) -> None:
        """Suspends the task for a moment: the masters get its cancels, and it gets the waits that have ended."""
        with self.lock:
            key = self.history.fresh_marker(SLEEP, name, note)
        await self.wait(name, [park_of(key) | {"patience": "0s"}], blocking)

    async def apply_cancels(self, name: str, blocking: bool) -> None:
        """Catches up if the handler has cancelled a child task.

        The child must not run on beside a step that undoes its work, and it may have succeeded meanwhile.
        """
        with self.lock:
            cancelled = any(key[0] == CALL for key in self.history.cancels)
        if cancelled and not inside.get():
            await self.catch_up(name, "after cancelling", blocking)

    async def wait(self, name: str, parks: list[Json], blocking: bool) -> list[Json]:
        """Starts sleeps, backoffs or calls, and returns their steps once all of them have ended."""
        history, keys = self.history, [key_of(p) for p in parks]
        missing = {k: p for k, p in zip(keys, parks, strict=True) if k not in history.positions}
        if not missing:
            position = max((history.positions[k] for k in keys), default=0)
            done = [history.steps[history.positions[k]] for k in keys]
            if not blocking:
                await self.replay().turn(position)
            for step in done:
                history.see(step)
            return done
        try:
            await self.admit(missing, blocking)
            new = {k: p for k, p in missing.items() if k not in history.open}
            await self.reserve(name, len(new), blocking)
            with self.lock:
                history.starts.update(new)
            if blocking:
                await self._suspend_thread([next(iter(missing))], [])
            await self.replay().block(next(iter(missing)))
        except asyncio.CancelledError:
            if not self.park and not self.attempt.stopping:
                with self.lock:
                    for key in missing:
                        history.cancel(key)
            raise
        raise AssertionError("a wait has ended within an attempt")

    async def signal(self, wait: SignalWait, blocking: bool) -> Json:
        """Returns the step of the next signal that can be decoded, or of the timeout."""
        history = self.history
        wait.made = history.seen
        if blocking or self.replay().alone:
            with self.lock:
                (match,) = history.match([wait])
                if match.position is not None:
                    self.receive(match)
                    return history.steps[match.position]
        try:
            if block_of.get() is not None and history.match([wait])[0].position is None:
                await self.admit([(SIGNAL, wait.name, 0)], blocking)
            if blocking:
                await self._suspend_thread([], [match])
            match = await self.replay().signal(wait)
        except asyncio.CancelledError:
            if not self.park:
                history.cancel((SIGNAL, wait.name, 0))
            raise
        assert match.position is not None
        return history.steps[match.position]

    def receive(self, match: Match) -> None:
        """Notes that the handler gets a signal."""
        assert match.position is not None
        with self.lock:
            self.history.receive(match)
            self.history.see(self.history.steps[match.position])
        self._log_skipped(match)

    def _log_skipped(self, match: Match) -> None:
        name = match.wait.name
        for index, why in match.wait.values.items():
            if isinstance(why, ValueError) and (name, index) not in self._skipped:
                self._skipped.add((name, index))
                self.warn(f"skipped signal {name!r} number {index + 1}, which cannot be decoded: {why}")

    def warn(self, text: str) -> None:
        """Writes a line to the task's output and to the worker's log."""
        self.attempt.write(text + "\n")
        log.warning("task %d: %s", self.attempt.task, text)

    async def _suspend_thread(self, keys: list[Key], signals: list[Match]) -> NoReturn:
        if self.running:
            await self.flush(blocking=True)
        with self.lock:
            self.lock.wait_for(lambda: not self.running or bool(inside.get()))
            self._parked_threads.add(threading.get_ident())
            self.suspend(keys, signals)
        raise Parked(self.park or {})

    def suspend(self, keys: list[Key], signals: list[Match]) -> None:
        """Decides that the attempt ends with a suspension."""
        with self.lock:
            self._signals += signals
            kind, name, _ = keys[0] if keys else key_of(signals[0].park)
            self.park = self.park or {"kind": kind, "name": name}
        for match in signals:
            self._log_skipped(match)

    def restart(self, restart: Json) -> NoReturn:
        """Ends the attempt with a restart."""
        self.failure = {"restart": {**restart, "received": self.history.received()}}
        self.park = {"kind": "STEP_RESTART", "name": "restart"}
        raise Parked(self.park)

    async def flush(self, blocking: bool) -> None:
        """Starts waits while the attempt continues, if the feature level allows it."""
        history = self.history
        if not history.starts or not await self.has_workflows(blocking):
            return
        while history.starts:
            with self.lock:
                start = _fitting(list(history.starts.values()), MAX_START_BYTES)
                history.open.update({key_of(p): history.starts.pop(key_of(p)) for p in start})
            try:
                said = await self.ask({"ask": "waits", "start": start}, blocking)
                self.confirm("", said.get("outcome", ""))
            except BaseException:
                with self.lock:  # sending them again does no harm
                    history.starts.update({key_of(p): history.open.pop(key_of(p)) for p in start})
                raise
            if said.get("deferred"):  # the masters have no room for more child tasks, so a later attempt starts them
                with self.lock:
                    calls = [key for key, park in history.starts.items() if "call" in park]
                    history.open.update({key: history.starts.pop(key) for key in calls})

    async def _conclude(self, blocking: bool) -> NoReturn:
        """Works out the report of a handler that was suspended, or has left a saga unfinished."""
        if self.undo_error is not None:
            self.failure = None
            raise self.undo_error
        if self.error is not None:
            raise self.error
        self.failure = self.failure or await self._suspension(blocking)
        raise Parked(self.park or {})

    async def _suspension(self, blocking: bool) -> Json:
        history = self.history
        if not blocking and (flushing := [r.flushing for r in (self._replays or {}).values() if r.flushing]):
            await asyncio.wait(flushing)
        if len(_fitting(list(history.starts.values()), MAX_REPORTED_BYTES)) < len(history.starts):
            await self.flush(blocking)
        history.await_signals(self._signals)  # a wait that gets a new timer is started together with its cancel
        start = list(history.starts.values())
        plain = bool(start) and start[0]["kind"] != BACKOFF and not _NEWER_FIELDS & start[0].keys()
        if plain and len(start) == 1 and not history.open and not history.cancels:
            return {"park": start[0]}
        if not plain:
            await self.need_workflows("waiting for a second signal of one name", blocking)
        elif not await self.has_workflows(blocking):
            self.warn(f"several waits at once need feature level {WORKFLOWS}: they take turns, in order")
            return {"park": start[0]}
        return {"suspend": {"start": start, "cancel": [park_of(key) for key in history.cancels]}}


_NEWER_FIELDS = {"index", "group", "no_inherit"}  # fields of a wait


def _fitting(parks: list[Json], room: int) -> list[Json]:
    """Returns the waits that fit into one request."""
    for i, park in enumerate(parks):
        room -= len(json.dumps(park))
        if i == MAX_STARTS or (i and room < 0):
            return parks[:i]
    return parks
