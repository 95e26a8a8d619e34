"""Middleware, hooks, and what becomes of a handler's exception."""

import asyncio
import contextlib
import contextvars
import dataclasses
import datetime
import email.utils
import logging
import pickle
import time

import pytest

import taskraft
from taskraft._values.tracebacks import MAX_ERROR, describe
from taskraft._worker import handler
from taskraft._worker.attempt import Attempt

TRACE = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
tenant = contextvars.ContextVar("tenant", default="")


@taskraft.task(queue="life", max_attempts=1)
def whose(fail: bool = False) -> str:
    logging.getLogger("app").warning("hello", extra={"task_id": "the application's own"})
    if fail:
        raise KeyError("no such row")
    return tenant.get()


@taskraft.task(queue="life", max_attempts=1)
async def whose_async(fail: bool = False) -> str:
    return whose(fail)


@contextlib.contextmanager
def installed(*middleware):
    for one in middleware:
        taskraft.add_middleware(one)
    try:
        yield
    finally:
        for one in middleware:
            taskraft.remove_middleware(one)


class Noting(taskraft.Middleware):
    def __init__(self, name, notes):
        self.name, self.notes = name, notes

    def submit(self, call):
        self.notes.append(f"{self.name} submits {call.kind} for {tenant.get()!r}")
        before = tenant.set(call.kind)
        task = yield dataclasses.replace(call, traceparent=TRACE)
        tenant.reset(before)
        self.notes.append(f"{self.name} has {type(task).__name__}")

    def handle(self, attempt):
        tenant.set(tenant.get() + self.name)
        try:
            result = yield
        except KeyError as e:
            raise taskraft.Permanent(attempt.traceparent[:35]) from e
        return f"{result}/{self.name}"


@pytest.mark.parametrize("task", [whose, whose_async])
def test_one_middleware_serves_threads_and_the_loop(taskraft_master, task):
    notes = []
    with installed(Noting("a", notes), Noting("b", notes)):
        assert task.run_sync() == asyncio.run(task.run()) == "ab/b/a"
        with pytest.raises(taskraft.TaskDead) as dead:
            task.run_sync(True)
    assert dead.value.reason == "permanent"
    assert dead.value.error.startswith(f"{TRACE[:35]}\n\nCaused by KeyError: 'no such row'")
    first = [f"a submits {task.kind} for ''", f"b submits {task.kind} for {task.kind!r}"]
    assert notes == [*first, "b has Submitted", "a has Submitted"] * 3
    assert task.run_sync() == ""


def test_each_task_of_a_bulk_submit_has_its_own_context(taskraft_master):
    notes = []
    with installed(Noting("a", notes)):
        taskraft.client().submit_many_sync([whose.call(), whose.call()])
    assert notes == ["a submits whose for ''"] * 2 + ["a has Submitted"] * 2


def test_middleware_may_await(taskraft_master):
    class Awaiting(taskraft.Middleware):
        async def submit_async(self, call):
            await asyncio.sleep(0.001)
            task = yield whose_async.call()
            await asyncio.sleep(0.001)
            ids.append(task.id)

        async def handle_async(self, attempt):
            await asyncio.sleep(0.001)
            tenant.set(attempt.handler.kind)
            yield

    ids = []
    with installed(Awaiting()):
        assert asyncio.run(whose.run()) == "whose_async"
        assert whose.run_sync() == ""
    assert len(ids) == 1


def test_middleware_may_skip_or_reject_a_submit():
    class Guard(taskraft.Middleware):
        def submit(self, call):
            if call.kind == "forbidden":
                raise PermissionError(call.kind)
            if call.kind == "skipped":
                return taskraft.Submitted(client.masters, 7)
            try:
                yield
            except PermissionError:
                told.append(call.kind)  # swallowing it does not make the submit succeed

    client, told = taskraft.Client(taskraft.Settings(("127.0.0.1:1",))), []
    with installed(Guard()):
        assert client.submit_sync(taskraft.call("skipped")).id == 7
        with pytest.raises(PermissionError):
            client.submit_many_sync([taskraft.call("fine"), taskraft.call("forbidden")])
    assert told == ["fine"]


def test_mistakes_are_named_when_they_are_installed():
    class Plain(taskraft.Middleware):
        def handle(self, attempt):
            pass

    with pytest.raises(TypeError, match="Plain.handle: want a `def` that yields once"):
        taskraft.add_middleware(Plain())
    with pytest.raises(TypeError, match="want an instance"):
        taskraft.add_middleware(Plain)
    with pytest.raises(TypeError, match=r"called as <lambda>\(worker\)"):
        taskraft.on_worker_start(lambda: None)


def test_hooks(taskraft_master):
    @taskraft.task(queue="hooks")
    async def loop_of_hooks() -> int:
        return id(asyncio.get_running_loop())

    async def connect(worker):
        notes.append(id(asyncio.get_running_loop()))

    def fail(worker):
        notes.append("fail")
        raise OSError("the database is down")

    def close(worker):
        notes.append(worker.id)

    notes, worker = [], taskraft.Worker(loop_of_hooks)
    try:
        taskraft.on_worker_start(connect)
        taskraft.on_worker_stop(close)
        taskraft.on_worker_stop(fail)
        worker.start()
        loop = loop_of_hooks.run_sync()
        worker.stop()
        assert notes == [loop, "fail", worker.id]
        taskraft.on_worker_start(fail)
        with pytest.raises(OSError, match="database is down"):
            worker.start()
    finally:
        for hook in (connect, fail, close):
            taskraft.remove_hook(hook)


@pytest.mark.parametrize("task", [whose, whose_async])
def test_log_records(taskraft_master, caplog, task):
    with pytest.raises(taskraft.TaskDead) as dead:
        task.run_sync(True)
    own, failure = (r for r in caplog.records if getattr(r, "taskraft_task_id", 0) == dead.value.id)
    assert (own.taskraft_kind, own.taskraft_queue, own.taskraft_attempt) == (task.kind, "life", 1)
    assert (failure.levelname, failure.exc_info[0]) == ("ERROR", KeyError)


def report_of(function):
    task = taskraft.Task(function, "k", False, {})
    return contextvars.Context().run(handler.run, task, Attempt({"task": "1", "fence": "1"})).body


def raising(error):
    def function():
        raise error

    return function


def test_an_error_keeps_its_causes_and_loses_the_frames_of_the_sdk():
    def load():
        try:
            try:
                raise TimeoutError("no answer")
            except TimeoutError:
                {}["fallback"]
        except KeyError as e:
            error = RuntimeError("cannot load")
            error.__notes__ = ["order 7"]
            raise error from e

    with installed(Noting("a", [])):
        text = report_of(load)["error"]
    heads = [line for line in text.splitlines() if line and not line.startswith(" ")]
    assert heads == [
        "RuntimeError: cannot load",
        "order 7",
        "Caused by KeyError: 'fallback'",
        "While handling TimeoutError: no answer",
    ]
    files = [line for line in text.splitlines() if line.startswith("  File")]
    assert len(files) >= 3 and all("test_lifecycle.py" in line for line in files)


def test_an_error_keeps_its_members_however_large():
    members = [ValueError(f"row {i} " + "é" * 5000) for i in range(40)]
    members[0].__cause__ = group = BaseExceptionGroup("rows", members)
    text = describe(group)
    assert len(text.encode()) <= MAX_ERROR
    assert "Member 15 of 40: ValueError: row 14" in text and text.endswith("worker's log.")


def test_a_deep_library_stack_keeps_the_frame_of_the_application():
    library = {}
    source = "".join(f"def f{i}(): f{i + 1}()\n" for i in range(200)) + "def f200(): raise OSError('no')"
    exec(compile(source, "/venv/site-packages/deep.py", "exec"), library)
    with pytest.raises(OSError) as raised:
        library["f0"]()
    text = describe(raised.value)
    assert len(text.encode()) <= MAX_ERROR
    assert "in test_a_deep_library_stack" in text and text.endswith("in f200")
    assert text.count("[frames omitted]") == 1


@pytest.mark.parametrize("kind", [taskraft.RetryAfter, taskraft.Snooze])
def test_delays(kind):
    for delay in (90, "90", datetime.timedelta(seconds=90)):
        assert report_of(raising(kind(delay)))["retry_after"] == "90s"
    assert 0 < kind(email.utils.formatdate(time.time() + 3600, usegmt=True)).seconds <= 3600
    for delay in (None, "soon", float("nan")):
        assert report_of(raising(kind(delay))).get("retry_after") == ("10s" if kind is taskraft.Snooze else None)


def test_hold_survives_pickling():
    assert report_of(raising(pickle.loads(pickle.dumps(taskraft.Snooze(5, hold="key")))))["hold"] == "HOLD_KEY"
    assert "hold" not in report_of(raising(taskraft.Snooze(5)))
    with pytest.raises(ValueError, match='want "queue" or "key"'):
        taskraft.Snooze(5, hold="tenant")


class Unprintable(Exception):
    def __str__(self):
        raise SystemExit


class Late(taskraft.RetryAfter):
    def __init__(self):
        pass


@pytest.mark.parametrize(
    ("error", "text"),
    [
        (Unprintable(), "Unprintable: <str() failed>"),
        (Late(), "the handler's Late cannot be reported: AttributeError"),
        (ValueError("\udc80"), "ValueError: ?"),
        (StopIteration(), "StopIteration"),
        (GeneratorExit(), "GeneratorExit"),
        (KeyboardInterrupt(), "KeyboardInterrupt"),
    ],
    ids=lambda value: type(value).__name__,
)
def test_every_exception_gives_a_report(error, text):
    assert report_of(raising(error))["error"].startswith(text)


def test_observer_sees_the_final_outcome(caplog):
    seen = []

    class Sees(taskraft.Middleware):
        observer = True

        def handle(self, attempt):
            try:
                seen.append((yield))
            except BaseException as e:
                seen.append(type(e))
                raise

    class Converts(taskraft.Middleware):
        def handle(self, attempt):
            return "converted" if (yield) is Converts else None

    both = Converts(), Sees()
    for one in both:
        taskraft.add_middleware(one)
    try:
        assert "result" in report_of(lambda: Converts)
        assert report_of(lambda: object())["permanent"]
        assert report_of(lambda: taskraft.attempt().stop("timed_out"))["error"] == "timed_out"
    finally:
        for one in both:
            taskraft.remove_middleware(one)
    assert seen == ["converted", taskraft.Permanent, taskraft.Stopped]
    assert "attempt 1: timed_out" in caplog.text


@taskraft.task(queue="life", max_attempts=1)
def first_of(items: list[int]) -> int:
    return next(iter(items))


def test_middleware_leaves_a_passing_exception_as_it_is(taskraft_master, caplog):
    with installed(Noting("a", []), Noting("b", [])):
        assert first_of.submit_sync([]).wait_sync().error.startswith("StopIteration\n")
    assert "in first_of" in caplog.text and "middleware.py" not in caplog.text
