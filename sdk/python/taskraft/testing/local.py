"""A task that is kept in memory, and the part of a master's work that running it needs."""

from __future__ import annotations

import base64
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, TypeVar

from .. import values
from ..call import Call
from ..changes import option_of, to_changes
from ..convert import to_text
from ..durations import Duration
from ..errors import Refused, TaskDead, TaskraftError
from ..key_scope import KeyScope
from ..masters import Masters
from ..options import normalized
from ..recipient import Recipient, keys_of
from ..records import TaskRecord
from ..submitted import Submitted, signal_body
from ..task import Task, registry
from ..twins import blocking
from ..worker.attempt import DEFAULT_ATTEMPTS
from .attempts import InlineAttempt, run_handler
from .checks import check_spec, limit_before_start
from .history import CALL, History, now

if TYPE_CHECKING:
    from .modes import LocalClient

R = TypeVar("R")

FINISHED = ("SUCCEEDED", "DEAD", "CANCELLED")
_MAX_RUNS = 1000  # sleeps take no time, so a workflow that loops forever would hang the test


def scope_of(call: Call[Any]) -> KeyScope:
    """Returns the queue and the kind that a call's unique key belongs to."""
    return KeyScope.of(call.options.get("queue") or "default", call.kind)


class LocalTask(Submitted[R]):
    """A task that was submitted in a test mode. call is what the application has submitted."""

    def __init__(self, client: LocalClient, id: int, call: Call[R]) -> None:
        self.id, self.existing, self.replaced, self._read = id, False, False, call.read
        self.call, self.kind, self.options = call, call.kind, call.options
        self.queue = call.options.get("queue") or "default"
        self.state = "READY"
        self._key_scope = scope_of(call)  # a task that moves keeps it
        self.callbacks: list[Callable[[LocalTask[Any]], Sequence[Call[Any]]]] = []  # at its end
        self._client = client
        self._history = History()
        self._error: BaseException | None = None  # the exception that has made the task DEAD
        self._parent: LocalTask[Any] | None = None
        self._children: dict[str, LocalTask[Any]] = {}  # by the name of their step
        self._signal_keys: set[tuple[str, str]] = set()
        spec = {**call.spec(), "queue": self.queue}
        self._record: dict[str, Any] = {"id": str(id), "spec": spec, "ended": []}
        self._record["submit_time"] = now()

    def __repr__(self) -> str:
        return f"<task {self.id}, kind {self.kind}, {self.state}>"

    @property
    def _masters(self) -> Masters:  # type: ignore[override]
        return self._client.masters  # raises

    @property
    def _holds_key(self) -> bool:
        until_resolved = str(self.options.get("unique_until")).lower().endswith("resolved")  # also UNIQUE_UNTIL_RESOLVED
        return self.state not in FINISHED or (self.state == "DEAD" and until_resolved)

    def _has_key(self, unique_key: Any, scope: KeyScope) -> bool:
        own = self.options.get("unique_key")
        return own is not None and scope.contains(self._key_scope) and to_text(own, "unique_key") == to_text(unique_key, "unique_key")

    def _recipient(self) -> Recipient:
        return self._client._recipient(keys_of(self._read), self.id)

    @property
    def cluster(self) -> str:
        """Always "", because a test mode has no clusters."""
        return ""

    @property
    def arguments(self) -> Any:
        """The arguments by name, as the handler gets them. For an unknown kind, the plain JSON."""
        data, content_type = self.call.payload, self.call.content_type
        handler = registry.get(self.kind)
        if handler is None:
            return values.decode(data, content_type)
        if handler.keys is not None:
            data, content_type = handler.keys.open("payload", self.queue, self.kind, data, content_type)
        args, kwargs = handler.decode_payload(data, content_type)
        return args[0] if args else kwargs

    async def run(self, raise_errors: bool = True) -> None:
        """Runs attempts until the task has finished, snoozes, or waits for a signal."""
        if self.state not in ("READY", "SCHEDULED"):
            return
        handler = registry.get(self.kind)
        if handler is None:
            raise TaskraftError(f"no task of kind {self.kind!r} is imported, so it cannot run here")
        self.state = "READY"
        for _ in range(_MAX_RUNS):
            self.state = "RUNNING"
            self.state = await self._attempt(handler)
            if self.state != "READY":
                break
        else:
            raise TaskraftError(f"{self} has not finished in {_MAX_RUNS} runs: is it endless?")
        if self.state in FINISHED:
            await self._finish()
        if self.state == "DEAD" and raise_errors:
            raise TaskDead(await self.record()) from self._error

    async def _attempt(self, handler: Task[Any, Any]) -> str:
        """Runs the handler once, and returns the next state."""
        number, start = len(self._record["ended"]) + 1, now()
        assignment = {**self._record["spec"], "task": str(self.id), "fence": str(number)}
        assignment |= {"attempt": number, "submit_time": self._record["submit_time"], "timeout": ""}
        assignment["max_attempts"] = self.options.get("max_attempts") or DEFAULT_ATTEMPTS
        attempt = InlineAttempt(assignment, self._history)
        report = await run_handler(handler, attempt, self._client.loops.get(self.kind))
        body, cause = report.body, "released"
        if self._history.has_pending(body.get("signals", [])):
            state = "READY"
        elif report.to == "completions":
            cause, state = "completed", "SUCCEEDED"
            self._record["result"] = body.get("result", "")
            self._record["result_content_type"] = body.get("content_type", "")
        elif "park" in body or "suspend" in body:
            waits = body.get("suspend") or {"start": [body["park"]]}
            cancelled = {wait["name"] for wait in waits.get("cancel", ()) if wait["kind"] == CALL}
            await self._abandon([wait for wait in self._history.calls() if wait["name"] in cancelled])
            self._history.change_waits(waits.get("start", []), waits.get("cancel", []))
            state = "READY" if await self._end_waits() else "SCHEDULED"
        elif restart := body.get("restart"):
            self._record["spec"] |= {key: restart[key] for key in ("payload", "content_type")}
            await self._abandon(self._history.calls())
            self._history.restart(restart["received"])
            self._children, state = {}, "READY"
        elif report.to == "releases" or body.get("snooze"):
            self._history.unsettled.clear()
            state = "SCHEDULED"
        else:
            self._history.unsettled.clear()
            cause, self._history.failures = "failed", self._history.failures + 1
            left = self._history.failures < attempt.max_attempts
            state = "READY" if left and not body.get("permanent") else "DEAD"
        if state == "DEAD":
            self._record["error"] = body["error"]
            self._error = attempt._error
        ended = {"cause": cause, "error": body.get("error", ""), "worker_id": "inline"}
        self._record["ended"].append({**ended, "start_time": start, "end_time": now()})
        return state

    async def _end_waits(self) -> bool:
        """Runs the child tasks, or else skips to the next timer. False: the task must wait longer."""
        ended = False
        for wait in self._history.calls():
            if wait["name"] not in self._children:
                self._children[wait["name"]] = self._add_child(wait["call"], inherit=not wait.get("no_inherit"))
            child = self._children[wait["name"]]
            await child.run(raise_errors=False)
            if child.state in FINISHED:
                self._history.end(wait, child._as_step())
                ended = True
        return ended or self._history.skip_time()

    def _expire_timer(self) -> None:
        """Ends the earliest timer of this task and of the child tasks that it waits for."""
        histories = [task._history for task in self._family()]
        timers = [(timer, history) for history in histories for timer in history.timers()]
        if not timers:
            raise TaskraftError(f"{self} waits for no sleep or timeout")
        first, owner = min(timers, key=lambda found: float(found[0]["deadline"]))
        owner.expire(first)
        for history in histories:
            history.clock = max(history.clock, first["deadline"])

    def _family(self) -> Iterator[LocalTask[Any]]:
        """Yields this task and the child tasks that it waits for, at any depth, if they are suspended."""
        if self.state != "SCHEDULED":
            return
        yield self
        for wait in self._history.calls():
            if child := self._children.get(wait["name"]):
                yield from child._family()

    async def _abandon(self, calls: list[dict[str, Any]]) -> None:
        """Sends unfinished child tasks their cancel signals."""
        for wait in calls:
            child = self._children.get(wait["name"])
            if child is not None and child.state not in FINISHED and wait.get("cancel_signal"):
                child._receive(signal_body(wait["cancel_signal"], None, ""))
                await child.run(raise_errors=False)

    def _add_child(self, spec: dict[str, Any], inherit: bool) -> LocalTask[Any]:
        options: Any = {name: spec[name] for name in ("queue", "max_attempts") if name in spec}
        if labels := {**(self._record["spec"].get("labels", {}) if inherit else {}), **spec.get("labels", {})}:
            options["labels"] = labels
        payload = base64.b64decode(spec["payload"])
        child: LocalTask[Any] = self._client.add(
            Call(spec["kind"], payload, options, None, spec["content_type"])
        )
        child._parent = self
        child._history.clock = self._history.clock
        return child

    def _as_step(self) -> dict[str, Any]:
        record = self._record
        if self.state != "SUCCEEDED":
            return {"task": record["id"], "error": f"{self.state}: {record.get('error', '')}"}
        content_type = record["result_content_type"]
        return {"task": record["id"], "result": record["result"], "content_type": content_type}

    async def _finish(self) -> None:
        self._record["finish_time"] = now()
        await self._abandon(self._history.calls())
        own = {"SUCCEEDED": self.options.get("on_success"), "DEAD": self.options.get("on_dead")}
        calls = [*(own.get(self.state) or ()), *(c for f in self.callbacks for c in f(self))]
        await self._client.run_if_inline([self._client.add(call) for call in calls])
        if self._parent is not None:
            await self._client.run_if_inline([self._parent])

    async def record(self, *, timeout: Duration | None = None) -> TaskRecord:
        """Returns the task's record, with the fields that a test mode knows."""
        attempts = len(self._record["ended"])
        return TaskRecord({**self._record, **self._history.export(), "state": self.state, "attempts": attempts})

    def read(self, record: dict[str, Any]) -> R:
        """Returns the result in the task's record. The cause of a TaskDead is the handler's exception."""
        if record["state"] == "DEAD":
            raise TaskDead(record) from self._error
        return super().read(record)

    async def _bare_record(self, timeout: Duration | None = None) -> TaskRecord:
        return await self.record()

    async def wait(self, timeout: Duration | None = None) -> TaskRecord:
        """Returns the record of the finished task. It never waits, because nothing else runs it."""
        if self.state not in FINISHED:
            advice = "it snoozes or waits" if self._record["ended"] else "call drain_sync() first"
            if any(task._history.timers() for task in self._family()):
                advice += ": send a signal, or call the test client's expire_timer_sync(task)"
            raise TaskraftError(f"task {self.id} has not finished: {advice}")
        return await self.record()

    async def cancel(self, reason: str = "", *, timeout: Duration | None = None) -> bool:
        """Cancels a task that is waiting."""
        if self.state not in ("READY", "SCHEDULED"):
            return False
        self.state, self._record["reason"] = "CANCELLED", reason
        await self._finish()
        return True

    async def update(self, *, timeout: Duration | None = None, **changes: Any) -> TaskRecord:
        """Changes the options and the record of a task that is waiting. It does not run the task."""
        changed = to_changes(changes)
        if not changed:
            raise TypeError("want at least one change; the task's time limit is task_timeout")
        if self.state not in ("READY", "SCHEDULED"):
            detail = f"task {self.id} is {self.state}; only SCHEDULED or READY tasks can be updated"
            raise Refused(409, {"reason": "NOT_CHANGEABLE", "detail": detail})
        if changed.pop("keep_start", False):
            raise Refused(400, {"reason": "INVALID_FIELD", "detail": "keep_start: only for a retry"})
        replaced = {"delay", "run_at"} if changed.keys() & {"delay", "run_at"} else set()
        spec = {name: value for name, value in self._record["spec"].items() if name not in replaced} | changed
        if replaced and (limit := limit_before_start(spec)):
            raise Refused(409, {"reason": "NEVER_RUNS", "detail": f"task {self.id} would reach its {limit} before it starts"})
        check_spec(spec, self._client.max_payload)
        options: Any = {name: value for name, value in self.options.items() if name not in replaced}
        for keyword, value in changes.items():
            if option_of(keyword) in changed:
                options[option_of(keyword)] = value
        self._record["spec"] = spec
        self.options = normalized(options)
        self.queue = spec["queue"]
        return await self.record()

    async def signal(self, name: str, value: Any = None, *, request_id: str = "", **_: Any) -> None:
        """Delivers a signal. An inline task continues before this returns."""
        if self._receive(signal_body(name, value, request_id)):
            await self._client.run_if_inline([self])

    def _receive(self, signal: dict[str, str]) -> bool:
        """Records a signal, unless it repeats an earlier one."""
        key = signal["name"], signal.get("request_id", "")
        if key[1] and key in self._signal_keys:
            return False
        self._signal_keys.add(key)
        self._history.signal(key[0], {"result": signal["payload"], "content_type": signal["content_type"], "request_id": key[1]})
        return True

    run_sync = blocking(run)
