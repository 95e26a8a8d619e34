"""One trace from a submit to its handler, with the OpenTelemetry SDK."""

import asyncio
import pickle

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider, sampling
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

import taskraft
import taskraft.otel


def trace_id():
    return trace.get_current_span().get_span_context().trace_id


@taskraft.task(queue="traced")
def trace_of_thread() -> int:
    return trace_id()


@taskraft.task(queue="traced", process=True)
def trace_of_process() -> int:
    return trace_id()


@taskraft.task(queue="traced")
async def traces_of_children() -> list[int]:
    step = await trace_of_thread.step("child")
    return [trace_id(), step, await trace_of_thread.run(), await trace_of_process.run()]


@taskraft.task(queue="traced", max_attempts=1)
def traced_failure() -> None:
    raise ValueError("out of stock")


@pytest.fixture
def traced():
    spans = InMemorySpanExporter()
    provider = TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(spans))
    for _ in range(2):  # the second call replaces the first
        taskraft.otel.instrument(provider)
    yield provider.get_tracer("app"), spans
    taskraft.otel.uninstrument()


def test_one_trace_from_the_request_to_every_handler(traced, taskraft_master):
    tracer, spans = traced
    with tracer.start_as_current_span("request") as request:
        task = traces_of_children.submit_sync()
    assert task.result_sync(60) == [request.get_span_context().trace_id] * 4

    own = [s for s in spans.get_finished_spans() if s.attributes.get("taskraft.task") == task.id]
    (submit,) = (s for s in own if s.name == "taskraft.submit")
    assert (submit.parent.span_id, submit.kind) == (request.get_span_context().span_id, trace.SpanKind.PRODUCER)
    runs = [s for s in own if s.name == "taskraft.run"]
    assert [s.attributes["taskraft.attempt"] for s in runs] == [1, 2]
    assert all(s.status.is_ok and s.kind == trace.SpanKind.CONSUMER for s in runs), "a wait is no error"


def test_concurrent_submits_keep_their_own_traces(traced, taskraft_master):
    async def request():
        with traced[0].start_as_current_span("request"):
            return trace_id(), await trace_of_thread.run()

    async def main():
        return await asyncio.gather(*(request() for _ in range(20)))

    pairs = asyncio.run(main())
    assert all(sent == seen for sent, seen in pairs) and len(set(pairs)) == 20


def test_failure_is_an_error_of_the_span(traced, taskraft_master):
    with pytest.raises(taskraft.TaskDead):
        traced_failure.run_sync()
    (run,) = (s for s in traced[1].get_finished_spans() if s.name == "taskraft.run")
    assert run.status.description == "ValueError: out of stock"
    assert run.events[0].attributes["exception.type"] == "ValueError"


def test_unsampled_trace_stays_unsampled(traced, taskraft_master):
    with TracerProvider(sampling.ALWAYS_OFF, shutdown_on_exit=False).get_tracer("app").start_as_current_span("request"):
        assert trace_of_thread.run_sync() == trace_id()
    assert traced[1].get_finished_spans() == ()


def test_middleware_reaches_a_pool_process_without_its_provider(traced):
    (tracing,) = taskraft._worker.middleware.installed
    assert type(pickle.loads(pickle.dumps(tracing))) is type(tracing)
