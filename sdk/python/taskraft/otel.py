"""OpenTelemetry: one trace from a submit to its handler. Needs the extra `otel`.

    taskraft.otel.instrument()  # in producers and in workers

The spans and attributes are those of the Go SDK. docs/operate/tracing.md describes the trace.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections.abc import AsyncIterator, Generator, Sequence
from typing import Any

from opentelemetry import context, trace
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from ._tasks.call import Call
from ._tasks.submitted import Submitted
from ._values.intentions import intention_in
from ._values.tracebacks import text_of
from ._worker import Attempt, middleware
from .errors import Snooze
from .version import VERSION

# The API carries W3C Trace Context, whichever propagator the application uses for HTTP.
_W3C = TraceContextTextMapPropagator()


def instrument(tracer_provider: trace.TracerProvider | None = None) -> None:
    """Traces the submits and handlers of this process, by default with the global provider."""
    uninstrument()
    middleware.add_middleware(_Tracing(tracer_provider))


def uninstrument() -> None:
    """Undoes instrument."""
    for installed in list(middleware.installed):
        if isinstance(installed, _Tracing):
            middleware.remove_middleware(installed)


class _Tracing(middleware.Middleware):
    observer = True

    def __init__(self, provider: trace.TracerProvider | None = None) -> None:
        self._tracer = trace.get_tracer("github.com/taskraft/taskraft", VERSION, provider)

    def __reduce__(self) -> tuple[Any, ...]:
        return _Tracing, ()  # a pool process has a global provider of its own

    def submit(self, call: Call[Any]) -> Generator[Call[Any] | None, Submitted[Any]]:
        attributes = {
            "taskraft.queue": call.options.get("queue") or "default",
            "taskraft.kind": call.kind,
        }
        parent = _extract(call) if call.traceparent else None
        with self._tracer.start_as_current_span(
            "taskraft.submit", parent, trace.SpanKind.PRODUCER, attributes
        ) as span:
            headers = {"traceparent": "", "tracestate": ""}
            _W3C.inject(headers)
            task = yield dataclasses.replace(
                call, traceparent=headers["traceparent"], tracestate=headers["tracestate"]
            )
            if task.id:  # a row of the outbox has no id yet
                span.set_attribute("taskraft.task", task.id)

    def handle(self, attempt: Attempt) -> Generator[None, Any]:
        attributes: dict[str, str | int] = {
            "taskraft.task": attempt.task,
            "taskraft.queue": attempt.queue,
            "taskraft.kind": attempt.kind,
            "taskraft.attempt": attempt.number,
            "taskraft.fence": attempt.fence,
        }
        with self._tracer.start_as_current_span(
            "taskraft.run",
            _extract(attempt),
            trace.SpanKind.CONSUMER,
            attributes,
            record_exception=False,
            set_status_on_exception=False,
        ) as span:
            try:
                yield
            except BaseException as e:
                if _is_failure(attempt, e):
                    _record(span, e)
                    why = attempt._stopping if isinstance(e, asyncio.CancelledError) else text_of(e)
                    span.set_status(trace.StatusCode.ERROR, f"{type(e).__name__}: {why}")
                raise

    @contextlib.asynccontextmanager
    async def _around_collector_call(self, attempts: Sequence[Attempt], count: int) -> AsyncIterator[None]:
        # A call serves many traces, so its span begins a new one.
        linked = (trace.get_current_span(_extract(attempt)).get_span_context() for attempt in attempts)
        with self._tracer.start_as_current_span(
            "taskraft.collect",
            context.Context(),
            trace.SpanKind.CONSUMER,
            {"taskraft.tasks": count},
            [trace.Link(span_context) for span_context in linked if span_context.is_valid],
            record_exception=False,
            set_status_on_exception=False,
        ) as span:
            try:
                yield
            except BaseException as e:
                if not isinstance(intention_in(e), Snooze):
                    _record(span, e)
                    span.set_status(trace.StatusCode.ERROR, f"{type(e).__name__}: {text_of(e)}")
                raise


def _record(span: trace.Span, error: BaseException) -> None:
    """Never raises: the outer middleware would get that error in place of the handler's."""
    try:
        span.record_exception(error)
    except Exception:  # from the error's __str__
        fields = {"exception.type": type(error).__name__, "exception.message": text_of(error)}
        span.add_event("exception", fields)


def _extract(carrier: Call[Any] | Attempt) -> context.Context:
    """Returns a context without the current span, which a worker may inherit from its starter."""
    headers = {"traceparent": carrier.traceparent, "tracestate": carrier.tracestate}
    return _W3C.extract(headers, context.Context())


def _is_failure(attempt: Attempt, error: BaseException) -> bool:
    """A handler also raises to wait, and when its worker requeues the task."""
    waits = (bool(attempt.steps.park) and attempt.steps.error is None) or isinstance(intention_in(error), Snooze)
    return not waits and attempt._stopping not in ("draining", "lost")
