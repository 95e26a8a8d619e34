"""Implements replay testing, which runs a handler against an exported history without running its steps."""

from __future__ import annotations

import base64
import json
from concurrent.futures import Future
from dataclasses import dataclass, field
from typing import Any, Literal
from urllib.parse import urlencode

from .. import _values as values
from .._client.client import Client
from .._client.client import client as default_client
from .._client.task import Task, registry
from .._core.feature import COMPENSATIONS
from .._core.sync_bridge import block
from .._transport import blobs
from .._transport.size_limits import SEALED
from .._worker import Attempt
from .._worker.report import Report
from .._workflow.history import RUN, SLEEP, is_marker, key_of
from . import exports
from .attempts import run_handler
from .exports import CannotReplay, Export, Json
from .history import History, now

_MAX_RUNS = 100  # The most runs of the handler in one replay test. Each cancelled child task can need one more run.


@dataclass
class ReplayReport[R]:
    """The result of `replay`, which describes how a handler behaved when it ran against a history."""

    outcome: Literal["returned", "failed", "restarted", "pending", "compensated"] = "pending"
    """How the replay ended.

    - `"returned"`: The handler returned a result.
    - `"failed"`: The handler failed, and `error` has the reason.
    - `"restarted"`: The handler restarted its workflow.
    - `"pending"`: The handler reached a step or a wait whose result is not in the history.
    - `"compensated"`: The task was cancelled inside a saga, and the history has all compensations.
    """
    result: R | None = None
    """The handler's return value, if the outcome is `"returned"`."""
    error: str = ""
    """The handler's error with its stack trace, if the outcome is `"failed"`."""
    would_run: list[str] = field(default_factory=list)
    """The names of the steps whose functions the handler would call, because the history lacks their results."""
    would_wait: list[str] = field(default_factory=list)
    """The names of the new sleeps, signal waits and child tasks that the handler would start."""
    would_publish: list[str] = field(default_factory=list)
    """The names under which the handler would publish new values."""
    unused: list[str] = field(default_factory=list)
    """The names of the history's entries that the handler did not use.

    These are recorded steps, sleeps and child tasks that the handler did not reach, and received signals and requests
    that it did not wait for.
    """

    @property
    def ok(self) -> bool:
        """Whether the handler did not fail."""
        return self.outcome != "failed"


async def replay[R](definition: Task[..., R], history: Export | int, client: Client | None = None) -> ReplayReport[R]:
    """Runs a handler against a task's history, so that you can test new code before you deploy it.

    The replay calls no step's function, submits no child task and publishes nothing. Middleware and the code between
    the steps do run.

    Args:
        definition: The task whose handler to run: a function with `@taskraft.task`, or a task of `django.tasks`.
        history: A `TaskRecord`, a task's id, or the output of `taskraft task get ID -o json` as a path or as JSON.
        client: The client that reads the task for an id, and downloads the large values that an export lacks. For an
            id, the default is the default client. Otherwise, nothing is downloaded by default.

    Returns:
        A report of the handler's behaviour. A failure of the handler appears in the report, and is not raised.

    Raises:
        CannotReplay: If the history is incomplete, or does not belong to the definition.
        TypeError: If `definition` is not a task.

    Example:
        ```python
        import asyncio

        import taskraft
        import taskraft.testing

        async def charge(order: int) -> str:
            return f"receipt-{order}"

        @taskraft.task
        async def checkout(order: int) -> str:
            return await taskraft.step("charge", charge, order)

        with taskraft.testing.inline():
            history = checkout.submit_sync(7).record_sync()  # or the path of an exported history

        report = asyncio.run(taskraft.testing.replay(checkout, history))
        assert report.ok and report.result == "receipt-7"
        ```
    """
    task = _handler_of(definition)
    if isinstance(history, int):
        client = client or default_client()
        history = await client.task(history).record()
    record = exports.read(history)
    _check_definition(task, record)
    exports.check_whole(record)
    if client is not None and not client.local:
        await _download(client, record)
    exports.check_large_values(record, can_download=client is not None)
    return await _Replay(task, record, client).run()


def replay_sync[R](definition: Task[..., R], history: Export | int, client: Client | None = None) -> ReplayReport[R]:
    """Runs a handler against a task's history, and blocks until the report is ready.

    The arguments, the result and the errors are the same as for `replay`.
    """
    return block(replay(definition, history, client))


def _handler_of(definition: Any) -> Task[Any, Any]:
    found = definition if isinstance(definition, Task) else registry.get(getattr(definition, "module_path", ""))
    if found is None:
        raise TypeError(f"definition: got {definition!r}, want a function with @taskraft.task")
    return found


def _check_definition(task: Task[Any, Any], record: Json) -> None:
    spec = record["spec"]
    if spec.get("kind", "") != task.kind:
        raise CannotReplay(f"task {record['id']} has the kind {spec.get('kind', '')!r}, not {task.kind!r}")
    if spec.get("content_type") == SEALED and task.keys is None:
        raise CannotReplay(f"task {record['id']} is encrypted, and its definition has no keys")


async def _download(client: Client, record: Json) -> None:
    await blobs.fill_task(client.masters, record)
    for step in record["steps"]:
        if step["kind"] == exports.RESTART:
            await blobs.fill(client.masters, record["id"], step, "result")


class _Replay:
    """Takes the role of the masters during one replay test."""

    def __init__(self, task: Task[Any, Any], record: Json, client: Client | None) -> None:
        self.report: ReplayReport[Any] = ReplayReport()
        self._task, self._record, self._client = task, record, client
        self._history = History.of_export(record["steps"], record["waits"])
        # An error that is raised to the test, instead of being reported as the handler's failure.
        self._error_for_test: Exception | None = None

    async def run(self) -> ReplayReport[Any]:
        for _ in range(_MAX_RUNS):
            attempt = _DryAttempt(self._assignment(), self)
            ended = await run_handler(self._task, attempt)
            if self._error_for_test is not None:
                raise self._error_for_test
            if not self._apply_suspension(ended.body):
                break
        self._complete_report(attempt, ended)
        return self.report

    def _assignment(self) -> Json:
        record, spec = self._record, self._record["spec"]
        fields = ("queue", "kind", "payload", "content_type", "labels", "max_attempts", "request_id")
        assignment = {name: spec[name] for name in fields if name in spec}
        for step in record["steps"]:
            if step["kind"] == exports.RESTART:
                assignment |= {"payload": step.get("result", ""), "content_type": step.get("content_type", "")}
        assignment |= {name: record[name] for name in ("schedule", "fire_time") if name in record}
        assignment |= {"task": str(record["id"]), "fence": "1", "submit_time": record.get("submit_time", now())}
        return {**assignment, **self._history.assignment()}

    def _apply_suspension(self, report: Json) -> bool:
        """Applies the suspension in a handler's report to the history.

        Returns True if the handler has to run again at once. That is the case if the SDK has suspended the task only to
        synchronize with the masters.
        """
        waits = report.get("suspend", {"start": []})
        self.start_waits(waits["start"])
        markers = [wait for wait in waits["start"] if wait["kind"] == SLEEP and is_marker(wait["name"])]
        if not markers:
            return False
        cancelled = {key_of(wait) for wait in waits.get("cancel", ())}
        for call in self._history.calls():
            if key_of(call) in cancelled:
                self._history.end(call, {"task": call.get("task", "0"), "error": "CANCELLED"})
        self._history.change_waits([], waits.get("cancel", []))
        for marker in markers:
            self._history.end(marker, {})
        return True

    def start_waits(self, waits: list[Json]) -> None:
        """Adds the handler's new waits to `would_wait`.

        Waits that the SDK creates for itself are ignored, including the waits that stand in for skipped steps.
        """
        for wait in waits:
            if wait["kind"] != RUN and not is_marker(wait["name"]):
                _append_unique(self.report.would_wait, wait["name"])

    def answer(self, request: Json) -> Json:
        """Returns the response to an attempt's request. _worker/workflow_requests.py defines the requests."""
        if request["ask"] == "level":
            return {"level": COMPENSATIONS}
        if request["ask"] == "waits":
            self.start_waits(request["start"])
            return {"outcome": "STEP_RECORDED"}
        try:
            return self._read_input(request)
        except Exception as e:
            self._error_for_test = e
            return {"refused": str(e), "permanent": True}

    def _read_input(self, request: Json) -> Json:
        id = self._record["id"]
        if self._client is None:
            raise CannotReplay(f"the record of task {id} lacks the inputs that its handler reads: pass the task's id and a client")
        masters = self._client.masters
        if request["ask"] == "blob":
            block(blobs.fill(masters, id, request, "result", request["input"]))
            return request
        which = urlencode({"page_size": 1000, "children": request["children"], "page_token": request["page_token"]}, doseq=True)
        return masters.get(f"/v1/tasks/{id}/inputs?{which}")

    def _complete_report(self, attempt: Attempt, ended: Report) -> None:
        report, body = self.report, ended.body
        history = attempt.steps.history
        skipped = [key[1] for key in exports.received_signals(self._record) if key not in history.asked]
        nested = {step["name"] for step in history.steps if key_of(step) not in history.asked and attempt.steps.is_sealed_nested(step)}
        unreached = [name for name in history.unreached() if name not in nested]
        report.unused = list(dict.fromkeys([*unreached, *skipped]))
        if attempt.steps.has_compensated:
            report.outcome = "compensated"
        elif ended.to == "completions":
            report.outcome, report.result = "returned", self._result(attempt, body)
        elif "restart" in body:
            report.outcome = "restarted"
        elif ended.to == "releases" or ("error" in body and not body.get("snooze")):
            report.outcome, report.error = "failed", body.get("error") or body.get("detail", "")

    def _result(self, attempt: Attempt, completion: Json) -> Any:
        data, content_type = base64.b64decode(completion.get("result", "")), completion.get("content_type", "")
        if self._task.keys is not None:
            data, content_type = self._task.keys.open("result", attempt.queue, attempt.kind, data, content_type)
        return self._task._read_result(values.decode(data, content_type))


class _DryAttempt(Attempt):
    """An attempt that runs no step, and records nothing."""

    inline = True
    _dry = True

    def __init__(self, assignment: Json, replay: _Replay) -> None:
        super().__init__(assignment)
        self._replay = replay

    def _note_skipped(self, name: str) -> None:
        _append_unique(self._replay.report.would_run, name)

    def record(self, step: Json) -> Future[str]:
        answer: Future[str] = Future()
        if "publish" in step:
            _append_unique(self._replay.report.would_publish, step["name"])
        answer.set_result(json.dumps(self._replay.answer(step)) if "ask" in step else "STEP_RECORDED")
        return answer


def _append_unique(names: list[str], name: str) -> None:
    if name not in names:
        names.append(name)
