"""The life of a worker."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import logging
import os
import signal
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from types import FrameType, MappingProxyType
from typing import Any

from .._client import frameworks
from .._client.client import Client, client
from .._client.limits import to_count
from .._client.task import Task, registry
from .._core.convert import to_dict, to_json, to_list, to_number, to_text, to_worker_labels
from .._core.durations import Duration, to_seconds
from .._core.per_process import this_process
from .._handler import hooks
from .._transport.background import Threads, in_background, serve_handlers
from .._transport.version_check import TooOld
from .._workflow.context import process_handlers
from ..errors import HandlerStuck, TaskraftError
from . import logs
from .attempt import Attempt
from .handler import log_failure
from .health import Health, HealthServer, parse_address
from .identity import Identity, queues_of
from .kept import KeptLimits
from .lanes import Loop, ThreadLane
from .link import Link
from .processes import Limits, Processes
from .report import Report, failed, released
from .schedules import Declarer, muted
from .signals import handled
from .sizes import parse_size
from .snooze_loops import SnoozeCounter
from .stream import STUCK
from .stuck import is_stuck, run_hooks_within, skip_threads_at_exit
from .subprocesses import Leftovers
from .supervision import supervised
from .table import Slots
from .waiting_slots import WaitingSlots

log = logging.getLogger("taskraft")

STOP_GRACE = 5.0  # seconds for handlers that were told to stop
UNWIND_TIME = 1.0  # seconds for the cleanup of handlers that were interrupted
BLOCKED_PAUSE = 0.75  # seconds without tasks after each tick that finds the event loop blocked

_threads = Threads("taskraft-worker", 4096)  # start and stop workers for an event loop


class Worker:
    """Runs tasks: all that this process knows, or those that are given.

    slots is how many run at once; 0 means one per CPU. queues are names with weights; without any
    it takes those that its tasks are submitted to. has is what its tasks share, as
    {"gpu": 2, "mem": "64GiB"}. start and stop are for programs that do something else, too; run is
    all of it, until SIGTERM. With `async with` its `async def` handlers run on the caller's event
    loop. max_kept is how many handlers of suspended workflows stay alive, so that they need no
    replay; 0 keeps none. max_kept_bytes limits the total size of their payloads, histories and
    buffered output.

    queue_slots, such as {"video": 2}, is the most slots that the tasks of a queue may occupy in this
    worker. Below feature level 8, a worker with queue_slots, or with a task that has max_running or
    rate, takes no tasks and raises Refused.

    health_addr, such as ":8080", serves /livez and /readyz. With exit_when_stuck, the worker shuts
    down and raises HandlerStuck once a handler has not returned that long after it was told to stop.

    A schedule of @taskraft.periodic stops firing when its declaration leaves the code. With app, the
    name of the application, it also stops when its whole task does. start raises for a schedule
    that the masters reject.

    The other options are for handlers with process=True. A pool process imports setup_modules
    first, and is replaced after max_tasks_per_process tasks or when it holds more than
    max_memory_per_process, such as "512MiB". kill_grace is how long a handler that has to
    stop, and the programs that it has started, get before they are killed.
    """

    def __init__(
        self,
        *tasks: Task[Any, Any],
        slots: int = 0,
        queues: Mapping[str, int] | None = None,
        id: str = "",
        labels: Mapping[str, str] | None = None,
        drain_timeout: Duration = 30.0,
        exit_when_done: bool = False,
        client: Client | None = None,
        has: Mapping[str, int | str] | None = None,
        setup_modules: Sequence[str] = (),
        max_tasks_per_process: int = 0,
        max_memory_per_process: int | str = 0,
        kill_grace: Duration = 5.0,
        max_kept: int = 1000,
        max_kept_bytes: int | str = "64MiB",
        health_addr: str = "",
        exit_when_stuck: Duration | None = None,
        app: str = "",
        queue_slots: Mapping[str, int] | None = None,
    ) -> None:
        self._app = to_text(app or "", "app")
        self._declarer: Declarer | None = None
        self._health_addr = to_text(health_addr or "", "health_addr")
        if self._health_addr:
            parse_address(self._health_addr)
        self._health_server: HealthServer | None = None
        self._exit_when_stuck = 0.0 if exit_when_stuck is None else to_seconds(exit_when_stuck, "exit_when_stuck")
        if not self._exit_when_stuck >= 0:
            raise ValueError(f"exit_when_stuck: got {exit_when_stuck!r}, want a positive duration, or 0 to turn it off")
        self._stuck_error: HandlerStuck | None = None
        self._ended_stuck = False  # the shutdown that _stuck_error began is over
        self._max_kept_bytes = parse_size(max_kept_bytes)
        if self._max_kept_bytes <= 0:
            raise ValueError(f"max_kept_bytes: got {max_kept_bytes!r}, want a size such as 64MiB")
        max_kept = to_number(max_kept, "max_kept")
        if max_kept < 0:
            raise ValueError(f"max_kept: got {max_kept}, want 0 or more")
        if isinstance(setup_modules, str):
            raise TypeError(f"setup_modules: want a list, such as [{setup_modules!r}]")
        if any(isinstance(t, (list, tuple, set)) for t in tasks):
            raise TypeError("tasks: want each task as an argument, as in Worker(*tasks)")
        if any(not hasattr(t, "kind") for t in tasks):
            raise TypeError("tasks: want functions that are decorated with @taskraft.task")
        if queues and not isinstance(queues, Mapping) and any(isinstance(q, str) for q in to_list(queues, "queues")):
            raise TypeError(f'queues: got {queues!r}, want names with weights, such as {{"mail": 1}}')
        self._modules = tuple(to_list(setup_modules, "setup_modules"))
        max_tasks_per_process = to_number(max_tasks_per_process, "max_tasks_per_process")
        self._limits = Limits.of(max_tasks_per_process, max_memory_per_process, to_seconds(kill_grace, "kill_grace"))
        self._tasks = {t.kind: t for t in tasks} or dict(registry)
        if not self._tasks:
            raise ValueError("there is no task to handle: import the module that has them")
        self.slots: int = to_number(slots or os.cpu_count() or 1, "slots")
        if self.slots not in range(1, 4097):
            raise ValueError(f"slots: got {slots}, want 1 to 4096")
        self._client = client
        self._queues: dict[str, int] = to_json(to_dict(queues or {}, "queues"), "queues")
        self._queue_slots = _to_queue_slots(queue_slots, self._queues or queues_of(self._tasks))
        self._given_id = to_text(id or "", "id")
        self._labels = to_worker_labels(labels, "labels")
        self._links: list[Link] = []
        self._process = this_process()  # in which it was started
        self._has: dict[str, int | str] = to_json(to_dict(has or {}, "has"), "has")
        self._max_kept = max_kept
        self._exit_when_done = bool(exit_when_done)
        self._drain_timeout = to_seconds(drain_timeout, "drain_timeout")
        self._runs = False
        self._starting = threading.Lock()  # held until all threads have started, because stop joins them
        self._asked = threading.Event()  # to stop, or there is nothing more to do
        self._error: Exception | None = None
        self._crash_stop: threading.Thread | None = None  # stops a worker in the background after a thread has failed
        self._snoozes = SnoozeCounter()
        self._signals: list[float] = []
        self._hurry = False  # handlers get no more time to finish
        self._waited_for = False  # run raises the error that ends the worker
        self._owns_process = False  # the program does nothing else, and exits after the worker
        self._leftovers: Leftovers | None = None  # only if it owns the process
        self._host: asyncio.AbstractEventLoop | None = None  # inside of `async with`
        self._claimed: list[str] | None = None  # the kinds that a test's stand-in has left to it

    @property
    def tasks(self) -> Mapping[str, Task[Any, Any]]:
        """The tasks that it handles, by their kinds."""
        return MappingProxyType(self._tasks)

    @property
    def client(self) -> Client:
        """The client whose masters it works for."""
        return self._of if self._links else self._client or client()

    @property
    def id(self) -> str:
        """The name of the worker, once it has started."""
        return self._links[0].me.id if self._links else self._given_id

    @property
    def under_test(self) -> bool:
        """Whether a test mode or fixture has adopted the worker, which then creates no schedules."""
        return self._claimed is not None or self.client.local

    def _forget_parent(self) -> None:
        """Makes the copy in a fork a stopped worker: threads and session belong to the parent."""
        if self._process != this_process():
            self._process, self._runs, self._links = this_process(), False, []
            self._asked = threading.Event()
            self._starting = threading.Lock()
            self._health_server, self._stuck_error = None, None

    def start(self) -> None:
        """Begins to take tasks, on threads of its own. It raises if a declared schedule is invalid or not permitted,
        or if the cluster is too old for the worker's limits.
        """
        self._forget_parent()
        if self._runs:
            raise RuntimeError("the worker runs already")
        self._error, self._hurry = None, False
        self._stuck_error, self._ended_stuck = None, False
        self._crash_stop = None
        for module in self._modules:
            frameworks.import_module(module)
        frameworks.prepare()
        self._of: Client = self._client or client()
        served = dict(self._queues) or queues_of(self._tasks)
        # A test mode runs the tasks itself, so only the hooks remain. run would wait forever.
        places = [] if self._of.local and not self._waited_for else self._of.for_queues(served)
        if self._host is not None and self._of.stand_in is not None:
            self._claimed = [k for k, t in self._tasks.items() if queues_of({k: t}).keys() <= served.keys()]
            self._of.stand_in.make_way(self._claimed, self._host)
        if len(places) > 1 and (self._exit_when_done or self._has):
            what = "has" if self._has else "exit_when_done"
            raise ValueError(f"{what} is for a worker whose queues are in one cluster")
        slots = Slots(self.slots, shared=len(places) > 1)
        self._waiting_slots = WaitingSlots(self.slots)
        id, self._links = self.id, []
        for masters, queues in places:
            me = Identity(
                masters,
                self._tasks,
                queues,
                id,
                self._labels,
                self._exit_when_done,
                self._has,
                self._queue_slots,
            )
            try:
                me.check_limits()
            except TaskraftError as e:
                if isinstance(e, TooOld):  # after any other error, the poller checks again
                    raise
            id, me.generated = me.id, not self._given_id
            me.check_queue = functools.partial(self._of.check_following, me.cluster)
            kept_limits = KeptLimits(self._max_kept // len(places), self._max_kept_bytes // len(places))
            self._links.append(Link(me, slots, self._begin, self._ended, kept_limits, self._on_tick))
        if self._health_addr:
            self._health_server = HealthServer(self._health_addr, {"/livez": self._why_not_live, "/readyz": self._why_not_ready})
        finish = supervised(self._finish, self._crashed)
        self._loop = Loop(self._tasks, finish, self._host)
        for link in self._links:
            link.event_loop = self._loop.event_loop
        self._threads = ThreadLane(self._tasks, finish, self.slots)
        self._processes = Processes(self._tasks, finish, self._modules, self._limits)
        self._lane = {
            kind: self._processes
            if t.process
            else self._loop
            if inspect.iscoroutinefunction(t.function)
            else self._threads
            for kind, t in self._tasks.items()
        }
        logs.add_task_fields()
        try:
            for hook in list(hooks.worker_start):
                self._loop.call(hook, self)
        except BaseException:
            self._loop.close()
            self._close_health_server()
            raise
        try:
            self._declare_schedules(served)
        except BaseException:
            self._run_stop_hooks()
            self._loop.close()
            self._close_health_server()
            raise
        self._leftovers = None
        if self._owns_process:
            self._leftovers = Leftovers(self._own_pids)
            process_handlers.get()[:] = [lambda: [attempt.steps for attempt in self._running()]]
        self._runs = True
        with self._starting:
            if self._declarer is not None:
                self._declarer.start(self._rejected)
            for link in self._links:
                link.start(self._crashed)
        for link in self._links:
            where = f" in cluster {link.me.cluster}" if link.me.cluster else ""
            log.info("worker %s takes tasks of %s%s", self.id, ", ".join(link.me.queues), where)

    def _own_pids(self) -> list[int | None]:
        return [*self._processes.pids(), *(link.heart.standby.pid for link in self._links)]

    def _declare_schedules(self, queues: Mapping[str, int]) -> None:
        """Stores the declared schedules if a master responds, and gives the links what they announce."""
        self._declarer = None
        if self.under_test or muted:
            return
        declarer = Declarer(self._of, self._app, self._tasks, queues)
        declarer.declare_at_start()
        self._declarer = declarer
        for link in self._links:
            link.me.app, link.me.declarations = self._app, declarer.announced
            link.me.on_session_opened = declarer.on_session_opened

    def wait_known(self, timeout: Duration = 30.0) -> bool:
        """Waits until the masters know the worker, and broadcasts reach it."""
        end = time.monotonic() + to_seconds(timeout, "timeout")
        return all(link.heart.known.wait(end - time.monotonic()) for link in self._links)

    def health(self) -> Health:
        """Returns what /livez and /readyz report, for an application with an HTTP server of its own. It makes no request."""
        self._forget_parent()
        return Health(live=not self._why_not_live(), ready=not self._why_not_ready(), slots=self.slots, stuck=self._stuck_slots())

    def _stuck_slots(self) -> int:
        return sum(is_stuck(a, STUCK) and "broadcast" not in a.assignment for a in self._running())

    def _why_not_live(self) -> str:
        if self._ended_stuck:
            return "stopped because a handler is stuck"
        return f"all slots are stuck ({self.slots})" if self._stuck_slots() >= self.slots else ""

    def _why_not_ready(self) -> str:
        if not self._runs or self._error is not None:
            return "starting or shutting down"
        return next(filter(None, (link.poller.why_not_ready() for link in self._links)), "")

    def _close_health_server(self) -> None:
        server, self._health_server = self._health_server, None
        if server is not None:
            server.close()

    def stop(self) -> None:
        """Takes no more tasks, lets handlers end, hands back the rest, and says goodbye.

        It raises HandlerStuck if exit_when_stuck has ended the worker.
        """
        self._shut_down()
        if self._stuck_error is not None:
            raise self._stuck_error

    def _stop_without_raising(self) -> None:
        with contextlib.suppress(HandlerStuck):
            self.stop()

    def _shut_down(self) -> None:
        self._forget_parent()
        if not self._runs:
            self._await_crash_stop()
            return
        if self._host is not None and self._host is asyncio._get_running_loop():
            raise RuntimeError("this would block the worker's handlers: leave `async with` instead")
        self._runs = False
        if self._declarer is not None:
            self._declarer.close()
        if running := len(self._running()):
            log.info("stopping: %d running, for %g s at most", running, self._drain_timeout)
        _each(self._links, lambda link: link.poller.drain())
        for link in self._links:
            link.kept.close()
        self._idle_within(self._drain_timeout, can_hurry=True)
        leftovers = self._leftovers if any(not attempt._in_pool for attempt in self._running()) else None
        if leftovers is not None:
            leftovers.begin()
        left = [attempt for attempt in self._running() if not self._is_given_up(attempt)]
        if left:
            log.info("%d handlers have to stop now", len(left))
        for attempt in left:
            attempt.stop("draining")
        in_pool = any(self._lane.get(attempt.kind) is self._processes for attempt in left)
        self._idle_within(max(STOP_GRACE, self._limits.grace + 1) if in_pool else STOP_GRACE, can_hurry=False)
        self._check_stuck()  # the waits above may have ended before the clock's next tick
        self._interrupt_handlers(leftovers)
        for link in self._links:
            link.release_all()
            link.kept.wait_unwound(STOP_GRACE)
        _each(self._links, lambda link: link.close(quiet=self._error is not None))
        self._processes.close()
        self._threads.close()
        if self._stuck_error is None:
            self._run_stop_hooks()
        else:
            run_hooks_within(max(self._drain_timeout, STOP_GRACE), self._run_stop_hooks)
        self._loop.close()
        self._close_health_server()
        self._ended_stuck = self._stuck_error is not None
        if self._leftovers is not None:
            process_handlers.get().clear()
        if leftovers is not None:
            skip_threads_at_exit()
        log.info("worker %s has ended", self.id)

    def _interrupt_handlers(self, leftovers: Leftovers | None) -> None:
        """Ends the handlers that ignore the shutdown, because they must not run beside the next attempts of their tasks."""
        running = self._running()
        for attempt in running:
            attempt._saw_stop = True
            if (activity := attempt._activity) is not None:
                activity.interrupt(attempt._stopping, self._owns_process)
        end = time.monotonic() + UNWIND_TIME
        if running and leftovers is not None:
            leftovers.terminate(UNWIND_TIME)
        self._idle_within(end - time.monotonic(), can_hurry=False)
        if running and leftovers is not None:
            for attempt, report in leftovers.kill().items():
                self._finish(attempt, report)

    def _run_stop_hooks(self) -> None:
        for hook in hooks.worker_stop[::-1]:
            try:
                self._loop.call(hook, self)
            except Exception:
                log.exception("a shutdown hook has failed")

    async def __aenter__(self) -> Worker:
        """Starts the worker, with its `async def` handlers and hooks on the running event loop."""
        if self._runs and self._process == this_process():
            raise RuntimeError("the worker runs already")
        self._host = asyncio.get_running_loop()
        serve_handlers()
        try:
            await in_background(_threads, self.start, to_its_end=True)
        except BaseException:
            await self._leave()
            raise
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        """Shuts down gracefully, as stop does. Raises what has ended the worker early, as run does."""
        await self._leave()
        if kind is None and self._error is not None:
            raise self._error

    async def _leave(self) -> None:
        stopping = asyncio.ensure_future(in_background(_threads, self._stop_hosted, to_its_end=True))
        try:
            await asyncio.shield(stopping)
        except asyncio.CancelledError:
            self._hurry = True
            await asyncio.wait([stopping])
            raise
        finally:
            self._host = None
            serve_handlers(-1)

    def _stop_hosted(self) -> None:
        try:
            self._stop_without_raising()
        finally:
            claimed, self._claimed = self._claimed, None
            if claimed is not None and self._of.stand_in is not None:
                self._of.stand_in.take_over(claimed)

    def _running(self) -> list[Attempt]:
        return [attempt for link in self._links for attempt in link.table.running()]

    def _wait_idle(self, timeout: float) -> bool:
        """Waits until no handler runs, apart from those that hang or have been stuck for exit_when_stuck."""
        end = time.monotonic() + timeout
        return all(link.table.wait_idle(end - time.monotonic(), self._is_given_up) for link in self._links)

    def _is_given_up(self, attempt: Attempt) -> bool:
        is_held = self._leftovers is not None and self._leftovers.holds(attempt)
        return is_held or attempt._abandoned or self._is_stuck_too_long(attempt)

    def _idle_within(self, timeout: float, can_hurry: bool) -> None:
        """Waits until no handler runs, or with can_hurry until a second signal asks for haste."""
        end = time.monotonic() + timeout
        while not (can_hurry and self._hurry) and time.monotonic() < end:
            if self._wait_idle(min(0.25, max(end - time.monotonic(), 0))):
                return

    def run(self) -> None:
        """Runs tasks until SIGTERM, SIGINT or SIGHUP; raises what else has ended it.

        A second signal tells the handlers to stop now, and a third ends the process. If handlers outlast
        the drain timeout, it ends the programs that were started since the worker's start, and the
        interpreter's exit does not wait for threads.
        """
        signals = [signal.SIGTERM, signal.SIGINT]
        closed = getattr(signal, "SIGHUP", None)  # the terminal is
        if closed is not None and signal.getsignal(closed) != signal.SIG_IGN:  # as under nohup
            signals.append(closed)
        self._waited_for, self._signals = True, []
        self._owns_process = True
        self._asked.clear()
        try:
            with handled(signals, self._signal):
                self.start()
                # A signal that the kernel hands to another thread does not wake this one, which must run its handler.
                while not self._asked.wait(0.2):
                    pass
                self.stop()
        finally:
            self._waited_for = self._owns_process = False
        if self._error is not None:
            raise self._error

    def _signal(self, number: int, frame: FrameType | None) -> None:
        now = time.monotonic()
        if self._signals and now - self._signals[-1] < 0.5:
            return  # service managers and shells may send the same one twice
        self._signals.append(now)
        self._hurry = len(self._signals) > 1
        if len(self._signals) > 2:
            os._exit(128 + number)
        self._asked.set()

    def _begin(self, link: Link, attempts: list[Attempt]) -> None:
        """Gives attempts to where their handlers run."""
        lanes: dict[Any, list[Attempt]] = {}
        for attempt in attempts:
            attempt.link = link
            if attempt.kind in self._lane:
                lanes.setdefault(self._lane[attempt.kind], []).append(attempt)
            else:
                why = f"worker {self.id} has no handler for kind {attempt.kind!r}"
                self._finish(attempt, released(attempt, "CANNOT_RUN", why))
        for lane, some in lanes.items():
            if lane is self._processes:
                some = list(filter(link.claim, some))
                for attempt in some:
                    attempt._in_pool = True
            else:
                link.heart.standby.cover(some)
            lane.start(some)

    def _finish(self, attempt: Attempt, report: Report) -> None:
        link = attempt.link
        assert isinstance(link, Link)  # since it has begun
        if link.kept.ended(attempt):
            return
        if self._leftovers is not None and self._leftovers.hold(attempt, report):
            return
        if "suspend" in report.body and (foreign := link.me.check_children(report.body["suspend"]["start"])):
            report = failed(attempt, foreign, permanent=True)
            log_failure(attempt, report)
        if report.to == "completions":
            link.poller.well()
        elif report.body.get("reason") == "UNWELL":
            for one in self._links:  # they are on the same machine
                one.poller.unwell()
        self._snoozes.note(attempt, report)
        link.transfers.finish(attempt, report)

    def _is_stuck_too_long(self, attempt: Attempt) -> bool:
        return self._exit_when_stuck > 0 and is_stuck(attempt, self._exit_when_stuck)

    def _on_tick(self) -> None:
        self._check_stuck()
        if self._loop.check_blocked():
            for link in self._links:
                link.poller.pause(BLOCKED_PAUSE)
        self._waiting_slots.check(self._running(), time.monotonic())

    def _check_stuck(self) -> None:
        """Begins a graceful shutdown once a handler has been stuck for exit_when_stuck."""
        if not self._exit_when_stuck or self._stuck_error is not None:
            return
        attempt = next(filter(self._is_stuck_too_long, self._running()), None)
        if attempt is not None:
            self._stuck_error = error = HandlerStuck(attempt.task, attempt.kind, self._exit_when_stuck)
            log.error("worker %s shuts down: %s", self.id, error)
            self._stop_with(error)
            self._asked.set()

    def _stop_with(self, error: Exception) -> None:
        """Records the error that ends the worker, and stops a worker for which run does not wait."""
        with self._starting:
            self._error = self._error or error
            if self._crash_stop is None and not self._waited_for and self._runs:
                self._crash_stop = threading.Thread(target=self._stop_without_raising, name="taskraft-stop", daemon=True)
                self._crash_stop.start()

    def _crashed(self, error: Exception) -> None:
        """Stops the worker without a drain. Without one of its threads, its tasks would stay RUNNING or run twice."""
        self._hurry = True
        self._stop_with(error)
        with contextlib.suppress(Exception):  # a filter or handler of the application may be the cause
            log.error("worker %s stops: %s", self.id, error, exc_info=error)
        self._asked.set()

    def _rejected(self, error: Exception) -> None:
        """Shuts down gracefully for a schedule whose rejection an outage has delayed beyond the start."""
        log.error("worker %s shuts down: %s", self.id, error)
        self._stop_with(error)
        self._asked.set()

    def _await_crash_stop(self) -> None:
        """Waits until a worker that is stopping by itself has stopped, unless that would block its handlers."""
        stopping = self._crash_stop
        if stopping is not None and stopping is not threading.current_thread() and asyncio._get_running_loop() is None:
            stopping.join()

    def _ended(self, error: Exception | None) -> None:
        """The worker gets no more tasks from a cluster. It ends: who starts it should know why."""
        self._error = self._error or error
        if error is not None and not self._waited_for:
            if not isinstance(error, TaskraftError):  # the poller has failed, and its stream may still be open
                self._crashed(error)
                return
            log.error("worker %s takes no more tasks: %s", self.id, error, exc_info=error)
        self._asked.set()


def _to_queue_slots(given: Mapping[str, int] | None, served: Mapping[str, int]) -> dict[str, int]:
    """Validates a worker's queue_slots against the queues that it serves."""
    found = {}
    for name, slots in to_dict(given or {}, "queue_slots").items():
        queue = to_text(name, "queue_slots")
        if queue not in served:
            raise ValueError(f"queue_slots: the worker does not serve queue {queue!r}: want one of {', '.join(served)}")
        found[queue] = to_count(slots, f"queue_slots of {queue}", 4096)
    return found


def _each(links: list[Link], act: Callable[[Link], None]) -> None:
    """Does something for all clusters at the same time: one may not answer."""
    threads = [threading.Thread(target=act, args=(link,)) for link in links]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
