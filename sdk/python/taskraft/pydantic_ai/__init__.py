"""Durable Pydantic AI agents: each model request and tool call is a step of the running task.

    agent = Agent(model, name="reader", capabilities=[taskraft.pydantic_ai.Durability()])

It needs the extra taskraft[pydantic-ai]. docs/guides/agents.md is the manual.

    operations.py  runs a model request or a tool call as a step
    outputs.py     output functions
    runs.py        step names, and which recorded run a run continues, by the digests of digests.py
    notes.py       what a step records besides its result
    usage.py       the usage of a tool call
    failures.py    retries, and rebuilt errors
    objects.py     values together with their classes
    streaming.py   responses that the handler reads as they arrive
"""

from __future__ import annotations

import contextlib
import contextvars
import functools
from collections.abc import AsyncIterable, Callable, Mapping
from typing import Any

from pydantic import TypeAdapter
from pydantic_ai import AgentRunResult, RunContext, durable_exec, messages
from pydantic_ai.agent import EventStreamHandler
from pydantic_ai.capabilities import WrapRunHandler
from pydantic_ai.models import Model

from .._worker.attempt import current
from .._workflow.context import inside
from .._workflow.step_runner import StepPolicy
from ..errors import Parked, Permanent
from .operations import Backend
from .outputs import process_output
from .runs import current_runs
from .streaming import LiveModel, current_relay

__all__ = ["Durability", "write_tokens"]

_DEFAULT = StepPolicy()

# Whether a response is streamed only for the event_stream_handler in its step, so that a retry needs no replay.
_has_no_reader = contextvars.ContextVar("taskraft_no_reader", default=False)


class _Codec(durable_exec.DurabilityCodec):
    """A JSON codec that keeps aliases, because the model sees a tool's result with them."""

    def __init__(self) -> None:
        self._adapter: Callable[[Any], TypeAdapter[Any]] = functools.cache(TypeAdapter)

    def dump(self, tp: Any, value: Any) -> Any:
        return self._adapter(tp).dump_python(value, mode="json", by_alias=True)

    def load(self, tp: Any, payload: Any) -> Any:
        return durable_exec.JSON_CODEC.load(tp, payload)


class Durability(durable_exec.BaseDurabilityCapability[Any]):
    """The capability that makes an agent durable in a handler. Elsewhere, and inside a step, it has no effect.

    model_policy is the retry policy of model requests, and tool_policy that of all other steps.
    models has the further models that a run may select, and name replaces the agent's name.
    """

    engine_spec = durable_exec.DurabilityEngineSpec(
        engine_name="Taskraft",
        durable_unit_noun="step",
        durable_container_noun="task",
        codec=_Codec(),
        serialization_failure=lambda e: Permanent(f"the step's result cannot be recorded: {e}"),
        toolset_lifecycles={"function": "enter-always", "mcp": "enter-in-durable-unit", "dynamic": "enter-never"},
        unsupported_runtime_toolset_kinds=frozenset({"function", "mcp", "dynamic"}),
        control_flow_error_types=(Parked,),
    )

    def __init__(
        self,
        *,
        model_policy: StepPolicy = _DEFAULT,
        tool_policy: StepPolicy = _DEFAULT,
        event_stream_handler: EventStreamHandler[Any] | None = None,
        models: Mapping[str, Model] | None = None,
        name: str | None = None,
    ) -> None:
        super().__init__(models=models, event_stream_handler=event_stream_handler, name=name)
        self._tool_policy = tool_policy
        self._handles_events = event_stream_handler is not None
        # Every step has a policy, because agents catch errors, and only a policy records them for a replay.
        self._policies = durable_exec.RoleBasedOperationConfig(
            model=model_policy, tool=tool_policy, event=tool_policy, capability=tool_policy
        )

    @property
    def in_durable_context(self) -> bool:
        """Whether a handler runs here, outside its steps."""
        return current.get(None) is not None and not inside.get()

    def get_durable_operation_backend(self) -> durable_exec.DurableOperationBackend[StepPolicy]:
        """Returns the backend that runs the agent's operations as steps."""
        return Backend(agent_name=self.name, default_model_id=self.default_model_id, config=self._policies)

    def get_default_run_id(self) -> str | None:
        """Numbers the runs of this agent, so that a replay gets the same ids."""
        return current_runs().start(self.name) if self.in_durable_context else None

    def get_default_conversation_id(self, run_id: str) -> str | None:
        """Derives the id from the run's, so that a replay gets the same."""
        return durable_exec.conversation_id_from_run_id(run_id) if self.in_durable_context else None

    async def wrap_run(self, ctx: RunContext[Any], *, handler: WrapRunHandler) -> AgentRunResult[Any]:
        """Keeps replayed steps out of the agent's traces and token metrics."""
        with durable_exec.replay_scope() if self.in_durable_context else contextlib.nullcontext():
            return await super().wrap_run(ctx, handler=handler)

    async def wrap_output_process(self, ctx: RunContext[Any], *, output_context: Any, output: Any, handler: Any) -> Any:
        """Runs an output function as a step."""
        if not self.in_durable_context or not output_context.has_function or ctx.partial_output:
            return await handler(output)
        return await process_output(ctx, f"{self.name}__output", functools.partial(handler, output), self._tool_policy)

    async def wrap_node_run(self, ctx: RunContext[Any], *, node: Any, handler: Any) -> Any:
        """Tells Agent.run, which streams inside this hook, from Agent.run_stream, which streams outside it."""
        before = _has_no_reader.set(self._handles_events)
        try:
            return await handler(node)
        finally:
            _has_no_reader.reset(before)

    async def _build_durable_model(self, ctx: RunContext[Any], request_context: Any) -> Any:
        model = await super()._build_durable_model(ctx, request_context)
        return LiveModel(model) if request_context.streaming and not _has_no_reader.get() else model

    def _model_stream_event_handler(self) -> EventStreamHandler[Any] | None:
        handler = super()._model_stream_event_handler()
        relay = current_relay.get()
        return handler if relay is None else relay.tee(handler)


async def write_tokens(ctx: RunContext[Any], events: AsyncIterable[messages.AgentStreamEvent]) -> None:
    """An event_stream_handler that writes the model's text to the task's live output, which is never encrypted."""
    running = current.get(None)
    async for event in events:
        if running is None:
            continue
        if isinstance(event, messages.PartStartEvent) and isinstance(event.part, messages.TextPart):
            running.write(event.part.content)
        elif isinstance(event, messages.PartDeltaEvent) and isinstance(event.delta, messages.TextPartDelta):
            running.write(event.delta.content_delta)
        await running.drain_output()
