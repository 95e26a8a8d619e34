"""The event of a failed attempt names the step in which that happened."""

import asyncio
import os
from typing import Any

import pytest

import taskraft
from taskraft._worker import workflow_requests
from taskraft._worker.identity import Identity
from taskraft._worker.reporter import Reporter


def fail() -> None:
    raise OSError("broken")


def _order(case: str) -> None:
    taskraft.step_sync("quick", lambda: 1)
    if case == "nested":
        taskraft.step_sync("outer", lambda: taskraft.step_sync("inner", fail))
    elif case == "crash":
        taskraft.step_sync("exit", os._exit, 3)
    try:
        taskraft.step_sync("book", fail)
    except OSError as e:
        if case == "wrapped":
            raise taskraft.Permanent("no booking") from e
        if case == "fallback":
            taskraft.step_sync("second", int)
    raise ValueError("something else")


on_thread = taskraft.task(kind="fail_on_thread", queue="failed_steps", max_attempts=1)(_order)
in_pool = taskraft.task(kind="fail_in_pool", queue="failed_steps", max_attempts=1, process=True)(_order)


@taskraft.task(queue="failed_steps", max_attempts=1, timeout=2)
async def time_out_on_loop() -> None:
    await taskraft.step("quick", lambda: 1)
    await taskraft.step("hang", asyncio.sleep, 600)


def events_of(client: taskraft.Client, task: taskraft.Submitted[None]) -> dict[str, dict[str, str]]:
    """Waits until a task is dead, and returns its last event of each type."""
    with pytest.raises(taskraft.TaskDead):
        task.result_sync(timeout=60)
    return {event["type"]: event for event in client.masters.get(f"/v1/events?task={task.id}")["events"]}


def test_the_event_names_the_step(_taskraft_process) -> None:
    client = _taskraft_process.client
    cases = [
        (on_thread.call("wrapped"), "book"),
        (on_thread.call("nested"), "inner"),
        (on_thread.call("fallback"), "book"),
        (on_thread.call("handled"), ""),
        (time_out_on_loop.call(), "hang"),
        (in_pool.call("wrapped"), "book"),
        (in_pool.call("crash"), "exit"),
    ]
    worker = taskraft.Worker(on_thread, in_pool, time_out_on_loop, slots=len(cases), client=client)
    worker.start()
    try:
        seen = [events_of(client, task) for task in [client.submit_sync(call) for call, _ in cases]]
    finally:
        worker.stop()
    assert [events["dead"].get("step", "") for events in seen] == [step for _, step in cases]
    assert all(events["step_recorded"]["step_elapsed"] for events in seen)


def test_a_failure_has_its_step_and_the_durations(taskraft_master) -> None:
    client = taskraft_master.client
    events = events_of(client, client.submit_sync(on_thread.call("wrapped")))
    assert events["dead"]["error"].startswith("no booking")
    assert "step_elapsed" in events["step_recorded"] and "step_elapsed" in events["dead"]
    assert events["dead"]["step"] == "book"


@taskraft.task(queue="failed_steps", max_attempts=1)
def fail_in_first_step(in_step: bool) -> None:
    if in_step:
        taskraft.step_sync("first", fail)
    fail()


def test_the_first_failure_on_a_stream(_taskraft_process, monkeypatch: pytest.MonkeyPatch) -> None:
    client = _taskraft_process.client
    reads: list[str] = []
    requested: list[object] = []  # the reports that have not gone to the stream

    def read(_me: Identity, path: str, _interrupt: object) -> dict[str, Any]:
        reads.append(path)
        return {"feature_level": 7}

    monkeypatch.setattr(workflow_requests, "RECHECK", 3600.0)
    monkeypatch.setattr(Identity, "read", read)
    send = Reporter._send
    monkeypatch.setattr(Reporter, "_send", lambda reporter, reports: (requested.append(reports), send(reporter, reports)))
    worker = taskraft.Worker(fail_in_first_step, client=client)
    worker.start()
    try:
        events_of(client, client.submit_sync(fail_in_first_step.call(False)))
        for _ in range(2):
            assert events_of(client, client.submit_sync(fail_in_first_step.call(True)))["dead"].get("step", "") == "first"
        assert (set(reads), requested) == ({"/v1/cluster/status"}, [])
        assert len(reads) <= 2  # the clock may have asked at the same time as the attach
    finally:
        worker.stop()
