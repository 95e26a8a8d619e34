"""Makes Pydantic AI agents durable: each model request and each tool call is a step of the running task.

Add `Durability` to an agent's capabilities. This package needs the extra `taskraft[pydantic-ai]`, and its manual is
docs/guides/agents.md. In its comments, "the library" is Pydantic AI. The package has these modules:

    operations.py  runs a model request or a tool call as a step
    outputs.py     runs output functions as steps
    runs.py        names the steps, and matches each agent run to a recorded run
    digests.py     computes the digests of the inputs by which runs are matched
    notes.py       stores the metadata that a step records in addition to its result
    usage.py       measures the usage of a tool call
    failures.py    decides about retries, and rebuilds recorded errors
    objects.py     serializes values together with their classes
    streaming.py   passes a streamed response to the handler as it arrives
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

_DEFAULT_POLICY = StepPolicy()

# True if the task's handler cannot see the events of a streamed response, because they go only to the
# event_stream_handler inside the step. A failed request can then be retried without replaying the handler.
_has_no_reader = contextvars.ContextVar("taskraft_no_reader", default=False)


class _Codec(durable_exec.DurabilityCodec):
    """A JSON codec that serializes fields by alias, because the model sees a tool's result with its aliases."""

    def __init__(self) -> None:
        self._adapter: Callable[[Any], TypeAdapter[Any]] = functools.cache(TypeAdapter)

    def dump(self, tp: Any, value: Any) -> Any:
        return self._adapter(tp).dump_python(value, mode="json", by_alias=True)

    def load(self, tp: Any, payload: Any) -> Any:
        return durable_exec.JSON_CODEC.load(tp, payload)


class Durability(durable_exec.BaseDurabilityCapability[Any]):
    """A Pydantic AI capability that runs an agent's model requests and tool calls as steps of the current task.

    When the task is replayed, finished steps return their recorded results instead of running again. Outside a task's
    handler, and inside a step, the capability has no effect.

    Args:
        model_policy: The retry policy of model requests. The default is `StepPolicy()`, which makes 3 tries.
        tool_policy: The retry policy of all other steps, such as tool calls. The default is `StepPolicy()`.
        event_stream_handler: A function that receives the agent's streamed events, such as `write_tokens`. By default
            there is none.
        models: Additional models that a run may select, by name. By default there are none.
        name: The name to use in the names of steps. The default is the agent's name.

    Example:
        ```python
        from pydantic_ai import Agent
        from pydantic_ai.models.test import TestModel

        import taskraft
        import taskraft.testing
        from taskraft.pydantic_ai import Durability

        agent = Agent(TestModel(), name="reader", capabilities=[Durability()])

        @taskraft.task
        async def summarize(text: str) -> str:
            return (await agent.run(f"Summarize: {text}")).output

        with taskraft.testing.inline():
            print(summarize.submit_sync("A long story").result_sync())
        ```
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
        model_policy: StepPolicy = _DEFAULT_POLICY,
        tool_policy: StepPolicy = _DEFAULT_POLICY,
        event_stream_handler: EventStreamHandler[Any] | None = None,
        models: Mapping[str, Model] | None = None,
        name: str | None = None,
    ) -> None:
        super().__init__(models=models, event_stream_handler=event_stream_handler, name=name)
        self._tool_policy = tool_policy
        self._handles_events = event_stream_handler is not None
        # Give every step a retry policy, because only a step with a policy records its error. Agents catch errors, so a
        # replay must see the same errors again.
        self._policies = durable_exec.RoleBasedOperationConfig(
            model=model_policy, tool=tool_policy, event=tool_policy, capability=tool_policy
        )

    @property
    def in_durable_context(self) -> bool:
        """Whether the calling code runs in a task's handler, and outside any step."""
        return current.get(None) is not None and not inside.get()

    def get_durable_operation_backend(self) -> durable_exec.DurableOperationBackend[StepPolicy]:
        """Returns the backend that runs the agent's operations as steps."""
        return Backend(agent_name=self.name, default_model_id=self.default_model_id, config=self._policies)

    def get_default_run_id(self) -> str | None:
        """Returns an id for a new run of this agent, or `None` outside a durable context.

        Runs are numbered, so that a replay gets the same ids.
        """
        return current_runs().start(self.name) if self.in_durable_context else None

    def get_default_conversation_id(self, run_id: str) -> str | None:
        """Returns a conversation id, or `None` outside a durable context.

        The id is derived from `run_id`, so that a replay gets the same id.
        """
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
        """Runs a node of the agent's graph, and records whether the task's handler can read the node's stream.

        `Agent.run` streams inside this hook, only to the `event_stream_handler`. `Agent.run_stream` streams outside
        this hook, to its caller.
        """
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
    """Writes the model's text to the task's live output as the text arrives.

    Pass this function as the `event_stream_handler` of `Durability`. Outside a task, it discards the events. The live
    output is never encrypted, even if the task's payload is.

    Args:
        ctx: The context of the agent run, which Pydantic AI passes.
        events: The streamed events, which Pydantic AI passes.
    """
    running = current.get(None)
    async for event in events:
        if running is None:
            continue
        if isinstance(event, messages.PartStartEvent) and isinstance(event.part, messages.TextPart):
            running.write(event.part.content)
        elif isinstance(event, messages.PartDeltaEvent) and isinstance(event.delta, messages.TextPartDelta):
            running.write(event.delta.content_delta)
        await running.drain_output()
