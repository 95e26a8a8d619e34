"""Runs one operation of an agent, such as a model request or a tool call, as a step with notes (see notes.py)."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Awaitable, Callable
from typing import Any

from pydantic_ai import RunContext, RunUsage, durable_exec

from .. import _values as values
from .._workflow import step_records, step_runner
from .._workflow.history import FAILURE, RUN, Json
from .._workflow.state import current
from .._workflow.step_runner import StepPolicy
from ..errors import StepFailed
from . import failures, notes, objects
from .digests import Digests, digests_of, outline
from .runs import current_runs
from .streaming import Relay, current_relay
from .usage import metering

Body = Callable[[], Awaitable[Any]]


class Backend(durable_exec.JournalCallableOperationBackend[StepPolicy]):
    """The backend to which the library passes its durable operations. It runs each operation as a step."""

    def execution_attempt(self) -> int:
        return int(current().attempt.assignment.get("attempt", 1))

    async def execute(
        self, *, operation_id: durable_exec.DurableOperationId, name: str, body: Body, cache_key: tuple[Any, ...], config: StepPolicy
    ) -> object:
        runs = current_runs()
        ctx = next((one for one in cache_key if isinstance(one, RunContext)), None)
        if ctx is not None and isinstance(operation_id, durable_exec.ModelRequestId):
            return await _run_model_request(ctx, name, cache_key[1], body, config)
        if ctx is not None and (run := runs.of(ctx)).numbered and run.record is None:
            await runs.claim(run, digests_of(ctx.messages, ctx.prompt, run.concurrent and outline(ctx.deps)))
        # The library records the usage of a capability's operation by itself.
        metered = ctx.usage if ctx is not None and isinstance(operation_id, durable_exec.ToolsetCallToolId) else None
        return await Operation(runs.step_name(name, cache_key), body, config, metered=metered).run()


async def _run_model_request(ctx: RunContext[Any], name: str, history: list[Any], body: Body, policy: StepPolicy) -> Any:
    """Runs a model request as a step. In a replay, also compares the request with the recorded request."""
    runs = current_runs()
    run = runs.of(ctx)
    run.requests += 1
    is_first = run.requests == 1
    # A later request digests only its last message, because the digests of earlier requests cover the other messages.
    digests = digests_of(history, run.concurrent and outline(ctx.deps)) if is_first else digests_of(history[-1:])
    if run.numbered:
        await runs.claim(run, digests)
    operation = Operation(runs.step_name(name, (ctx,)), body, policy, relay=current_relay.get())
    operation.notes["request"] = list(digests)
    if is_first and run.record is not None:
        operation.notes["run"] = list(run.record)
    recorded = operation.recorded_notes()
    run.from_earlier_sdk = recorded == {} and operation.is_recorded
    if recorded != {}:
        await runs.check(run, digests, None if recorded is None else Digests(*recorded["request"]))
    opened_at = recorded.get("opened_at") if recorded and operation.is_recorded else None
    await operation.skip_failed_streams(opened_at)
    if operation.relay is not None and opened_at is not None:
        return await operation.reopen(operation.relay, opened_at)
    return await operation.run()


class Operation:
    """One operation of an agent, which runs as one step.

    If `metered` is set, the step records the usage that `body` adds to that object, so that a replay can add the usage
    again. `relay` passes a streamed response to its reader.
    """

    def __init__(
        self, name: str, body: Body, policy: StepPolicy, *, metered: RunUsage | None = None, relay: Relay | None = None
    ) -> None:
        # The metadata that every try of the step records in the history.
        self.notes: Json = {}
        self.relay = relay
        self._name = name
        self._body = body
        self._policy = policy
        self._metered = metered
        self._steps = current()
        self._executed = False
        self._spent = RunUsage()  # the usage of the latest try
        self._error: Exception | None = None  # the exception of the latest try
        # The metadata that each failed try has recorded, such as its error.
        self._failed_tries: list[Json] = []
        while failure := self._steps.history.find((FAILURE, name, len(self._failed_tries))):
            self._failed_tries.append(notes.of_step(self._steps, failure))

    @property
    def is_recorded(self) -> bool:
        """Whether the history already has the result of this step."""
        return self._steps.history.has((RUN, self._name, 0))

    def recorded_notes(self) -> Json | None:
        """Returns the metadata that the step's latest try has recorded. Returns None if the history has no try."""
        if step := self._steps.history.find((RUN, self._name, 0)):
            return notes.of_step(self._steps, step)
        return self._failed_tries[-1] if self._failed_tries else None

    async def run(self) -> Any:
        """Runs or replays the step, and returns its result. Raises its error if the last try has failed."""
        for failed in self._failed_tries:
            self._replay_usage(failed)
        try:
            # Suspend immediately for a backoff, because the library's asyncio tasks never appear idle.
            with self._steps.suspending_promptly():
                do = functools.partial(self._run_try)
                result = await step_runner.run(self._name, do, self._policy, blocking=False, details=self._record_failure)
        except StepFailed as e:
            error = failures.rebuild(e, self._failed_tries[-1])
            if error is None:
                raise
            raise error from e
        finally:
            durable_exec.record_durable_unit(executed=self._executed)
        recorded = notes.detach(result)
        if not self._executed:
            self._replay_usage(recorded)
        return result

    async def skip_failed_streams(self, opened_at: int | None) -> None:
        """Keeps a replay from waiting for recorded steps that the handler will not reach again.

        A handler can run steps while it reads a streamed response. If that try then fails, a replay does not stream it
        again, so those steps are skipped. `opened_at` is the length of the history when the successful try started to
        stream, if known.
        """
        start = next((failed["opened_at"] for failed in self._failed_tries if "opened_at" in failed), None)
        if start is None:
            return
        history = self._steps.history
        last_failure = history.positions[FAILURE, self._name, len(self._failed_tries) - 1]
        await self._steps.replay().await_turn(min(start, last_failure) - 1)
        if history.steps[last_failure].get("result") == step_runner.FINAL:
            end = last_failure
        else:
            end = history.positions.get((RUN, self._name, 0), len(history.steps))
        with self._steps.lock:
            history.skip_to(end if opened_at is None else min(opened_at, end))

    async def reopen(self, relay: Relay, opened_at: int) -> Any:
        """Returns a recorded response early in a replay, at the point where the response originally started to stream.

        For example, a handler may run a step "save" while it reads the stream. The history then has "save" before the
        model request, which is recorded only when the stream ends. The handler needs the response to reach "save", so
        the replay cannot wait for the request's own position.
        """
        history, key = self._steps.history, (RUN, self._name, 0)
        position = history.positions[key]
        history.asked.add(key)
        await self._steps.replay().await_turn(min(opened_at, position) - 1)
        relay.before_end = self.run
        durable_exec.record_durable_unit(executed=False)
        result = values.decode(*step_records.open_result(self._steps, history.steps[position]))
        notes.detach(result)
        return result

    @property
    def _opened_at(self) -> int | None:
        return None if self.relay is None else self.relay.opened_at

    async def _run_try(self) -> Any:
        self._executed = True
        self._spent = RunUsage()
        self._error = None
        try:
            with contextlib.nullcontext() if self._metered is None else metering(self._metered, self._spent):
                result = await self._body()
        except Exception as e:
            self._error = e
            failure = failures.classify(e, self._policy)
            if failure is e:
                raise
            raise failure from e
        return notes.attach(result, self._notes_of_try())

    def _notes_of_try(self) -> Json:
        noted = dict(self.notes)
        if self._spent.has_values():
            noted["usage"] = durable_exec.JSON_CODEC.dump(RunUsage, self._spent)
        if self._opened_at is not None:
            noted["opened_at"] = self._opened_at
        return noted

    def _record_failure(self) -> str:
        """Remembers the metadata of the try that has just failed, and returns that metadata encoded for the history."""
        if self._opened_at is not None:
            # The handler has already read events of this failed try. It must therefore be replayed from the start after
            # the backoff, instead of continuing in memory.
            self._steps.keepable = False
        failed = self._notes_of_try()
        if self._error is not None:
            with contextlib.suppress(*objects.UNRECORDABLE):
                failed["error"] = objects.encode(self._error)
                if self._opened_at is not None:
                    failed["partial"] = objects.encode(getattr(self._error, failures.PARTIAL_RESPONSE, None))
        details = notes.pack(self._steps, failed)
        # Unpack the notes again, so that this run sees exactly the notes that a replay will see.
        self._failed_tries.append(notes.unpack(self._steps, details))
        return details

    def _replay_usage(self, recorded: Json) -> None:
        if self._metered is not None and "usage" in recorded:
            self._metered.incr(durable_exec.JSON_CODEC.load(RunUsage, recorded["usage"]))
