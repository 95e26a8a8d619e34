"""Passing the events of a model's response to the handler while the step of its request still runs."""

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
    """The connection between one streamed request's step and its reader."""

    def __init__(self) -> None:
        self.events: asyncio.Queue[Any] = asyncio.Queue()  # None follows the last
        self.opened_at: int | None = None  # the length of the history at the first event
        self.before_end: Callable[[], Awaitable[Any]] | None = None  # in a replay: waits for the step's turn

    def tee(self, handler: EventStreamHandler[Any] | None) -> EventStreamHandler[Any]:
        """Returns an event handler that serves both the reader and another handler."""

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
            self.events.put_nowait(copy.deepcopy(event))  # the model may change its parts before the reader gets them
            yield event


current_relay: contextvars.ContextVar[Relay | None] = contextvars.ContextVar("taskraft_relay", default=None)


class LiveModel(WrapperModel):
    """Wraps the library's durable model, whose streams open only when their step is recorded."""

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
            _cancel_with(reader, step)
            raise
        finally:
            with anyio.CancelScope(shield=True):  # a reader that stops early must find the response in a replay
                await asyncio.gather(step, return_exceptions=True)


def _cancel_with(reader: Any, step: asyncio.Task[StreamedResponse]) -> None:
    """Cancels a step once its reader's task is cancelled.

    The library also cancels a stream whose reader has only stopped early, and then passes no cancellation on.
    """
    if reader.cancelling():
        step.cancel()
    elif not step.done():
        step.get_loop().call_later(0.1, _cancel_with, reader, step)


class _LiveResponse(CompletedStreamedResponse):
    """A stream of live events, or of the recorded parts if there are none. It ends as the recorded response."""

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
            yield self._noted(event)
            event = await relay.events.get()
        recorded = await step
        self.response = recorded.get()
        self.state = recorded.state
        self._is_partial = False
        async for replayed in recorded:  # which raises the error of a stream that has failed
            if relay.opened_at is None:
                yield self._noted(replayed)
        if relay.before_end is not None:
            await relay.before_end()
        self._finished = True

    def _noted(self, event: Any) -> Any:
        if isinstance(event, messages.FinalResultEvent):
            self.final_result_event = event
        return event

    def get(self) -> messages.ModelResponse:
        response = super().get()
        return dataclasses.replace(response, parts=self._parts_manager.get_parts()) if self._is_partial else response
