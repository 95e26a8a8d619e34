"""Testing new code against exported histories, which come from one real master."""

import asyncio
import contextlib
import json
import os
import subprocess
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

import taskraft
from taskraft._client.client import use
from taskraft.testing import CannotReplay, Master, ReplayReport, replay, replay_sync
from workers import until

define = taskraft.task(queue="replayed", max_attempts=1)


@define
def parcel(size: int) -> str:
    return "x" * size


@define
async def shipment(size: int = 1, again: bool = False) -> int:
    if again:
        await taskraft.restart(size)
    price = await taskraft.step("price", lambda: 7)
    await taskraft.step("label", lambda: "x" * size)
    packed = await parcel.step("pack", size)
    return price + len(packed) + await taskraft.wait_signal("go", int)


@pytest.fixture(scope="module")
def master() -> Iterator[Master]:
    with Master(flags=["--raft-timing", "lan"]) as master:
        before = use(master.client)
        worker = taskraft.Worker(shipment, parcel, queues={"replayed": 1, "replayed-kept": 1})
        worker.start()
        yield master
        worker.stop()
        use(before)


def waiting(task: taskraft.Submitted[int]) -> taskraft.Submitted[int]:
    until(lambda: (wait := task.parked_for_sync()) and wait.name == "go", "the wait")
    return task


@pytest.fixture(scope="module")
def history(master: Master) -> taskraft.TaskRecord:
    return waiting(shipment.submit_sync()).record_sync()


def changed(function: Callable[..., Any], **options: Any) -> taskraft.Task[..., Any]:
    """Returns other code for the same kind."""
    return taskraft.Task(function, "shipment", False, {}, **options)


def effect() -> int:
    raise AssertionError("a replay test has run a step")


def test_unchanged_code_reaches_the_open_wait(history) -> None:
    report = replay_sync(shipment, history)
    assert (report, report.ok) == (ReplayReport("pending"), True)
    assert asyncio.run(replay(shipment, history)) == report


def test_a_renamed_step_would_run_again(history) -> None:
    def renamed(size: int = 1) -> None:
        taskraft.step_sync("price", effect)
        taskraft.publish_sync("status", "priced")
        taskraft.step_sync("print label", effect)

    expected = ReplayReport("pending", would_run=["print label"], would_publish=["status"], unused=["label", "pack"])
    assert replay_sync(changed(renamed), history) == expected


def test_every_branch_gets_as_far_as_it_can(master: Master, history) -> None:
    async def wider(size: int = 1) -> None:
        await taskraft.step("price", effect)
        await parcel.step("pack", 1)
        waits = parcel.step("second", 1), taskraft.sleep("rest", "1h"), taskraft.wait_signal("go")
        await asyncio.gather(taskraft.step("a", effect), *waits, taskraft.step("b", effect))

    tasks = len(list(master.client.tasks_sync()))
    report = replay_sync(changed(wider), history)
    assert (report.would_run, sorted(report.would_wait), report.unused) == (["a", "b"], ["rest", "second"], ["label"])
    assert len(list(master.client.tasks_sync())) == tasks


def test_a_timeout_around_a_new_step_is_no_failure(history) -> None:
    async def hasty(size: int = 1) -> None:
        await asyncio.wait_for(taskraft.step("new", effect), 30)

    report = replay_sync(changed(hasty), {**history, "steps": [], "waits": []})
    assert report == ReplayReport("pending", would_run=["new"])


def test_failures_and_restarts(history) -> None:
    def text() -> list[str]:
        return []

    async def other_type(size: int = 1) -> None:
        await taskraft.step("price", text)

    async def moved(size: int = 1) -> None:
        await parcel.step("price", 1)

    async def restarting(size: int = 1) -> None:
        await taskraft.restart(2)

    for function, error in ((other_type, "step 'price'"), (moved, "is recorded as a step")):
        report = replay_sync(changed(function), history)
        assert (report.outcome, report.ok) == ("failed", False)
        assert error in report.error
    assert replay_sync(changed(restarting), history).outcome == "restarted"


def test_a_step_after_a_cancelled_child_would_run(history) -> None:
    open_call = {"kind": "STEP_CALL", "name": "slow", "task": "99", "since": history["submit_time"]}

    async def racing(size: int = 1) -> None:
        await taskraft.wait_any(parcel.step("slow", 1), taskraft.step("price", effect))
        await taskraft.step("undo", effect)

    report = replay_sync(changed(racing), {**history, "steps": history["steps"][:1], "waits": [open_call]})
    assert report == ReplayReport("pending", would_run=["undo"])


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_files_as_people_save_them(master: Master, history, tmp_path: Path, encoding: str) -> None:
    command = [os.environ["TASKRAFT_BINARY"], "task", "get", str(history.id), "-o", "json", "--masters", master._grpc]
    printed = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    file = tmp_path / "history.json"
    for text in (printed, json.dumps({"task": history})):
        file.write_text(text, encoding=encoding)
        for given in (file, str(file), file.read_bytes(), text):
            assert replay_sync(shipment, given) == ReplayReport("pending")


def test_a_succeeded_task_needs_keep_steps(master: Master) -> None:
    master.client.update_queue_sync("replayed-kept", keep_steps=True)
    dropped, kept = shipment.submit_sync(), shipment.using(queue="replayed-kept").submit_sync(2, again=True)
    for task in (dropped, kept):
        waiting(task).signal_sync("go", 10)
        task.result_sync(30)
    with pytest.raises(CannotReplay, match="queue set replayed --keep-steps"):
        replay_sync(shipment, dropped.id)
    assert replay_sync(shipment, kept.id) == ReplayReport("returned", 19)
    assert replay_sync(changed(lambda size: 0), kept.id).unused == ["price", "label", "pack", "go"]


def test_large_values_need_a_client(master: Master) -> None:
    task = waiting(shipment.submit_sync(100_000))
    bare = master.client.masters.get(f"/v1/tasks/{task.id}")
    with pytest.raises(CannotReplay, match="lacks the result of 'label' and 1 more values: pass the task's id and a client"):
        replay_sync(shipment, bare)

    async def measure(size: int) -> list[int]:
        return [len(await taskraft.step("label", lambda: "")), len(await parcel.step("pack", size))]

    for given in (task.id, bare):
        assert replay_sync(changed(measure), given, master.client).result == [100_000, 100_000]


def test_incomplete_records(master: Master, history) -> None:
    row = next(task for task in master.client.tasks_sync() if task.id == history.id)
    restricted = {name: value for name, value in row.items() if name != "summary"}
    for given, error in (
        (row, "it is a row of a list"),
        (restricted, "lacks the role read on queue replayed"),
        ({**history, "payload_removed": True}, "archived without"),
        ({"tasks": [history, history]}, "has 2 tasks"),
        ({"reason": "TASK_NOT_FOUND"}, "not the record of a task"),
        (b"ID  STATE", "not JSON"),
    ):
        with pytest.raises(CannotReplay, match=error):
            replay_sync(shipment, given)
    with pytest.raises(CannotReplay, match="has the kind 'shipment', not 'parcel'"):
        replay_sync(parcel, history)


def test_a_record_of_a_test_mode(taskraft_inline) -> None:
    task = shipment.submit_sync(2, again=True)
    assert replay_sync(shipment, task.record_sync()) == ReplayReport("pending")
    task.signal_sync("go", 1)
    assert replay_sync(shipment, task.id) == ReplayReport("returned", 10)


async def decline(name: str) -> None:
    with contextlib.suppress(taskraft.StepFailed):
        await taskraft.StepPolicy(max_attempts=1).step(name, lambda: 1 / 0)


async def _nesting(outer: str = "outer") -> None:
    """Its first step has steps inside it. The tests of the other SDKs have the same handler."""

    async def inside() -> int:
        await decline("inner failure")
        return await taskraft.step("inner", lambda: 1)

    await taskraft.step(outer, inside)
    await decline("failure")
    await taskraft.sleep("nap", 0)
    await asyncio.gather(taskraft.sleep("deadline", "1h"), taskraft.wait_signal("go"))


def test_nested_steps_failures_and_sleeps(master: Master) -> None:
    async def renamed() -> None:
        await _nesting("renamed")

    nesting = taskraft.Task(_nesting, "nesting", False, {"queue": "nesting"})
    worker = taskraft.Worker(nesting)
    worker.start()
    try:
        task = nesting.submit_sync()
        until(lambda: {wait.name for wait in task.record_sync().waits} == {"deadline", "go"}, "the waits")
    finally:
        worker.stop()
    assert replay_sync(nesting, task.id) == ReplayReport("pending")
    expected = ReplayReport("pending", would_run=["renamed"], unused=["outer", "failure", "nap", "deadline"])
    assert replay_sync(taskraft.Task(renamed, "nesting", False, {}), task.id) == expected


@define
async def awaits_each(waits: str) -> None:
    """Here "a|b" is a race, and "a&b" needs both signals. A name that begins with "ask" is a request."""
    for wait in waits.split():
        if "|" in wait:
            await taskraft.wait_any(*map(taskraft.wait_signal, wait.split("|")))
        elif wait.startswith("ask"):
            await (await taskraft.next_request(wait)).answer(1)
        else:
            await asyncio.gather(*map(taskraft.wait_signal, wait.split("&")))


@pytest.mark.parametrize(
    ("old", "early", "late", "new", "unused"),
    [
        ("go end", "", "go", "start end", ["go"]),
        ("go end", "", "go", "end", ["go"]),
        ("go go end", "go", "go", "go end", ["go"]),
        ("go go", "go", "", "start", ["go"]),
        ("ask end", "ask", "", "asks end", ["ask"]),
        ("end", "stray", "", "start", []),
        ("a|b end", "", "a b", "c|b end", ["a"]),
        ("a|b", "", "a b", "c|b", ["a"]),
        ("a&b", "", "a", "c&b", ["a"]),
    ],
)
def test_received_signals_can_be_unused(taskraft_recorder, old: str, early: str, late: str, new: str, unused: list[str]) -> None:
    async def other(waits: str) -> None:
        await awaits_each(new)

    task = awaits_each.submit_sync(old)
    for names in (early, late):
        for name in names.split():
            task.signal_sync(name, request_id=uuid.uuid4().hex)
        taskraft_recorder.drain_sync()
    assert replay_sync(awaits_each, task.id) == ReplayReport("returned" if task.state == "SUCCEEDED" else "pending")
    assert replay_sync(taskraft.Task(other, "awaits_each", False, {}), task.id).unused == unused
