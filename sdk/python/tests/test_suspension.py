"""The suspension rule with a real master and a short minute: drops, second runs and the limits of kept handlers."""

import asyncio
import contextlib
import threading
import time
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest

import taskraft
from taskraft._client.client import use
from taskraft._worker import clock, kept, slot_holders
from taskraft._workflow import allowance
from taskraft.testing import Master
from workers import until

define = taskraft.task(queue="suspension", max_attempts=1)
runs: Counter[int] = Counter()  # by task
alive: set[int] = set()
may_continue = threading.Event()


@contextlib.contextmanager
def serving() -> Iterator[None]:
    with Master(flags=["--raft-timing", "lan"]) as master:
        before = use(master.client)
        try:
            yield
        finally:
            use(before)


@pytest.fixture(scope="module", autouse=True)
def master() -> Iterator[None]:
    with serving():
        yield


@contextlib.contextmanager
def working(minute: float = 0.05, second_run: float = 600, slots: int = 1, **options: Any) -> Iterator[None]:
    runs.clear()
    may_continue.clear()
    with pytest.MonkeyPatch.context() as patch:
        for name, value in {
            "BRIEF_TIMEOUT": minute / 2,
            "FIRST_RUN_TIMEOUT": minute,
            "REPORT_MARGIN": 0.05,
            "SECOND_RUN_TIMEOUT": second_run,
        }.items():
            patch.setattr(allowance, name, value)
        patch.setattr(clock, "TICK", 0.01)
        patch.setattr(kept, "CHECK_INTERVAL", 0.02)
        worker = taskraft.Worker(slots=slots, queues={"suspension": 1}, drain_timeout=0, **options)
        worker.start()
        try:
            yield
        finally:
            worker.stop()
            taskraft.client().cancel_all_sync(queue="suspension")


def is_second_run() -> bool:
    return bool(taskraft.attempt().assignment.get("second_run"))


def wait_suspended(task: taskraft.Submitted[Any]) -> taskraft.Submitted[Any]:
    until(lambda: runs[task.id] and task.record_sync().state == "SCHEDULED", "the task is suspended")
    return task


@define
def ordinary() -> None:
    pass


@define
async def beside_signal(awaits: str, padding: str = "") -> int:
    """Returns 0 if its branch has finished, which only that of a second run can."""

    async def branch() -> None:
        if awaits == "lock":
            await asyncio.Semaphore(is_second_run() and may_continue.is_set()).acquire()
        while not (is_second_run() and may_continue.is_set()):  # noqa: ASYNC110
            await asyncio.sleep(0.005)

    task = taskraft.attempt().task
    alive.add(task)
    runs[task] += 1
    try:
        return (await taskraft.wait_any(branch(), taskraft.wait_signal("end")))[0]
    finally:
        alive.discard(task)


@pytest.mark.parametrize(("awaits", "max_kept"), [("io", 10), ("io", 0), ("lock", 10), ("lock", 0)])
def test_work_that_was_cut_off_gets_a_second_run(awaits: str, max_kept: int) -> None:
    with working(max_kept=max_kept):
        may_continue.set()
        assert beside_signal.submit_sync(awaits).result_sync(30) == 0


@pytest.mark.parametrize("max_kept", [0, 10])
def test_a_second_run_settles(max_kept: int) -> None:
    with working(second_run=0.05, max_kept=max_kept):
        task = beside_signal.submit_sync("io")

        def is_left_alone() -> bool:
            before = task.record_sync().attempts
            time.sleep(0.3)  # longer than all timers
            return task.record_sync().attempts == before and not alive

        until(lambda: runs[task.id] >= 2 and not alive, "the second run ends")
        until(is_left_alone, "the task settles")
        task.signal_sync("end")
        assert task.result_sync(30) == 1


@define
async def ticks_beside_a_lock() -> bool:
    """Returns whether the code before the loop has run again after a second run. It stays below the length of a long workflow."""
    task = taskraft.attempt().task
    if runs[task]:
        return True
    runs[task] = int(is_second_run())
    blocked = asyncio.create_task(asyncio.Semaphore(0).acquire())
    try:
        if not runs[task]:
            await taskraft.wait_signal("never")
        for i in range(15):
            await taskraft.sleep(f"tick {i}", 0.1)
    finally:
        blocked.cancel()
    return False


def test_a_second_run_in_a_loop_of_waits_is_replayed_in_the_end() -> None:
    with working(second_run=0.3):
        assert ticks_beside_a_lock.submit_sync().result_sync(60)


def test_a_task_with_needs_holds_its_slot_within_its_timeout() -> None:
    with working(has={"gpu": 1}):
        task = beside_signal.using(needs={"gpu": 1}, timeout=5).submit_sync("io")
        until(lambda: runs[task.id] == 2 and not alive, "the second run ends")
        task.signal_sync("end")
        assert task.result_sync(30) == 1


def test_second_runs_leave_slots_to_other_tasks() -> None:
    with working(slots=2, max_kept=0):
        tasks = [beside_signal.submit_sync("io") for _ in range(3)]
        until(lambda: all(runs[task.id] == 2 for task in tasks), "all second runs begin")
        ordinary.submit_sync().result_sync(30)
        may_continue.set()
        assert [task.result_sync(30) for task in tasks] == [0, 0, 0]


def test_postponed_second_runs_all_settle(monkeypatch) -> None:
    monkeypatch.setattr(allowance, "POSTPONED_DELAY", 0.15)
    with working(second_run=0.1, slots=2, max_kept=0):
        tasks = [beside_signal.submit_sync("io") for _ in range(4)]

        def are_left_alone() -> bool:
            before = runs.total()
            time.sleep(0.3)  # longer than all timers
            return runs.total() == before and not alive

        until(lambda: all(runs[task.id] >= 2 for task in tasks), "all second runs begin")
        until(are_left_alone, "all tasks settle")


@define
async def long_step_after_io() -> None:
    await taskraft.wait_any(asyncio.sleep(0.02 if is_second_run() else 3600), taskraft.wait_signal("never"))
    may_continue.set()
    await taskraft.step("long", asyncio.sleep, 3600)


def test_a_second_run_in_a_long_step_postpones_no_other(monkeypatch) -> None:
    monkeypatch.setattr(slot_holders, "ABSENCE", 0.05)
    with working(slots=2, max_kept=0):
        for _ in range(2):
            may_continue.clear()
            long_step_after_io.submit_sync()
            until(may_continue.is_set, "the second run finishes its I/O")


@define
async def polls_beside_io() -> None:
    download = asyncio.create_task(asyncio.sleep(0.04))
    for i in range(1000):
        if download.done():
            return
        await taskraft.wait_any(taskraft.sleep(str(i), 0), finished(download))
    raise AssertionError("the download never finishes")


async def finished(task: asyncio.Task[None]) -> None:
    event = asyncio.Event()
    task.add_done_callback(lambda _: event.set())
    await event.wait()


def test_slow_io_finishes_beside_short_waits_of_a_handler_that_is_never_kept() -> None:
    with working(max_kept=0):
        polls_beside_io.submit_sync().result_sync(30)


@taskraft.task(queue="suspension", max_attempts=1, process=True)
def queued_in_process() -> int:
    async def branch() -> None:
        await asyncio.Semaphore(is_second_run()).acquire()

    allowance.FIRST_RUN_TIMEOUT = allowance.REPORT_MARGIN = 0.05
    return taskraft.wait_any_sync(branch(), taskraft.wait_signal("never"))[0]


def test_a_pool_process_gets_a_second_run() -> None:
    with working():
        assert queued_in_process.submit_sync().result_sync(60) == 0


def test_a_cancellation_drops_a_kept_handler() -> None:
    with working(minute=600):
        task = wait_suspended(beside_signal.submit_sync("io"))
        assert alive == {task.id}
        task.cancel_sync()
        until(lambda: not alive, "the handler unwinds")


@pytest.mark.parametrize("limit", [{"max_kept": 2}, {"max_kept_bytes": "250KB"}], ids=["count", "bytes"])
def test_the_oldest_handler_is_evicted(limit: dict[str, Any]) -> None:
    with working(minute=600, **limit):
        oldest, *others = [wait_suspended(beside_signal.submit_sync("lock", "x" * 100_000)) for _ in range(3)]
        until(lambda: alive == {task.id for task in others}, "the oldest handler unwinds")
        oldest.signal_sync("end")
        assert oldest.result_sync(30) == 1


def test_second_runs_are_not_evicted() -> None:
    with working(minute=600, max_kept=1):
        tasks = [beside_signal.submit_sync("io") for _ in range(3)]
        until(lambda: len(alive) == 3 and runs.total() == 5, "the evicted handlers run again")
        assert [runs[wait_suspended(task).id] for task in tasks] == [2, 2, 1]
