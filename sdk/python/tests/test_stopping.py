"""A slow handler does not run beside its retry, a hung one is retried, and finished work counts."""

import asyncio
import contextlib
import functools
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

import taskraft
from taskraft._client.client import use
from taskraft._worker import activity
from taskraft._worker.awaited_threads import AwaitedThreads
from taskraft._worker.process_tree import _processes
from workers import Workers, until

define = taskraft.task(queue="stopping", timeout=0.2, backoff=(0.01, 0.01))
effects = []
peer = threading.Event()


@pytest.fixture(autouse=True)
def master(_taskraft_process, monkeypatch):
    monkeypatch.setattr(activity, "HUNG", 0.7)
    effects.clear()
    peer.clear()
    before = use(_taskraft_process.client)
    yield _taskraft_process
    peer.set()
    use(before)


@contextlib.contextmanager
def working(*tasks):
    worker = taskraft.Worker(*tasks, slots=4, drain_timeout=0)
    worker.start()
    try:
        yield worker
    finally:
        worker.stop()


@define
def loops_slowly() -> str:
    for _ in range(20):
        time.sleep(0.1)
    effects.append(taskraft.attempt().number)
    return "billed"


@define
async def blocks_its_loop() -> str:
    return loops_slowly()


@pytest.mark.parametrize(("task", "platform"), [(loops_slowly, sys.platform), (loops_slowly, "darwin"), (blocks_its_loop, sys.platform)])
def test_slow_handler_runs_once_and_succeeds(task, platform, monkeypatch):
    monkeypatch.setattr(activity, "sys", type("sys", (), {"platform": platform, "_current_frames": sys._current_frames}))
    with working(task):
        submitted = task.submit_sync()
        assert submitted.result_sync(30) == "billed"
    assert (effects, submitted.record_sync().failures) == ([1], 0)


@taskraft.task(queue="stopping")
def ships_blindly() -> None:
    effects.append(taskraft.attempt())
    while not peer.wait(0.05):
        pass


@taskraft.task(queue="stopping")
async def orders_shipping() -> None:
    async with taskraft.Saga() as saga:
        await ships_blindly.step("ship")
        saga.on_failure("recall", effects.append, "recalled")


def test_cancelled_saga_compensates_a_child_that_finishes():
    with working(ships_blindly, orders_shipping):
        order = orders_shipping.submit_sync()
        until(lambda: effects, "the child runs")
        order.cancel_sync()
        peer.set()
        with pytest.raises(taskraft.TaskCancelled):
            order.result_sync(30)
    assert effects[1:] == ["recalled"]


def sleep_in_steps(report=lambda: None) -> None:
    for _ in range(20):
        time.sleep(0.1)
        report()


def in_executor_until(done) -> None:
    executor = ThreadPoolExecutor(1)
    done(executor, executor.submit(sleep_in_steps))
    executor.shutdown()


def in_unknown_thread(report) -> None:
    threading.Thread(target=lambda: (sleep_in_steps(report), peer.set())).start()
    peer.wait()


BLOCKING_CALLS = {
    "result": lambda: in_executor_until(lambda _, future: future.result()),
    "wait": lambda: in_executor_until(lambda _, future: wait([future])),
    "join": lambda: in_executor_until(lambda executor, _: executor.shutdown()),
    "asyncio.run": lambda: asyncio.run(asyncio.to_thread(sleep_in_steps)),
    "progress": lambda: in_unknown_thread(functools.partial(taskraft.attempt().progress, 0.5)),
    "output": lambda: in_unknown_thread(functools.partial(taskraft.attempt().write, "row")),
}


@define
def waits_for_a_helper(call: str) -> int:
    BLOCKING_CALLS[call]()
    return taskraft.attempt().number


@pytest.mark.parametrize("call", BLOCKING_CALLS)
def test_handler_whose_helper_works_does_not_hang(call):
    with working(waits_for_a_helper):
        assert waits_for_a_helper.submit_sync(call).result_sync(30) == 1


@define
def hangs_once() -> None:
    number = taskraft.attempt().number
    try:
        if number == 1:
            peer.wait()
        effects.append(f"charged in {number}")
    finally:
        effects.append(f"cleaned up in {number}")


def test_hung_handler_is_retried_and_only_unwinds(caplog):
    with working(hangs_once):
        hangs_once.submit_sync().result_sync(30)
        peer.set()
        until(lambda: len(effects) == 3, "the first attempt has unwound")
    assert effects == ["charged in 2", "cleaned up in 2", "cleaned up in 1"]
    assert caplog.text.count("attempt 1: timed_out") == 1
    assert "in hangs_once" in caplog.text


def slow_job() -> None:
    effects.append("begun")
    if len(effects) == 1:
        for _ in range(20):
            time.sleep(0.1)
    effects.append("ended")


async def in_executor() -> None:
    await asyncio.get_running_loop().run_in_executor(None, slow_job)


async def in_child_task() -> None:
    child = asyncio.create_task(in_executor())
    try:
        await (asyncio.Event().wait() if taskraft.attempt().number == 1 else child)
    finally:
        child.cancel()


THREAD_CALLS = {
    "to_thread": lambda: asyncio.to_thread(slow_job),
    "run_in_executor": in_executor,
    "gather": lambda: asyncio.gather(in_executor(), asyncio.sleep(0)),
    "child_task": in_child_task,
    "step": lambda: taskraft.step("job", slow_job),
}


@define
async def awaits_a_thread(call: str) -> None:
    await THREAD_CALLS[call]()


@pytest.mark.parametrize("call", THREAD_CALLS)
def test_retry_waits_for_an_awaited_thread(call, caplog):
    with working(awaits_a_thread):
        awaits_a_thread.submit_sync(call).result_sync(30)
    assert effects[:2] == ["begun", "ended"]
    assert "the handler hangs" not in caplog.text


def test_retry_waits_only_for_its_own_threads_on_the_applications_loop():
    def application_job() -> None:
        while not peer.wait(0.01):
            pass

    async def main() -> None:
        other = asyncio.create_task(asyncio.to_thread(application_job))
        try:
            async with taskraft.Worker(awaits_a_thread, slots=4):
                await (await awaits_a_thread.submit("run_in_executor")).result(30)
        finally:
            peer.set()
        await other

    asyncio.run(main())
    assert effects[:3] == ["begun", "ended", "begun"]


def test_job_that_starts_during_the_cancellation_is_awaited():
    async def main() -> None:
        loop, started = asyncio.get_running_loop(), threading.Event()
        with ThreadPoolExecutor(1) as executor:
            executor.submit(peer.wait)
            job = loop.run_in_executor(executor, lambda: (started.set(), slow_job()))
            task = asyncio.create_task(asyncio.wait_for(job, None))
            await asyncio.sleep(0)
            threads = AwaitedThreads(task, lambda _: False)
            task.cancel()
            peer.set()
            started.wait()
            await threads.join()
            assert effects == ["begun", "ended"]

    asyncio.run(main())


@define
async def awaits_a_hung_thread() -> None:
    await asyncio.to_thread(hangs_once)


def test_hung_awaited_thread_is_retried_and_keeps_its_slot(caplog):
    with working(awaits_a_hung_thread) as worker:
        awaits_a_hung_thread.submit_sync().result_sync(30)
        assert [attempt.number for attempt in worker._running()] == [1]
        peer.set()
        until(lambda: not worker._running(), "the slot is free")
    assert "in hangs_once" in caplog.text


@define
async def awaits_a_program(call: str, script: str) -> bool:
    if effects:
        return effects[0] in {entry.pid for entry in _processes()}
    process = await asyncio.create_subprocess_shell(script, stdout=asyncio.subprocess.PIPE)
    effects.append(int(await process.stdout.readline()))
    await asyncio.wait_for(getattr(process, call)(), 600)
    return True


@pytest.mark.parametrize(("call", "trap"), [("wait", ""), ("communicate", "trap '' TERM;")])
def test_awaited_program_is_ended_before_the_retry(call, trap, monkeypatch):
    monkeypatch.setattr("taskraft._worker.awaited_subprocesses.KILL_GRACE", 0.1)
    with working(awaits_a_program):
        assert awaits_a_program.using(timeout=1).submit_sync(call, f"{trap} sleep 60 & echo $!; wait").result_sync(30) is False


@define
def returns_early() -> int:
    while taskraft.attempt().number == 1 and not taskraft.attempt().stopping:
        time.sleep(0.01)
    return taskraft.attempt().number


@define
async def swallows_its_cancellation() -> int:
    with contextlib.suppress(asyncio.CancelledError):
        await asyncio.sleep(60 if taskraft.attempt().number == 1 else 0)
    return taskraft.attempt().number


@pytest.mark.parametrize("task", [returns_early, swallows_its_cancellation])
def test_handler_that_has_seen_the_stop_does_not_succeed(task):
    with working(task):
        assert task.submit_sync().result_sync(30) == 2


@define
def never_checks() -> None:
    try:
        while True:
            effects.append("row")
            time.sleep(0.01)
    finally:
        effects.append("unwound")


@pytest.mark.parametrize("task", [never_checks, returns_early])
def test_shutdown_ends_a_handler_before_its_task_is_handed_back(task, monkeypatch):
    monkeypatch.setattr("taskraft._worker.run.STOP_GRACE", 0.1)
    with working(task) as worker:
        submitted = task.using(timeout=600).submit_sync()
        until(lambda: any(attempt._activity for attempt in worker._running()), "the handler runs")
    assert effects[-1:] == (["unwound"] if task is never_checks else [])
    assert (submitted.record_sync().state, submitted.record_sync().failures) == ("READY", 0)


@define
async def blocks_or_not(blocks: bool) -> None:
    if blocks:
        effects.append("blocked")
        peer.wait()


def test_blocked_event_loop_strands_no_task(monkeypatch):
    monkeypatch.setattr("taskraft._worker.lanes.BLOCKED", 0.2)
    patient = blocks_or_not.using(timeout=600)
    with working(blocks_or_not):
        patient.submit_sync(True)
        until(lambda: effects, "the loop is blocked")
        others = [patient.submit_sync(False) for _ in range(3)]
        with working(blocks_or_not):
            assert [task.wait_sync(30).failures for task in others] == [0] * 3
        peer.set()


HOLDS_THE_GIL = """
import ctypes, pathlib, taskraft

@taskraft.task(queue="stopping")
def holds_the_gil(holds: bool) -> None:
    if holds:
        pathlib.Path("holding").touch()
        ctypes.PyDLL(None).sleep(600)
"""


def test_worker_that_is_blocked_by_the_gil_strands_no_task(master, tmp_path):
    (tmp_path / "jobs.py").write_text(HOLDS_THE_GIL)
    with Workers([master.http], tmp_path) as workers:
        workers.start("--slots", "8")
        holder = master.client.submit_sync(taskraft.call("holds_the_gil", {"holds": True}, queue="stopping"))
        until((tmp_path / "holding").exists, "the handler holds the GIL")
        others = master.client.submit_many_sync([taskraft.call("holds_the_gil", {"holds": False}, queue="stopping")] * 3)
        workers.start("--slots", "8")
        assert [task.wait_sync(30).failures for task in others] == [0] * 3
        assert (holder.record_sync().state, holder.record_sync().attempts) == ("RUNNING", 1)
