"""Durable Pydantic AI agents: each model request and tool call is a step of the running task.

    agent = Agent(model, name="reader", capabilities=[taskraft.pydantic_ai.Durability()])

It needs the extra taskraft[pydantic-ai]. docs/guides/agents.md is the manual.
"""

from __future__ import annotations

import contextlib
import functools
import hashlib
import re
import weakref
from collections import Counter
from collections.abc import AsyncIterable, Awaitable, Callable, Mapping
from typing import Any

from pydantic import TypeAdapter
from pydantic_ai import AgentRunResult, RunContext, durable_exec, exceptions, messages
from pydantic_ai.agent import EventStreamHandler
from pydantic_ai.capabilities import WrapRunHandler
from pydantic_ai.models import Model

from .durations import to_seconds
from .errors import Parked, Permanent, RetryAfter, StepFailed
from .steps import step_key
from .worker.attempt import attempt, current
from .workflow.context import inside
from .workflow.execute import StepPolicy
from .workflow.history import MAX_NAME
from .workflow.state import Steps

__all__ = ["Durability", "write_tokens"]

_DEFAULT = StepPolicy()
_MODEL_ERROR = re.compile(r"(?:ModelAPIError: )?(\w+) from model (.*?)(?: with status (\d+))?: (.*)", re.DOTALL)

_counts: weakref.WeakKeyDictionary[Steps, Counter[str]] = weakref.WeakKeyDictionary()  # for each run of a handler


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
        return _Backend(agent_name=self.name, default_model_id=self.default_model_id, config=self._policies)

    def get_default_run_id(self) -> str | None:
        """Numbers the runs of this agent, so that a replay gets the same ids."""
        return f"{_run_prefix()}{self.name}-{_count(self.name)}" if self.in_durable_context else None

    def get_default_conversation_id(self, run_id: str) -> str | None:
        """Derives the id from the run's, so that a replay gets the same."""
        return durable_exec.conversation_id_from_run_id(run_id) if self.in_durable_context else None

    async def wrap_run(self, ctx: RunContext[Any], *, handler: WrapRunHandler) -> AgentRunResult[Any]:
        """Keeps replayed steps out of the agent's traces and token metrics."""
        with durable_exec.replay_scope() if self.in_durable_context else contextlib.nullcontext():
            return await super().wrap_run(ctx, handler=handler)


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


class _Backend(durable_exec.JournalCallableOperationBackend[StepPolicy]):
    def execution_attempt(self) -> int:
        return attempt().number

    async def execute(
        self,
        *,
        operation_id: durable_exec.DurableOperationId,
        name: str,
        body: Callable[[], Awaitable[object]],
        cache_key: tuple[object, ...],
        config: StepPolicy,
    ) -> object:
        executed = False

        async def run() -> Any:
            nonlocal executed
            executed = True
            try:
                return await body()
            except exceptions.ModelAPIError as e:
                raise _to_failure(e, config) from e
            except Exception as e:
                if durable_exec.is_non_retryable(e):
                    raise Permanent(f"{type(e).__name__}: {e}") from e
                raise

        try:
            with attempt().steps.suspending_promptly():  # for a backoff: the tasks of the library never look idle
                return await config.step(_step_name(name, cache_key), run)
        except StepFailed as e:
            if found := _MODEL_ERROR.fullmatch(e.error):
                error = _to_model_error(*found.groups())
                # Like StepFailed it is permanent, because another attempt would only replay it.
                error.__class__ = type(type(error).__name__, (type(error), Permanent), {})
                raise error from e
            raise
        finally:
            durable_exec.record_durable_unit(executed=executed)


def _run_prefix() -> str:
    """Returns the part of a run's id that differs between tasks, and after a restart."""
    return f"{step_key()}-r{attempt().assignment.get('round', 0)}/"


def _count(name: str) -> int:
    counts = _counts.setdefault(attempt().steps, Counter())
    counts[name] += 1
    return counts[name]


def _step_name(operation: str, inputs: tuple[object, ...]) -> str:
    """Returns "OPERATION RUN CALL NUMBER". Unfinished tasks have recorded these names, so they must not change.

    Parallel tool calls can start in another order in a replay, so each call counts its own steps.
    """
    parts: list[str | None] = [operation]
    for one in inputs:
        if isinstance(one, RunContext):
            parts += [(one.run_id or "").removeprefix(_run_prefix()), one.tool_call_id]
        elif kind := getattr(one, "event_kind", None):
            parts += [kind, getattr(one, "tool_call_id", None)]
    name = " ".join(filter(None, parts)).encode("unicode_escape").decode()  # the model chooses the ids of calls
    name = f"{name} {_count(name)}"
    if len(name) > MAX_NAME:
        name = f"{name[: MAX_NAME - 17]}~{hashlib.sha256(name.encode()).hexdigest()[:16]}"
    return name


def _to_failure(error: exceptions.ModelAPIError, policy: StepPolicy) -> Exception:
    """Returns the error of a failed try. Only its text is recorded, so that has all that _to_model_error needs."""
    text = f"{type(error).__name__} from model {error.model_name}"
    if isinstance(error, exceptions.ModelHTTPError):
        text += f" with status {error.status_code}: {error.body}"
    else:
        text += f": {error}"
    if durable_exec.is_non_retryable(error) or isinstance(error, exceptions.ModelRequestRejectedError):
        return Permanent(text)
    delay = durable_exec.model_error_retry_after(error, maximum=to_seconds(policy.backoff[1]))
    failure: Exception = exceptions.ModelAPIError(error.model_name, text) if delay is None else RetryAfter(delay, text)
    return failure


def _to_model_error(kind: str, model: str, status: str | None, message: str) -> exceptions.ModelAPIError:
    """Rebuilds a model's error, because fallbacks and compaction depend on its class."""
    category: Any = getattr(exceptions, kind, None)
    if status:
        with contextlib.suppress(KeyError, TypeError, ValueError):  # it is no category of HTTP errors
            return exceptions.ModelHTTPError.for_category(category, status_code=int(status), model_name=model, body=message)
        return exceptions.ModelHTTPError(int(status), model, message)
    with contextlib.suppress(TypeError):  # the class is unknown, or needs more arguments
        if issubclass(category, exceptions.ModelAPIError):
            error: exceptions.ModelAPIError = category(model_name=model, message=message)
            return error
    return exceptions.ModelAPIError(model, message)
