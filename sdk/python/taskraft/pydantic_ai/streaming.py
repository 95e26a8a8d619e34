"""Passes the events of a model's response to the handler while the step of the request is still running.

The reader is the handler's code that iterates over the stream, for example inside `agent.run_stream()`.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import copy
import dataclasses
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable
from typing import Any

import anyio
from pydantic_ai import RunContext, messages
from pydantic_ai.agent import EventStreamHandler
from pydantic_ai.models import CompletedStreamedResponse, StreamedResponse
from pydantic_ai.models.wrapper import WrapperModel

from .._workflow.state import current


class Relay:
    """Carries the events of one streamed request from its step to its reader."""

    def __init__(self) -> None:
        self.events: asyncio.Queue[Any] = asyncio.Queue()  # the queue gets None after the last event
        self.opened_at: int | None = None  # the length of the history when the first event arrived
        # In a replay, the handler awaits this function when it reaches the end of the stream. The function replays the
        # request's step, which was originally recorded at that point.
        self.before_end: Callable[[], Awaitable[Any]] | None = None

    def tee(self, handler: EventStreamHandler[Any] | None) -> EventStreamHandler[Any]:
        """Returns an event handler that passes each event both to the reader and to `handler`."""

        async def handle(ctx: RunContext[Any], events: AsyncIterable[Any]) -> None:
            relayed = self._relayed(events)
            if handler is not None:
                await handler(ctx, relayed)
            async for _ in relayed:
                pass

        return handle

    async def _relayed(self, events: AsyncIterable[Any]) -> AsyncIterator[Any]:
        history = current().history
        async for event in events:
            if self.opened_at is None:
                self.opened_at = len(history.steps) + history.recorded
            # Copy the event, because the model may change its parts before the reader gets them.
            self.events.put_nowait(copy.deepcopy(event))
            yield event


current_relay: contextvars.ContextVar[Relay | None] = contextvars.ContextVar("taskraft_relay", default=None)


class LiveModel(WrapperModel):
    """A model wrapper that lets the handler read a streamed response as soon as its first event arrives.

    The library's durable model, which this class wraps, opens a stream only after its step is recorded.
    """

    @contextlib.asynccontextmanager
    async def request_stream(
        self, messages: Any, model_settings: Any, model_request_parameters: Any, run_context: Any = None
    ) -> AsyncIterator[StreamedResponse]:
        relay = Relay()
        reader = asyncio.current_task()

        async def request() -> StreamedResponse:
            current_relay.set(relay)
            try:
                async with self.wrapped.request_stream(messages, model_settings, model_request_parameters, run_context) as recorded:
                    return recorded
            finally:
                relay.events.put_nowait(None)

        step = asyncio.create_task(request())
        try:
            first = await relay.events.get()
            if first is None:
                parameters = (await step).model_request_parameters
            else:
                _, parameters = self.wrapped.prepare_request(model_settings, model_request_parameters)
            yield _LiveResponse(self.model_name, parameters, relay, first, step)
        except asyncio.CancelledError:
            _cancel_with_reader(reader, step)
            raise
        finally:
            # Let the step finish even if the reader stops early, because a replay needs the recorded response.
            with anyio.CancelScope(shield=True):
                await asyncio.gather(step, return_exceptions=True)


def _cancel_with_reader(reader: Any, step: asyncio.Task[StreamedResponse]) -> None:
    """Cancels a step if its reader's asyncio task is cancelled, and checks again periodically until the step finishes.

    The reader is the handler's code that iterates over the stream. This function polls because a CancelledError does
    not prove that the reader was cancelled. Pydantic AI also cancels a stream whose reader has merely stopped early,
    and does not pass a later cancellation on.
    """
    if reader.cancelling():
        step.cancel()
    elif not step.done():
        step.get_loop().call_later(0.1, _cancel_with_reader, reader, step)


class _LiveResponse(CompletedStreamedResponse):
    """A response that yields live events, or the recorded parts if there are no live events.

    When the stream ends, the object holds the recorded response.
    """

    def __init__(self, model_name: str, parameters: Any, relay: Relay, first: Any, step: asyncio.Task[StreamedResponse]) -> None:
        self._is_partial = first is not None
        response = messages.ModelResponse([], model_name=model_name, state="incomplete") if self._is_partial else step.result().get()
        super().__init__(response, model_request_parameters=parameters)
        self._events = self._read(relay, first, step)

    def __aiter__(self) -> AsyncIterator[Any]:
        return self._events

    async def _read(self, relay: Relay, event: Any, step: asyncio.Task[StreamedResponse]) -> AsyncIterator[Any]:
        while event is not None:
            self._parts_manager.apply_event(event)
            yield self._track_final_result(event)
            event = await relay.events.get()
        recorded = await step
        self.response = recorded.get()
        self.state = recorded.state
        self._is_partial = False
        async for replayed in recorded:  # this iteration raises the stream's error if the stream has failed
            if relay.opened_at is None:
                yield self._track_final_result(replayed)
        if relay.before_end is not None:
            await relay.before_end()
        self._finished = True

    def _track_final_result(self, event: Any) -> Any:
        if isinstance(event, messages.FinalResultEvent):
            self.final_result_event = event
        return event

    def get(self) -> messages.ModelResponse:
        response = super().get()
        return dataclasses.replace(response, parts=self._parts_manager.get_parts()) if self._is_partial else response
