"""Running one operation of an agent as a step with notes."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Awaitable, Callable
from typing import Any

from pydantic_ai import RunContext, RunUsage, durable_exec

from .. import _values as values
from .._workflow import step_runner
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
    """Runs the library's durable operations."""

    def execution_attempt(self) -> int:
        return int(current().attempt.assignment.get("attempt", 1))

    async def execute(
        self, *, operation_id: durable_exec.DurableOperationId, name: str, body: Body, cache_key: tuple[Any, ...], config: StepPolicy
    ) -> object:
        runs = current_runs()
        ctx = next((one for one in cache_key if isinstance(one, RunContext)), None)
        if ctx is not None and isinstance(operation_id, durable_exec.ModelRequestId):
            return await _request(ctx, name, cache_key[1], body, config)
        if ctx is not None and (run := runs.of(ctx)).numbered and run.record is None:
            await runs.claim(run, digests_of(ctx.messages, ctx.prompt, run.concurrent and outline(ctx.deps)))
        # The library records the usage of a capability's operation by itself.
        metered = ctx.usage if ctx is not None and isinstance(operation_id, durable_exec.ToolsetCallToolId) else None
        return await Operation(runs.step_name(name, cache_key), body, config, metered=metered).run()


async def _request(ctx: RunContext[Any], name: str, history: list[Any], body: Body, policy: StepPolicy) -> Any:
    """Runs a model request."""
    runs = current_runs()
    run = runs.of(ctx)
    run.requests += 1
    is_first = run.requests == 1
    # The earlier messages of a later request are in the digests before it.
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
    """One step. It records what its body adds to metered."""

    def __init__(
        self, name: str, body: Body, policy: StepPolicy, *, metered: RunUsage | None = None, relay: Relay | None = None
    ) -> None:
        self.notes: Json = {}  # for every try
        self.relay = relay
        self._name = name
        self._body = body
        self._policy = policy
        self._metered = metered
        self._steps = current()
        self._executed = False
        self._spent = RunUsage()  # by the latest try
        self._error: Exception | None = None  # of the latest try
        self._failed_tries: list[Json] = []  # their notes
        while failure := self._steps.history.find((FAILURE, name, len(self._failed_tries))):
            self._failed_tries.append(notes.of_step(self._steps, failure))

    @property
    def is_recorded(self) -> bool:
        """Whether an earlier attempt has recorded its result."""
        return self._steps.history.has((RUN, self._name, 0))

    def recorded_notes(self) -> Json | None:
        """Returns the notes of the latest recorded try, or None if there is no such try."""
        if step := self._steps.history.find((RUN, self._name, 0)):
            return notes.of_step(self._steps, step)
        return self._failed_tries[-1] if self._failed_tries else None

    async def run(self) -> Any:
        """Returns the recorded result, or raises the recorded error."""
        for failed in self._failed_tries:
            self._replay_usage(failed)
        try:
            with self._steps.suspending_promptly():  # for a backoff: the tasks of the library never look idle
                do = functools.partial(self._try)
                result = await step_runner.run(self._name, do, self._policy, blocking=False, details=self._note_failure)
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
        """Stops the replay from waiting for the steps of the readers of failed tries, which need a stream first.

        opened_at is the note of the try that has succeeded.
        """
        start = next((failed["opened_at"] for failed in self._failed_tries if "opened_at" in failed), None)
        if start is None:
            return
        history = self._steps.history
        last_failure = history.positions[FAILURE, self._name, len(self._failed_tries) - 1]
        await self._steps.replay().turn(min(start, last_failure) - 1)
        if history.steps[last_failure].get("result") == step_runner.FINAL:
            end = last_failure
        else:
            end = history.positions.get((RUN, self._name, 0), len(history.steps))
        with self._steps.lock:
            history.skip_to(end if opened_at is None else min(opened_at, end))

    async def reopen(self, relay: Relay, opened_at: int) -> Any:
        """Returns a recorded response ahead of its turn, because its reader may have made steps while it streamed."""
        history, key = self._steps.history, (RUN, self._name, 0)
        position = history.positions[key]
        history.asked.add(key)
        await self._steps.replay().turn(min(opened_at, position) - 1)
        relay.before_end = self.run
        durable_exec.record_durable_unit(executed=False)
        result = values.decode(*step_runner.open_result(self._steps, history.steps[position]))
        notes.detach(result)
        return result

    @property
    def _opened_at(self) -> int | None:
        return None if self.relay is None else self.relay.opened_at

    async def _try(self) -> Any:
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

    def _note_failure(self) -> str:
        """Notes that a try has just failed, and returns its packed notes."""
        if self._opened_at is not None:
            self._steps.keepable = False  # events cannot be taken back, so the backoff must end in a replay
        failed = self._notes_of_try()
        if self._error is not None:
            with contextlib.suppress(*objects.UNRECORDABLE):
                failed["error"] = objects.encode(self._error)
                if self._opened_at is not None:
                    failed["partial"] = objects.encode(getattr(self._error, failures.PARTIAL_RESPONSE, None))
        details = notes.pack(self._steps, failed)
        self._failed_tries.append(notes.unpack(self._steps, details))  # as a replay will read them
        return details

    def _replay_usage(self, recorded: Json) -> None:
        if self._metered is not None and "usage" in recorded:
            self._metered.incr(durable_exec.JSON_CODEC.load(RunUsage, recorded["usage"]))
