"""The event of a failed attempt names the step in which that happened."""

import asyncio
import json
import os

import pytest
from mocks import Answer, NoUpgrade, Request

import taskraft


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
            taskraft.step_sync("second", fail)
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
        (on_thread.call("fallback"), "second"),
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


class OldMaster(NoUpgrade):
    """Rejects the fields that describe a try."""

    def answer(self, request: Request) -> Answer:
        body = json.loads(request[3] or "{}") if request[1].endswith((":steps", ":report")) else {}
        if any({"elapsed", "step", "step_elapsed"} & item.keys() for item in body.get("steps", body.get("failures", []))):
            return 400, {"reason": "MALFORMED_REQUEST", "detail": "unknown field"}
        return self.forward(request)


def test_masters_of_earlier_versions_get_no_new_fields(_taskraft_process) -> None:
    client = _taskraft_process.client
    with OldMaster(_taskraft_process.http) as proxy:
        worker = taskraft.Worker(on_thread, client=taskraft.Client(taskraft.Settings([proxy.address])))
        worker.start()
        try:
            events = events_of(client, client.submit_sync(on_thread.call("wrapped")))
        finally:
            worker.stop()
    assert events["step_recorded"]["detail"] == "quick"
    assert events["dead"]["error"].startswith("no booking")
