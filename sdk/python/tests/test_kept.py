"""Handlers that stay alive while their tasks are suspended, with one real master and one slot."""

import asyncio
import contextlib
import threading
import time
from collections import Counter
from collections.abc import AsyncGenerator, Iterator
from typing import Any

import pytest

import taskraft
from taskraft._client.client import use
from taskraft._worker.handler_reports import HandlerReporter
from taskraft.testing import Master
from workers import until

LONG = 30  # waits. The masters advise keeping a handler from 20 on.

define = taskraft.task(queue="kept", max_attempts=1)
did: Counter[str] = Counter()
may_continue = threading.Event()


@pytest.fixture(scope="module", autouse=True)
def master() -> Iterator[None]:
    with Master(flags=["--raft-timing", "lan"]) as master:
        before = use(master.client)
        yield
        use(before)


@contextlib.contextmanager
def working(**options: Any) -> Iterator[taskraft.Worker]:
    did.clear()
    may_continue.clear()
    worker = taskraft.Worker(slots=1, queues={"kept": 1}, **options)
    worker.start()
    try:
        yield worker
    finally:
        may_continue.set()
        worker.stop()


@contextlib.contextmanager
def counted() -> Iterator[None]:
    did["runs"] += 1
    try:
        yield
    finally:
        did["ends"] += 1


def waits_for(task: taskraft.Submitted[Any], name: str) -> None:
    until(lambda: (wait := task.parked_for_sync()) and wait.name == name, f"the wait for {name}")


@define
def kept_child(n: int) -> int:
    return n


@define
async def long_async() -> list[int]:
    attempt = taskraft.attempt()
    with counted():
        total = sum([await kept_child.step(str(i), i) for i in range(LONG)])
        attempt.write(await taskraft.wait_signal("end"))
        return [await taskraft.step("sum", int, total), attempt.number]


@define
def long_def(own_loop: bool) -> list[int]:
    attempt, total = taskraft.attempt(), 0
    with counted():
        for i in range(LONG):
            total += taskraft.wait_any_sync(kept_child.step(str(i), i))[1] if own_loop else kept_child.step_sync(str(i), i)
        attempt.write(taskraft.wait_all_sync(taskraft.wait_signal("end"))[0] if own_loop else taskraft.wait_signal_sync("end"))
        return [taskraft.step_sync("sum", int, total), attempt.number]


long_calls = pytest.mark.parametrize("call", [long_async.call(), long_def.call(False), long_def.call(True)], ids=["async", "def", "loop"])


@long_calls
def test_a_long_workflow_continues_without_a_replay(call: taskraft.Call[Any]) -> None:
    with working():
        task = taskraft.client().submit_sync(call)
        waits_for(task, "end")
        task.signal_sync("end", "goodbye")
        assert task.result_sync(60) == [sum(range(LONG)), LONG + 2]
        assert did["runs"] < LONG
        assert [chunk.data for chunk in task.output_sync(attempt=LONG + 2)] == [b"goodbye"]


@long_calls
def test_a_shutdown_unwinds_kept_handlers(call: taskraft.Call[Any], caplog) -> None:
    with working():
        task = taskraft.client().submit_sync(call)
        waits_for(task, "end")
        assert did["runs"] == did["ends"] + 1
    assert did["runs"] == did["ends"]
    with working():
        task.signal_sync("end", "")
        assert task.result_sync(60)[0] == sum(range(LONG))
    assert not caplog.text


def test_keeping_can_be_turned_off() -> None:
    with working(max_kept=0):
        waits_for(long_async.submit_sync(), "end")
        assert did == {"runs": LONG + 1, "ends": LONG + 1}


@define
async def beside_io(then: str) -> Any:
    with counted():
        never = asyncio.create_task(taskraft.wait_signal("never"))
        await asyncio.to_thread(may_continue.wait)
        taskraft.attempt().write(then)
        if then == "raise":
            raise taskraft.Permanent(then)
        if then == "restart":
            await taskraft.restart("return")
        if then == "step":
            await taskraft.step("a", did.update, ["effect"])
        if then == "thread":
            await asyncio.to_thread(taskraft.step_sync, "a", did.update, ["effect"])
        if then == "call":
            await kept_child.step("a", 1)
        if then == "hang":
            await taskraft.step("a", asyncio.sleep, 3600)
        return never.done()


def test_a_branch_that_moves_on_wakes_its_task() -> None:
    with working():
        for then in ("return", "raise", "restart", "step", "thread", "call"):
            may_continue.clear()
            task = beside_io.submit_sync(then)
            waits_for(task, "never")
            assert kept_child.run_sync(1) == 1
            may_continue.set()
            assert task.wait_sync(30).state == ("DEAD" if then == "raise" else "SUCCEEDED"), then
            assert next(task.output_sync()).data == then.encode()
        assert did["effect"] == 2


def test_a_shutdown_leaves_no_branch_waiting(monkeypatch) -> None:
    def slowly(self, body, send=HandlerReporter._send):
        self._interrupt.event.wait(0.1)
        return send(self, body)

    monkeypatch.setattr(HandlerReporter, "_send", slowly)
    with working() as worker:
        task = beside_io.submit_sync("step")
        waits_for(task, "never")
        worker.stop()
    with working():
        may_continue.set()
        task.result_sync(30)


def test_a_cancelled_task_starts_no_step() -> None:
    with working():
        task = beside_io.submit_sync("step")
        waits_for(task, "never")
        task.cancel_sync()
        may_continue.set()
        until(lambda: did["ends"], "the handler unwinds")
        assert not did["effect"]


def test_a_resumed_handler_can_be_cancelled() -> None:
    with working():
        task = beside_io.submit_sync("hang")
        waits_for(task, "never")
        may_continue.set()
        until(lambda: task.record_sync().state == "RUNNING", "the handler continues")
        task.cancel_sync()
        until(lambda: did["ends"], "the handler ends")


def test_a_discarded_handler_is_replayed() -> None:
    with working() as worker:
        task = long_async.submit_sync()
        waits_for(task, "end")
        worker._links[0].kept.expire(time.monotonic() + 3600)
        task.signal_sync("end", "")
        assert task.result_sync(60)[0] == sum(range(LONG))


@define
async def long_fan_out() -> int:
    for i in range(LONG):
        await taskraft.sleep(str(i), 0)
    return sum(await taskraft.fan_out("all", map(kept_child.call, range(6))))


def test_calls_without_room_are_started_later() -> None:
    with working():
        taskraft.client().purge_queue_sync("kept")
        taskraft.client().update_queue_sync("kept", max_tasks=3)
        try:
            assert long_fan_out.submit_sync().result_sync(60) == 15
        finally:
            taskraft.client().update_queue_sync("kept", max_tasks=None)


@taskraft.task(queue="kept", max_attempts=2, backoff=(0.01, 0.01), timeout=4)
async def limited(permits: int, items: int, caught: bool) -> list[Any]:
    limit = asyncio.Semaphore(permits)

    async def call(i: int) -> int:
        await asyncio.sleep(0.001)
        if i < permits and taskraft.attempt().number == 1:
            raise OSError("unavailable")
        return i

    async def branch(i: int) -> int:
        async with limit:
            return await taskraft.step(str(i), call, i)

    results = await asyncio.gather(*map(branch, range(items)), return_exceptions=caught)
    await taskraft.sleep("first", 0)
    await taskraft.sleep("second", 0)
    return results


@pytest.mark.parametrize("caught", [False, True])
@pytest.mark.parametrize(("permits", "items"), [(1, 3), (4, 20)])
def test_a_failure_under_a_semaphore_delays_no_replay(permits: int, items: int, caught: bool, caplog) -> None:
    with working(max_kept=0):
        assert limited.submit_sync(permits, items, caught).result_sync(30) == list(range(items))
    assert ("failed without a retry policy" in caplog.text) == caught


@define
def ignores_stop() -> None:
    with counted():
        try:
            until(lambda: taskraft.attempt().stopping, "the attempt stops")
            taskraft.step_sync("a", did.update, ["effect"])
        finally:
            taskraft.step_sync("b", did.update, ["cleanup"])


@define
async def ignores_stop_async() -> None:
    with counted():
        try:
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(3600)
            await taskraft.step("a", did.update, ["effect"])
        finally:
            await taskraft.step("b", did.update, ["cleanup"])


@pytest.mark.parametrize("task", [ignores_stop, ignores_stop_async], ids=["def", "async"])
def test_a_stopped_attempt_starts_only_cleanup_steps(task: taskraft.Task[Any, Any]) -> None:
    with working():
        task.using(timeout=0.2).submit_sync()
        until(lambda: did["ends"], "the handler ends")
        assert (did["effect"], did["cleanup"]) == (0, 1)


def test_a_kept_handler_gives_up_the_permit_of_its_middleware() -> None:
    turns = asyncio.Semaphore(1)

    class OneAtATime(taskraft.Middleware):
        async def handle_async(self, attempt: taskraft.Attempt) -> AsyncGenerator[None, Any]:
            async with turns:
                yield

    taskraft.add_middleware(middleware := OneAtATime())
    try:
        with working():
            waits_for(first := beside_io.submit_sync("return"), "never")
            second = beside_io.submit_sync("return")
            until(lambda: did["runs"] > 1, "the second handler starts")
            may_continue.set()
            assert [first.result_sync(30), second.result_sync(30)] == [False, False]
    finally:
        taskraft.remove_middleware(middleware)


@define
async def races_under_a_shared_lock() -> int:
    async def branch() -> None:
        async with limit:
            await taskraft.step("winner", int)

    limit = asyncio.Semaphore(taskraft.attempt().number == 1)
    asyncio.get_running_loop().call_later(1.2, limit.release)  # as another task would
    delay = 3600 if taskraft.attempt().number == 1 else 0
    winner, _ = await taskraft.wait_any(branch(), taskraft.step("loser", asyncio.sleep, delay))
    await taskraft.sleep("replay", 0)
    return winner


def test_a_shared_lock_does_not_change_the_winner_of_a_race() -> None:
    with working(max_kept=0):
        assert races_under_a_shared_lock.submit_sync().result_sync(30) == 0
