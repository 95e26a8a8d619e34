"""Collectors: one call of a function for the items of many tasks."""

import asyncio
import contextlib
import errno
import logging
import math
import multiprocessing
import sys
import threading
import time
import traceback
import types

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

import taskraft
import taskraft.otel
from taskraft import Collector, Permanent, RetryAfter, Snooze
from taskraft._client.client import use
from taskraft._client.task import registry
from taskraft._worker.attempt import current
from workers import until

both_forms = pytest.mark.parametrize("form", ["async", "def"])


def double(items):
    return [Permanent("invalid row") if item == 13 else 2 * item for item in items]


async def double_async(items):
    return double(items)


def gather(collector, items):
    """Returns the results and exceptions of items that are added together, outside a handler."""

    async def add_all():
        return await asyncio.gather(*map(collector, items), return_exceptions=True)

    return asyncio.run(add_all())


def raising(error):
    def function(items):
        raise error

    return function


class Gate:
    """A `def` function that notes its calls, and blocks those with the item 0 until it is opened."""

    def __init__(self):
        self.calls = []
        self.opened = threading.Event()

    def __call__(self, items):
        self.calls.append(sorted(items))
        if 0 in items:
            assert self.opened.wait(60)
        return double(items)


@pytest.fixture
def gate():
    gate = Gate()
    yield gate
    gate.opened.set()


@pytest.fixture
def serve(_taskraft_process):
    """Returns a function that starts a worker for a handler of a collector, and returns the task's definition."""
    before = use(_taskraft_process.client)
    stack = contextlib.ExitStack()

    def start(collector, form, slots=8, drain_timeout=30, **options):
        async def on_loop(item: int) -> int:
            task.entered.append(item)
            return await collector(item)

        def on_thread(item: int) -> int:
            task.entered.append(item)
            return collector.add_sync(item)

        def on_own_loop(item: int) -> int:
            task.entered.append(item)
            return asyncio.run(collector(item))

        async def in_step(item: int) -> int:
            first = await taskraft.step("insert", collector.add, item)
            await taskraft.sleep("nap", 0.01)
            return first

        handler = {"async": on_loop, "def": on_thread, "own loop": on_own_loop, "step": in_step}[form]
        task = taskraft.task(kind="collected", queue="collected", **options)(handler)
        del registry["collected"]
        task.entered = []
        task.worker = taskraft.Worker(task, slots=slots, drain_timeout=drain_timeout)
        task.worker.start()
        stack.callback(task.worker.stop)
        return task

    with stack:
        yield start
    use(before)


def outcome(submitted):
    try:
        return submitted.result_sync(timeout=60)
    except taskraft.TaskFailed as e:
        return e.error.partition("\n")[0] if isinstance(e, taskraft.TaskDead) else "cancelled"


def submit(task, *items):
    return [task.submit_sync(item) for item in items]


@pytest.mark.parametrize(
    "function",
    [double, double_async, lambda items: double_async(items), lambda items: iter(double(items))],
    ids=["def", "async", "lambda", "iterator"],
)
def test_each_item_gets_its_own_outcome(function):
    first, bad, last = gather(Collector(function), [1, 13, 3])
    assert (first, type(bad), str(bad), last) == (2, Permanent, "invalid row", 6)
    assert Collector(function).add_sync(4) == 8
    with pytest.raises(Permanent):
        Collector(function).add_sync(13)


def test_size_and_calls_are_limits():
    sizes, running, peak = [], set(), []

    async def function(items):
        sizes.append(len(items))
        running.add(items[0])
        await asyncio.sleep(0)
        peak.append(len(running))
        running.remove(items[0])

    collector = Collector(function, calls=2)
    assert gather(collector, range(450)) == [None] * 450
    assert (sizes, max(peak), collector._queues) == ([100, 100, 100, 100, 50], 2, {})


@pytest.mark.parametrize(
    "function, want",
    [
        (lambda items: items[1:], "ValueError: the collector's function returned 1 results for 2 items"),
        (lambda items: False, "Permanent: the collector's function returned bool, want a list"),
        (lambda items: iter(()), "Permanent: the collector's function returned no results, want a list"),
        (dict.fromkeys, "Permanent: the collector's function returned dict, want a list with a result for each item"),
        (raising(KeyError("id")), "KeyError: 'id'"),
        (raising(Permanent("bad")), "SharedCallFailed: a call with several items failed: Permanent: bad"),
        (raising(SystemExit(3)), "RuntimeError: the collector's function ended with SystemExit: 3"),
        (raising(asyncio.CancelledError()), "RuntimeError: the collector's function ended with CancelledError"),
        (lambda items: [asyncio.CancelledError()] * 2, "RuntimeError: the collector's function ended with CancelledError"),
        (lambda items: taskraft.attempt(), "LookupError: no handler runs here"),
    ],
)
def test_a_failed_call_fails_every_item(function, want):
    errors = gather(Collector(function, size=2), range(4))
    assert [f"{type(e).__name__}: {e}"[: len(want)] for e in errors] == [want] * 4


def test_a_row_count_is_a_success():
    assert gather(Collector(len, size=2), range(4)) == [None] * 4


def test_the_failures_that_gather_returns_are_no_results():
    async def invert(item):
        return 1 / item

    async def invert_all(items):
        return await asyncio.gather(*map(invert, items), return_exceptions=True)

    async def main():
        collector = Collector(invert_all)
        with pytest.raises(ZeroDivisionError):
            await collector(0)
        assert await collector(2) == 0.5

    asyncio.run(main())


def test_a_timed_out_task_frees_its_slot_when_its_retry_starts(serve, gate, monkeypatch):
    monkeypatch.setattr("taskraft._worker.collector.queue.LONGEST_STOP", 0.01)
    task = serve(Collector(gate, size=1), "async", slots=1, timeout=0.5, max_attempts=1)
    assert outcome(task.submit_sync(0))
    assert outcome(task.using(timeout=60).submit_sync(1)) == 2


def await_timeouts(task, count):
    until(lambda: [one._stopping for one in task.worker._running()] == ["timed_out"] * count, "the timeouts")


@pytest.mark.parametrize("form", ["async", "def", "own loop"])
def test_a_timed_out_task_waits_for_its_call_and_succeeds_with_it(serve, gate, form, monkeypatch):
    monkeypatch.setattr("taskraft._worker.activity.HUNG", 0.1)
    task = serve(Collector(gate, size=3, wait="1h"), form, timeout=2, max_attempts=1)
    *valid, invalid = submit(task, 0, 1, 13)
    await_timeouts(task, 3)
    time.sleep(0.75)  # in which the handlers could count as hung
    gate.opened.set()
    assert ([outcome(one) for one in valid], invalid.wait_sync(60).state, gate.calls) == ([0, 2], "DEAD", [[0, 1, 13]])


def test_a_handler_that_goes_on_after_a_late_result_is_cancelled(serve, gate):
    collector = Collector(gate, size=1)

    async def collect_and_go_on(item):
        await collector(item)
        await asyncio.Event().wait()

    task = serve(collect_and_go_on, "async", timeout=0.5, max_attempts=1)
    submitted = task.submit_sync(0)
    await_timeouts(task, 1)
    gate.opened.set()
    until(lambda: not task.worker._running(), "the end of the handler")
    assert submitted.wait_sync(60).state == "DEAD"


class Slotted(Exception):
    __slots__ = ("row",)

    def __init__(self, *, row):
        super().__init__(f"bad row {row}")
        self.row = row


@pytest.mark.parametrize(
    "error", [Snooze(30, "busy"), RetryAfter(5), OSError(errno.ENOENT, "gone", "a.csv"), Slotted(row=7)], ids=lambda e: type(e).__name__
)
def test_each_task_gets_a_copy_of_a_raised_exception(error):
    error.__cause__ = cause = ValueError()
    error.__notes__ = ["a note"]
    errors = gather(Collector(raising(error)), range(50))
    assert len({id(e) for e in errors} | {id(e.__notes__) for e in errors}) == 100
    assert len({len(traceback.extract_tb(e.__traceback__)) for e in errors}) == 1
    for e in errors:
        assert (type(e), str(e), vars(e), e.__cause__) == (type(error), str(error), vars(error), cause)
        assert all(getattr(e, name, None) == getattr(error, name, None) for name in ("errno", "row"))
        assert traceback.extract_tb(e.__traceback__)[-1].name == "function"


def test_the_traceback_of_an_exception_without_copies_does_not_grow():
    class Odd(Exception):
        def __new__(cls, *, code):
            return super().__new__(cls)

        def __init__(self, *, code):
            super().__init__(code)

    def depth(count):
        return len(traceback.extract_tb(gather(Collector(raising(Odd(code=1))), range(count))[0].__traceback__))

    assert depth(50) == depth(2)


def test_an_async_function_is_cancelled_with_its_last_caller():
    async def main():
        began, cancelled = asyncio.Event(), asyncio.Event()

        async def hang(items):
            began.set()
            try:
                await asyncio.Event().wait()
            finally:
                cancelled.set()

        collector = Collector(hang, size=2)
        first, second = (asyncio.ensure_future(collector(item)) for item in range(2))
        await began.wait()
        first.cancel()
        for _ in range(10):
            await asyncio.sleep(0)
        assert not first.done() and not cancelled.is_set()
        second.cancel()
        await asyncio.wait([first, second])
        assert first.cancelled() and second.cancelled() and cancelled.is_set() and not collector._queues

    asyncio.run(main())


def test_each_event_loop_has_its_own_calls():
    together = threading.Barrier(2, timeout=60)
    results = {}

    async def function(items):
        together.wait()
        return [threading.current_thread().name] * len(items)

    collector = Collector(function, size=3)
    threads = [threading.Thread(target=lambda n=n: results.update({n: gather(collector, range(3))}), name=n) for n in "ab"]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert results == {"a": ["a"] * 3, "b": ["b"] * 3}


@pytest.mark.parametrize(
    "options, want",
    [
        ({"size": 0}, "size: got 0, want a whole number, 1 or more"),
        ({"size": 1.5}, "size: got 1.5, want a whole number, 1 or more"),
        ({"calls": -1}, "calls: got -1, want a whole number, 1 or more"),
        ({"wait": -1}, "wait: got -1, want a duration, 0 or more"),
        ({"wait": float("inf")}, "wait: got inf, want a duration, 0 or more"),
    ],
)
def test_invalid_options(options, want):
    with pytest.raises(ValueError, match=want):
        Collector(double, **options)


@pytest.mark.parametrize("form", ["async", "def", "own loop", "step"])
def test_tasks_share_calls(serve, gate, form, warned):
    task = serve(Collector(gate, size=4, wait="1h"), form)
    assert [outcome(one) for one in submit(task, 1, 2, 13, 4)] == [2, 4, "invalid row", 8]
    assert gate.calls == [[1, 2, 4, 13]] and not warned("collector")


@both_forms
def test_a_raised_error_kills_only_the_task_that_causes_it(serve, form):
    calls = []

    def function(items):
        calls.append(sorted(items))
        if 13 in items:
            raise Permanent("invalid row")
        return double(items)

    task = serve(Collector(function, size=3, wait="1h"), form, max_attempts=2, backoff=(0.001, 0.001))
    assert [outcome(one) for one in submit(task, 1, 13, 3)] == [2, "invalid row", 6]
    assert calls[0] == [1, 3, 13] and calls.count([13]) == 1  # the other calls depend on when the retries arrive


def run_last_retries(size, *rounds):
    """Passes each round's items to one collector together, as last retries. Returns its calls, and the types of the outcomes."""
    calls = []

    async def insert(items):
        calls.append(items)
        await asyncio.sleep(0)
        if 13 in items:
            raise ValueError("bad")

    async def main():
        collect = Collector(insert, size=size, wait="1h")
        methods = {"check": lambda: None, "_is_ruled_permanent": lambda error: False}
        current.set(types.SimpleNamespace(failures=2, is_last=True, deadline=math.inf, link=None, inline=True, **methods))
        return [[type(one) for one in await asyncio.gather(*map(collect, items), return_exceptions=True)] for items in rounds]

    return calls, asyncio.run(main())


def test_last_retries_share_calls_while_they_succeed():
    calls, outcomes = run_last_retries(3, [1, 2], [3, 4, 5, 6, 7, 13], [7, 13])
    assert calls == [[1], [2], [3], [4, 5, 6], [7, 13], [7], [13]]
    assert outcomes[1:] == [[type(None)] * 4 + [Snooze] * 2, [type(None), ValueError]]


def test_calls_of_last_retries_that_already_wait_double():
    calls, _ = run_last_retries(8, range(9))
    assert calls == [[0], [1, 2], [3, 4, 5, 6], [7, 8]]


@both_forms
def test_a_stopped_task_waits_for_its_call_and_a_waiting_item_is_dropped(serve, gate, form):
    task = serve(Collector(gate, size=2, wait="1h"), form)
    stopped, other = submit(task, 0, 1)
    until(lambda: gate.calls, "the call")
    [waiting] = submit(task, 2)
    until(lambda: 2 in task.entered, "the third handler")
    stopped.cancel_sync()
    waiting.cancel_sync()
    until(lambda: len(task.worker._running()) == 2, "the end of the third handler")
    assert [a.stopping for a in task.worker._running() if a.task == stopped.id] == ["cancelled"]
    gate.opened.set()
    assert [outcome(one) for one in (stopped, other, waiting, *submit(task, 3, 4))] == ["cancelled", 2, "cancelled", 6, 8]
    assert gate.calls == [[0, 1], [3, 4]]


@pytest.mark.parametrize("form", ["async", "def", "own loop"])
def test_a_hung_call_no_longer_counts_when_its_tasks_have_stopped(serve, gate, form):
    task = serve(Collector(gate, size=1), form)
    [hung] = submit(task, 0)
    until(lambda: gate.calls, "the call")
    [behind] = submit(task, 1)
    hung.cancel_sync()
    assert outcome(behind) == 2
    assert [a.task for a in task.worker._running()] == [hung.id]
    gate.opened.set()


def test_an_item_is_snoozed_at_half_its_timeout(serve, gate, caplog):
    caplog.set_level(logging.INFO, "taskraft")
    task = serve(Collector(gate, size=1), "async", max_attempts=1)
    submit(task, 0)
    until(lambda: gate.calls, "the call")
    behind = task.using(timeout=2).submit_sync(1)
    until(lambda: "the collector is busy with other calls" in caplog.text, "the snooze")
    gate.opened.set()
    assert outcome(behind) == 2 and gate.calls == [[0], [1]]


@both_forms
def test_a_shutdown_releases_waiting_items(serve, gate, form):
    task = serve(Collector(gate, size=2, wait="1h"), form, drain_timeout=0, max_attempts=1)
    [released] = submit(task, 1)
    until(lambda: task.entered, "the handler")
    task.worker.stop()
    serve(Collector(gate, size=1), form)
    assert outcome(released) == 2 and gate.calls == [[1]]


def test_too_few_slots_cause_one_warning(serve, warned):
    task = serve(Collector(double, size=10, calls=2), "def")
    assert [outcome(one) for one in submit(task, 1, 2)] == [2, 4]
    assert warned("collector") == ["collector double needs 30 slots to fill its calls, and the worker has 8: add slots, or lower its size"]


patient = Collector(double_async, wait="1h")


@taskraft.task(queue="collector", process=True)
def collect_in_pool(item: int) -> int:
    return patient.add_sync(item)


@taskraft.task(queue="collector")
async def collect_on_loop(item: int) -> int:
    return await patient(item)


@taskraft.task(queue="collector", max_attempts=1)
def collect_in_fork() -> int | None:
    child = multiprocessing.get_context("fork").Process(target=lambda: sys.exit(patient.add_sync(21)), daemon=True)
    child.start()
    child.join(60)
    return child.exitcode


def test_inline_mode_does_not_wait(taskraft_inline, warned):
    assert (collect_in_pool.run_sync(1), collect_on_loop.run_sync(2)) == (2, 4)
    assert not warned("collector")


@pytest.mark.skipif(sys.platform != "linux", reason="the test forks")
@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_other_processes_call_the_function_directly(taskraft_master, warned):
    assert (collect_in_pool.run_sync(1), collect_in_fork.run_sync()) == (2, 42)
    until(lambda: warned("collector double_async cannot fill its calls"), "the warning")


def test_a_call_has_a_span_with_links(serve):
    spans = InMemorySpanExporter()
    provider = TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(spans))
    taskraft.otel.instrument(provider)
    try:
        task = serve(Collector(lambda items: [len(trace.get_current_span().links)] * 2, size=2, wait="1h"), "async")
        assert [outcome(one) for one in submit(task, 1, 2)] == [2, 2]
    finally:
        taskraft.otel.uninstrument()
    [call] = [span for span in spans.get_finished_spans() if span.name == "taskraft.collect"]
    traces = {span.context.trace_id for span in spans.get_finished_spans() if span.name == "taskraft.run"}
    assert (call.parent, call.attributes["taskraft.tasks"]) == (None, 2)
    assert {link.context.trace_id for link in call.links} == traces and len(traces) == 2
