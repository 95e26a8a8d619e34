"""Traces tasks with OpenTelemetry, so that one trace leads from a submit to its handler. It needs the extra `otel`.

Call `taskraft.otel.instrument()` in both producers and workers. The spans and attributes are the same as in the Go SDK.
docs/operate/tracing.md describes the trace.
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
    """Creates OpenTelemetry spans for the submits and handlers of this process.

    Call this function in both producers and workers. A second call replaces the first.

    Args:
        tracer_provider: The provider of the spans. The default is the global provider. A pool process always uses its
            own global provider.

    Example:
        ```python
        import taskraft
        import taskraft.otel

        taskraft.otel.instrument()
        taskraft.client().submit_sync(taskraft.call("welcome", {"to": "ada@example.org"}))
        ```
    """
    uninstrument()
    middleware.add_middleware(_Tracing(tracer_provider))


def uninstrument() -> None:
    """Stops the tracing that `instrument` has started. Does nothing if tracing is off."""
    for installed in list(middleware.installed):
        if isinstance(installed, _Tracing):
            middleware.remove_middleware(installed)


class _Tracing(middleware.Middleware):
    observer = True

    def __init__(self, provider: trace.TracerProvider | None = None) -> None:
        self._tracer = trace.get_tracer("github.com/taskraft/taskraft", VERSION, provider)

    def __reduce__(self) -> tuple[Any, ...]:
        return _Tracing, ()  # a pool process uses its own global provider

    def submit(self, call: Call[Any]) -> Generator[Call[Any] | None, Submitted[Any]]:
        attributes = {
            "taskraft.queue": call.options.get("queue") or "default",
            "taskraft.kind": call.kind,
        }
        parent = _extract_context(call) if call.traceparent else None
        with self._tracer.start_as_current_span(
            "taskraft.submit", parent, trace.SpanKind.PRODUCER, attributes
        ) as span:
            headers = {"traceparent": "", "tracestate": ""}
            _W3C.inject(headers)
            task = yield dataclasses.replace(
                call, traceparent=headers["traceparent"], tracestate=headers["tracestate"]
            )
            if task.id:  # a task in the outbox has no id yet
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
            _extract_context(attempt),
            trace.SpanKind.CONSUMER,
            attributes,
            record_exception=False,
            set_status_on_exception=False,
        ) as span:
            try:
                yield
            except BaseException as e:
                if _is_failure(attempt, e):
                    _record_exception(span, e)
                    reason = attempt._stopping if isinstance(e, asyncio.CancelledError) else text_of(e)
                    span.set_status(trace.StatusCode.ERROR, f"{type(e).__name__}: {reason}")
                raise

    @contextlib.asynccontextmanager
    async def _around_collector_call(self, attempts: Sequence[Attempt], count: int) -> AsyncIterator[None]:
        # One call of a collector serves tasks from many traces, so its span starts a new trace that links to them.
        linked = (trace.get_current_span(_extract_context(attempt)).get_span_context() for attempt in attempts)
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
                    _record_exception(span, e)
                    span.set_status(trace.StatusCode.ERROR, f"{type(e).__name__}: {text_of(e)}")
                raise


def _record_exception(span: trace.Span, error: BaseException) -> None:
    """Records an exception on a span. Never raises, because that error would replace the handler's for outer middleware."""
    try:
        span.record_exception(error)
    except Exception:  # the error's __str__ has raised
        fields = {"exception.type": type(error).__name__, "exception.message": text_of(error)}
        span.add_event("exception", fields)


def _extract_context(carrier: Call[Any] | Attempt) -> context.Context:
    """Returns the trace context of a call or attempt. It excludes the current span, which a worker may have inherited."""
    headers = {"traceparent": carrier.traceparent, "tracestate": carrier.tracestate}
    return _W3C.extract(headers, context.Context())


def _is_failure(attempt: Attempt, error: BaseException) -> bool:
    """Returns False for an exception that only suspends or snoozes the task, or stops it so that it can be requeued."""
    waits = (bool(attempt.steps.park) and attempt.steps.error is None) or isinstance(intention_in(error), Snooze)
    return not waits and attempt._stopping not in ("draining", "lost")
