"""Submitting tasks, and whatever else a program asks the masters for."""

from __future__ import annotations

import copy
import dataclasses
import datetime
import functools
import threading
import uuid
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping, Sequence
from types import UnionType
from typing import Any, TypeVar, overload

from .._admin import Management
from .._core import timeouts
from .._core.convert import to_scalar, to_text
from .._core.durations import Duration, Time, duration, to_seconds
from .._core.feature import REQUEST_ID_LOOKUP, SUCCESSORS, lacks
from .._core.notices import log_submit_warnings, warn_once
from .._core.per_process import PerProcess
from .._core.sync_bridge import block, blocking, blocking_iterator
from .._core.unawaited import sent_if_unawaited
from .._tasks import payloads
from .._tasks.ask import PLAIN, KeyedTask, Question, V
from .._tasks.batch import Batch, Ended
from .._tasks.broadcast import Broadcast
from .._tasks.broadcast import to_spec as broadcast_spec
from .._tasks.call import Call, callback_specs, check_call, check_definition, to_calls
from .._tasks.definition import TaskDefinition
from .._tasks.key_scope import ANY_SCOPE, KeyScope
from .._tasks.recipient import Recipient, keys_of, signal_body
from .._tasks.schedules import create_schedule, schedule_spec
from .._tasks.submitted import Submitted
from .._transport import batch_submit
from .._transport import submit_batcher as submits
from .._transport.masters import Masters, encode
from .._transport.numbers import unique_hex
from .._transport.pages import query
from .._transport.settings import Settings
from .._transport.size_limits import DEFAULT_SIZE, check_inline
from .._transport.version_check import TooOld
from .._workflow.context import find_handler, of_attempt
from .._workflow.protocols import Sealing
from ..errors import Refused, TaskraftError
from ..records import ScheduleRecord
from . import bulk
from .clusters import Clusters
from .middleware_chain import around_submit, layers
from .run_all import run_all
from .test_hooks import StandIn

R = TypeVar("R")


class Client(Management):
    """A program's way to the masters. It may be used from many threads and event loops.

    Methods are for event loops; those that end in _sync need none, and block. patience is how
    long a call looks for a master before it raises NoMaster. A call that exceeds its
    timeout raises CallTimeout.

    With several clusters a task goes to that of its queue, and what follows from it to the same.
    What has no queue, such as the name of a schedule, is for a client of one cluster.
    """

    local = False  # true in a test mode, which has no masters
    stand_in: StandIn | None = None  # set by the test modes and fixtures

    def __init__(self, settings: Settings | None = None, patience: Duration = 60.0) -> None:
        if settings and not isinstance(settings, Settings):
            example = 'Client(Settings(masters=["10.0.0.1:7402"]))'
            raise TypeError(f"settings: got {type(settings).__name__}, want Settings, as in {example}")
        self.settings = settings or Settings.from_environment()
        self._patience = to_seconds(patience, "patience")
        self._opened: dict[str, Masters] = {}
        self._clusters: Clusters | None = None
        if self.settings.clusters:
            self._clusters = Clusters.read(self.settings.clusters)
            self._names = list(self._clusters.settings)
        else:
            self._names = [""]
            self._at("")

    @property
    def masters(self) -> Masters:
        """The masters of the only cluster."""
        if len(self._names) > 1:
            names = ", ".join(self._names)
            raise ValueError(f"there are several clusters ({names}): want client.cluster(NAME)")
        return self._at(self._names[0])

    def _at(self, name: str) -> Masters:
        """Returns the masters of a cluster. It needs the token of no other."""
        if name not in self._opened:
            settings = self._clusters.settings[name] if self._clusters else self.settings
            self._opened.setdefault(name, Masters(settings, self._patience, name))
        return self._opened[name]

    def cluster(self, name: str) -> Client:
        """Returns a client of one of several clusters, by its name."""
        name = to_text(name, "name")
        if name not in self._names:
            known = ", ".join(self._names) or "no name, because there is no file of clusters"
            raise ValueError(f"there is no cluster {name!r}: want {known}")
        one = copy.copy(self)
        one._names = [name]
        return one

    def for_queues(self, queues: Mapping[str, int]) -> list[tuple[Masters, dict[str, int]]]:
        """Returns the masters of each cluster that has some of these queues, with those."""
        if self._clusters is None:
            return [(self.masters, dict(queues))]
        places = {q: self._clusters.places(q) for q in queues}
        for q, at in places.items():
            if not any(name in at for name in self._names):
                text = f"queue {q} is in cluster {at[0]}"
                raise ValueError(f"{text}, and this client is for {', '.join(self._names)}")
        found = [
            (name, {q: weight for q, weight in queues.items() if name in places[q]})
            for name in self._names
        ]
        return [(self._at(name), some) for name, some in found if some]

    def check_following(self, cluster: str, queue: str) -> None:
        """Raises ValueError if tasks of a cluster may not be followed by others of this queue."""
        if self._clusters is not None:
            self._clusters.check_following(cluster, queue)

    def _of(self, *calls: Call[Any], following: Sequence[Call[Any]] = ()) -> Masters:
        """Returns the masters to whom these calls go together."""
        if self._clusters is None:
            return self.masters
        home = self._clusters.home(calls, following)
        if home not in self._names:
            text = f"these tasks belong to cluster {home}"
            raise ValueError(f"{text}, and this client is for {', '.join(self._names)}")
        return self._at(home)

    def close(self) -> None:
        """Closes connections that are not in use."""
        for name in self._names:
            if name in self._opened:
                self._opened[name].close()

    @sent_if_unawaited
    async def submit(self, call: Call[R], *, timeout: Duration | None = None) -> Submitted[R]:
        """Submits a task. When it returns, the task is on the disks of a majority."""
        check_call(call)
        if timeout is None and not layers["submit", True]:  # these include the blocking layers
            return await self._submit(call)

        async def send(calls: Sequence[Call[R]]) -> list[Submitted[R]]:
            return [await self._submit(calls[0])]

        with timeouts.timeout(timeout):
            return (await around_submit((call,), send))[0]

    async def _submit(self, call: Call[R]) -> Submitted[R]:
        masters = self._of(call)
        alone = bool(call.options.get("after_items"))  # they would name the tasks of others
        sent = _with_submitter(masters, call)
        if len(sent.payload) <= DEFAULT_SIZE:
            receipt = await submits.submit(masters, sent.encoded(), alone)
        else:
            (sent,) = await payloads.refer(masters, [sent])
            request = functools.partial(submits.submit, masters, sent.encoded(), alone or bool(sent.payload_blob))
            receipt = await payloads.supply(masters, [sent], request)
        return await self._to_handle(masters, call, receipt)

    async def _to_handle(self, masters: Masters, call: Call[R], receipt: submits.Receipt) -> Submitted[R]:
        """Returns the handle for a receipt. A handler's helper thread that got the handler's own task submits again.

        Such a thread lacks the handler's context, so only the receipt shows whose successor the call is.
        """
        id, there, new = receipt
        if there and not new:
            if call.options.get("unique_key") and not call.submitted_by and of_attempt.get(None) is None:
                steps = find_handler(masters.cluster, id)
                if steps is not None and steps.attempt._feature_level >= SUCCESSORS:
                    return await self._submit(dataclasses.replace(call, submitted_by=id))
            _warn_if_own_task(masters, call, id)
        return Submitted(masters, id, call.read, there, new)

    @sent_if_unawaited
    async def submit_many(
        self,
        calls: Sequence[Call[R]],
        *,
        until: Time | None = None,
        timeout: Duration | None = None,
    ) -> list[Submitted[R]]:
        """Submits tasks, up to 1,000 and 900 KiB at a time: of these all are accepted or none.

        If a later request fails, the error's submitted has the tasks before it.
        A request that reaches the masters after until, by their clock, is Refused with TOO_LATE.
        """

        async def send(calls: Sequence[Call[R]]) -> list[Submitted[R]]:
            masters = self._of(*calls)
            calls = await payloads.refer(masters, [_with_submitter(masters, call) for call in calls])
            tasks: list[Submitted[R]] = []
            ids: list[int] = []
            try:
                for part in bulk.divide(calls):
                    request = functools.partial(submits.submit_together, masters, part.request(ids), until)
                    for receipt in await payloads.supply(masters, part.calls, request):
                        tasks.append(await self._to_handle(masters, calls[len(ids)], receipt))
                        ids.append(tasks[-1].id)
            except TaskraftError as e:
                bulk.note_partial(e, tasks)
                raise
            return tasks

        with timeouts.timeout(timeout):
            return await around_submit(to_calls(calls, "calls"), send)

    def run_all(
        self, calls: Iterable[Call[R]], *, in_flight: int = 1000, timeout: Duration | None = None
    ) -> AsyncIterator[Ended[R]]:
        """Submits calls as it needs them, and yields each task once, as they finish.

        At most in_flight are unfinished at a time. A task that fails or is rejected does not affect
        the others. If you stop early, the submitted tasks keep running. timeout is for the whole
        iteration.
        """
        return run_all(self, calls, in_flight, timeout)

    @sent_if_unawaited
    async def batch(
        self,
        calls: Sequence[Call[R]],
        name: str = "",
        on_success: Sequence[Call[Any]] = (),
        follow_up: Sequence[Call[Any]] = (),
        *,
        request_id: str = "",
        keep_results: Duration | None = None,
        timeout: Duration | None = None,
    ) -> Batch[R]:
        """Submits up to 100,000 tasks as one batch: all are accepted or none.

        on_success is submitted when all have succeeded, follow_up when all have ended. request_id
        is the batch's idempotency key. keep_results keeps every result until this long after the
        batch has finished, whatever the retention limits of the queues.
        """
        calls = to_calls(calls, "calls")
        on_success = to_calls(on_success, "on_success")
        follow_up = to_calls(follow_up, "follow_up")
        masters = self._of(*calls, following=[*on_success, *follow_up])
        batch: Batch[R] = Batch(masters, 0, 0, (), "oldest")
        head: dict[str, Any] = {
            "name": name,
            "request_id": request_id or unique_hex(16),  # it may have to be sent again
            "on_success": callback_specs(on_success, "on_success"),
            "follow_up": callback_specs(follow_up, "follow_up"),
        }
        if keep_results is not None:
            head["keep_results"] = duration(keep_results, "keep_results")

        async def send(calls: Sequence[Call[R]]) -> list[Submitted[R]]:
            nonlocal batch
            calls = await payloads.refer(masters, calls)
            await payloads.upload(masters, calls)
            lines = map(submits.message, submits.parts(call.encoded() for call in calls))
            request = functools.partial(batch_submit.send, masters, [encode({"batch": head}), *lines])
            answer = await payloads.supply(masters, calls, request)
            log_submit_warnings(answer)
            index = "oldest" if answer.get("existing") else answer["position"]["index"]
            first = int(answer.get("first_task", 0))
            batch = Batch(masters, int(answer["id"]), first, calls, index)
            return batch.tasks

        with timeouts.timeout(timeout):
            tasks = await around_submit(calls, send)
        batch.tasks = tasks
        return batch

    async def broadcast(
        self,
        call: Call[R],
        workers: Mapping[str, str] | None = None,
        acks: int = 0,
        deadline: Duration | None = None,
        late_joiners: bool = False,
        *,
        timeout: Duration | None = None,
    ) -> Broadcast[R]:
        """Runs a task on every worker that has these labels; without any, on all.

        It succeeds when so many workers have acknowledged it; 0: all of them.
        """
        check_call(call)
        masters, to_all = self._of(call), broadcast_spec(workers, acks, deadline, late_joiners)

        async def send(calls: Sequence[Call[R]]) -> list[Submitted[R]]:
            spec = encode({**check_inline(calls[0].spec(), "a broadcast"), "broadcast": to_all})
            return [Submitted(masters, (await submits.submit(masters, spec, alone=True))[0])]

        with timeouts.timeout(timeout):
            tasks = await around_submit((call,), send)
        return Broadcast(masters, tasks[0].id, call.read)

    async def schedule(
        self,
        name: str,
        cron: str | datetime.timedelta,
        call: Call[Any],
        *,
        time_zone: str | datetime.tzinfo | None = None,
        misfire: str = "last",
        max_misfires: int = 0,
        overlap: str | None = None,
        jitter: Duration = 0,
        start: Time | None = None,
        end: Time | None = None,
        run_at_create: bool = False,
        replace: bool = True,
        paused: bool = False,
        timeout: Duration | None = None,
    ) -> ScheduleRecord:
        """Submits the task at each time of a rule, such as "30 2 * * MON-FRI" or "@every 90s".

        It fires at or after start, and before end. With run_at_create, creating it also submits the task.
        To call it again with the same is no error. docs/guides/schedules.md has the policies.
        """
        check_call(call)
        spec = schedule_spec(
            cron,
            call,
            time_zone=time_zone,
            misfire=misfire,
            max_misfires=max_misfires,
            overlap=overlap,
            jitter=jitter,
            start=start,
            end=end,
            run_at_create=run_at_create,
        )
        return await create_schedule(self._of(call), {"name": name, "spec": spec, "replace": replace, "paused": paused}, timeout)

    async def signal(
        self,
        task_id: int,
        name: str,
        value: Any = None,
        *,
        request_id: str = "",
        timeout: Duration | None = None,
    ) -> None:
        """Gives a task what its handler waits for, or will wait for: see Submitted.signal."""
        await self.task(task_id).signal(name, value, request_id=request_id, timeout=timeout)

    async def signal_with_start(
        self,
        call: Call[R],
        name: str,
        value: Any = None,
        *,
        request_id: str = "",
        timeout: Duration | None = None,
    ) -> Submitted[R]:
        """Signals the unfinished task that holds the call's unique_key, and submits the call first if there is none.

        Both happen atomically. request_id is the idempotency key of the signal. From feature level 8,
        unique_until defaults to "resolved", and a task that succeeds without receiving the signal
        passes it to a successor.
        """
        check_call(call)

        async def send(calls: Sequence[Call[R]]) -> list[Submitted[R]]:
            if not calls[0].options.get("unique_key"):
                raise ValueError("signal_with_start: want a call with a unique_key")
            return [await self._signal_with_start(calls[0], signal_body(name, value, request_id, keys_of(calls[0].read)))]

        with timeouts.timeout(timeout):
            return (await around_submit((call,), send))[0]

    async def _signal_with_start(self, call: Call[R], signal: dict[str, str]) -> Submitted[R]:
        masters = self._of(call)
        (call,) = await payloads.refer(masters, [call])
        body = {**signal, "unique_key": call.options["unique_key"], "start": call.spec()}
        answer = await payloads.supply(masters, [call], lambda: masters.write("POST", "/v1/tasks:signal", body))
        return self._started(call, answer)

    def _recipient(
        self, keys: Sealing | None, id: int = 0, unique_key: str = "", start: Call[Any] | None = None, scope: KeyScope = ANY_SCOPE
    ) -> Recipient:
        return Recipient(self.masters if start is None else self._of(start), keys, id, unique_key, start, scope)

    def _started(self, call: Call[R], response: dict[str, Any]) -> Submitted[R]:
        return Submitted(self._of(call), int(response["id"]), call.read, existing=not response.get("started"))

    def by_key(self, unique_key: str, of: TaskDefinition[Any] | None = None, *, queue: str = "", kind: str = "") -> KeyedTask:
        """Returns the task of a unique key, for value, watch_value and ask. It makes no request.

        Each call finds the task that holds the key. A value and a repeated request also find one that has finished.
        of is the task's decorated function, which has its kind and the keys of a sealed task. queue and kind are as in find.
        """
        if not unique_key:
            raise ValueError(f"unique_key: got {unique_key!r}, want a key")
        check_definition(of, "of")
        scope = KeyScope.of(queue, kind or (of.kind if of else ""))
        return KeyedTask(functools.partial(self._recipient, of.keys if of else None, unique_key=to_scalar(unique_key), scope=scope))

    @overload
    async def by_request_id(
        self, name: str | uuid.UUID, of: None = None, *, queue: str = "", kind: str = "", timeout: Duration | None = None
    ) -> Submitted[Any]: ...

    @overload
    async def by_request_id(
        self, name: str | uuid.UUID, of: TaskDefinition[R], *, queue: str = "", kind: str = "", timeout: Duration | None = None
    ) -> Submitted[R]: ...

    async def by_request_id(
        self, name: str | uuid.UUID, of: TaskDefinition[Any] | None = None, *, queue: str = "", kind: str = "",
        timeout: Duration | None = None,
    ) -> Submitted[Any]:
        """Returns a handle for the newest task that was submitted with a `request_id`, in any state.

        The lookup also finds archived tasks, and needs feature level 8. With several clusters, it searches the clusters
        of `queue`, or else all clusters.

        Args:
            name: The task's `request_id`.
            of: The task's decorated function. It limits the search to its kind, and decrypts and decodes the result.
                By default, the result is plain JSON.
            queue: The queue to search. By default, all queues are searched.
            kind: The kind to search. The default is the kind of `of`, or else all kinds.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.

        Raises:
            Refused: With the reason `TASK_NOT_FOUND` if no task has the name, and `KEY_AMBIGUOUS` if tasks of several
                queues or kinds have it.
            ValueError: If `name` is empty.

        Example:
            ```python
            import uuid

            import taskraft
            import taskraft.testing

            @taskraft.task
            def export(rows: int) -> str:
                return f"{rows} rows"

            name = uuid.uuid4()  # store it with your own data
            with taskraft.testing.inline():
                export.using(request_id=name).submit_sync(3)
                print(taskraft.client().by_request_id_sync(name, export).result_sync())
            ```
        """
        if not name:
            raise ValueError(f"name: got {name!r}, want a request_id")
        check_definition(of, "of")
        name, scope = to_text(name, "name"), KeyScope.of(queue, kind or (of.kind if of else ""))
        with timeouts.timeout(timeout):
            found = await self._find_by_request_id(name, scope, of)
        if not found:
            raise Refused(404, {"reason": "TASK_NOT_FOUND", "detail": f"no task has the request id {name!r}"})
        if len(found) > 1:
            detail = f"several tasks have the request id {name!r}, so name a queue, a kind or a cluster"
            raise Refused(409, {"reason": "KEY_AMBIGUOUS", "detail": detail})
        return found[0]

    @overload
    def by_request_id_sync(
        self, name: str | uuid.UUID, of: None = None, *, queue: str = "", kind: str = "", timeout: Duration | None = None
    ) -> Submitted[Any]: ...

    @overload
    def by_request_id_sync(
        self, name: str | uuid.UUID, of: TaskDefinition[R], *, queue: str = "", kind: str = "", timeout: Duration | None = None
    ) -> Submitted[R]: ...

    def by_request_id_sync(
        self, name: str | uuid.UUID, of: TaskDefinition[Any] | None = None, *, queue: str = "", kind: str = "",
        timeout: Duration | None = None,
    ) -> Submitted[Any]:
        """Returns a handle for the newest task that was submitted with a `request_id`: see by_request_id."""
        return block(self.by_request_id(name, of, queue=queue, kind=kind, timeout=timeout))

    async def _find_by_request_id(self, name: str, scope: KeyScope, of: TaskDefinition[Any] | None) -> list[Submitted[Any]]:
        """Returns the newest matching task of each cluster that has one."""
        path = f"/v1/tasks:find?{query(request_id=name, queue=scope.queue, kind=scope.kind)}"
        clusters = [masters for masters, _ in self.for_queues({scope.queue: 1})] if scope.queue else map(self._at, self._names)
        found: list[Submitted[Any]] = []
        for masters in clusters:
            try:
                record = await masters.read(path)
            except Refused as e:
                if e.reason == "MALFORMED_REQUEST" and "is not a parameter" in e.detail:
                    raise TooOld(lacks("by_request_id", REQUEST_ID_LOOKUP)) from None
                if e.reason != "TASK_NOT_FOUND":
                    raise
            else:
                queue = record.get("spec", {}).get("queue", "")  # a sealed result is bound to its queue
                found.append(Submitted(masters, int(record["id"]), of.result_reader(queue) if of else None))
        return found

    async def value(
        self, task_id: int, name: str, want: type[V] | UnionType = PLAIN, *, timeout: Duration | None = None
    ) -> V:
        """Returns the latest value that a task has published: see Submitted.value."""
        return await self.task(task_id).value(name, want, timeout=timeout)

    def value_sync(
        self, task_id: int, name: str, want: type[V] | UnionType = PLAIN, *, timeout: Duration | None = None
    ) -> V:
        """Returns the latest value that a task has published: see Submitted.value."""
        return self.task(task_id).value_sync(name, want, timeout=timeout)

    def watch_value(
        self, task_id: int, name: str, want: type[V] | UnionType = PLAIN, *, timeout: Duration | None = None
    ) -> AsyncIterator[V]:
        """Yields the values that a task publishes: see Submitted.watch_value."""
        return self.task(task_id).watch_value(name, want, timeout=timeout)

    def watch_value_sync(
        self, task_id: int, name: str, want: type[V] | UnionType = PLAIN, *, timeout: Duration | None = None
    ) -> Iterator[V]:
        """Yields the values that a task publishes: see Submitted.watch_value."""
        return self.task(task_id).watch_value_sync(name, want, timeout=timeout)

    async def ask(
        self, task_id: int, name: str, value: Any = None, want: type[V] | UnionType = PLAIN, *,
        request_id: str | None = None, timeout: Duration | None = None,
    ) -> V:
        """Sends a task a request, and returns its answer: see Submitted.ask."""
        return await self.task(task_id).ask(name, value, want, request_id=request_id, timeout=timeout)

    def ask_sync(
        self, task_id: int, name: str, value: Any = None, want: type[V] | UnionType = PLAIN, *,
        request_id: str | None = None, timeout: Duration | None = None,
    ) -> V:
        """Sends a task a request, and returns its answer: see Submitted.ask."""
        return self.task(task_id).ask_sync(name, value, want, request_id=request_id, timeout=timeout)

    async def ask_with_start(
        self, call: Call[Any], name: str, value: Any = None, want: type[V] | UnionType = PLAIN, *,
        request_id: str | None = None, timeout: Duration | None = None,
    ) -> V:
        """Asks the unfinished task that holds the call's unique_key, and submits the call first if there is none.

        Both happen atomically. It returns the answer, as Submitted.ask does.
        """
        check_call(call)
        questions: list[Question] = []

        async def send(calls: Sequence[Call[Any]]) -> list[Submitted[Any]]:
            if not (unique_key := calls[0].options.get("unique_key")):
                raise ValueError("ask_with_start: want a call with a unique_key")
            recipient = self._recipient(keys_of(calls[0].read), unique_key=unique_key, start=calls[0])
            questions.append(Question(recipient, name, value, request_id, timeout))
            return [self._started(calls[0], await questions[-1].send())]

        await around_submit((call,), send)
        if not questions:
            raise TaskraftError("ask_with_start: a middleware has skipped the submit, so there is no answer")
        answer: V = await questions[-1].answer(want)
        return answer

    def ask_with_start_sync(
        self, call: Call[Any], name: str, value: Any = None, want: type[V] | UnionType = PLAIN, *,
        request_id: str | None = None, timeout: Duration | None = None,
    ) -> V:
        """Asks a task, and submits it first if necessary: see ask_with_start."""
        return block(self.ask_with_start(call, name, value, want, request_id=request_id, timeout=timeout))

    submit_sync = blocking(submit)
    submit_many_sync = blocking(submit_many)
    run_all_sync = blocking_iterator(run_all)
    batch_sync = blocking(batch)
    broadcast_sync = blocking(broadcast)
    schedule_sync = blocking(schedule)
    signal_sync = blocking(signal)
    signal_with_start_sync = blocking(signal_with_start)


def _with_submitter(masters: Masters, call: Call[R]) -> Call[R]:
    """Names the running task in a call with a unique key, so that a handler can submit its successor."""
    steps = of_attempt.get(None) if call.options.get("unique_key") else None
    if steps is None or steps.attempt.cluster != masters.cluster or steps.attempt._feature_level < SUCCESSORS:
        return call
    return dataclasses.replace(call, submitted_by=steps.attempt.task)


def _warn_if_own_task(masters: Masters, call: Call[Any], existing_id: int) -> None:
    """Warns a handler whose submit has returned the handler's own task, so that no successor will run."""
    steps = of_attempt.get(None)
    if steps is None or steps.attempt.task != existing_id or steps.attempt.cluster != masters.cluster:
        return
    problem = f"a task of kind {call.kind} was not submitted, because the running task itself has its"
    if call.options.get("request_id"):
        warn_once(f"{problem} request_id: give each run a request_id of its own")
    else:
        warn_once(f"{problem} unique_key: {lacks('a successor with the same key', SUCCESSORS)}")


_lock = PerProcess(threading.Lock)
_default: Client | None = None


def client() -> Client:
    """Returns the client that tasks use: that of connect, or one from the environment."""
    global _default
    if (found := _default) is not None:
        return found
    with _lock.get():
        if _default is None:
            _default = Client()
        return _default


def in_test_mode() -> bool:
    """Reports whether tasks stay in this process. Unlike client(), it needs no settings."""
    return _default is not None and _default.local


def connect(
    *masters: str,
    token: str = "",
    ca_file: str = "",
    cert_file: str = "",
    token_file: str = "",
    clusters: str = "",
    trust_proxy: str = "",
) -> Client:
    """Sets where tasks are submitted from now on, instead of what the environment says."""
    new = Client(Settings(masters, token, ca_file, cert_file, token_file, clusters, trust_proxy))
    use(new)
    return new


def use(new: Client | None) -> Client | None:
    """Sets the client that tasks use, and returns the one before."""
    global _default
    with _lock.get():
        before, _default = _default, new
    return before


def signal_sync(
    task_id: int, name: str, value: Any = None, *, request_id: str = "", timeout: Duration | None = None
) -> None:
    """Gives a task what its handler waits for, or will wait for: see Client.signal."""
    client().signal_sync(task_id, name, value, request_id=request_id, timeout=timeout)


async def signal(
    task_id: int, name: str, value: Any = None, *, request_id: str = "", timeout: Duration | None = None
) -> None:
    """Gives a task what its handler waits for, or will wait for: see Client.signal."""
    await client().signal(task_id, name, value, request_id=request_id, timeout=timeout)
