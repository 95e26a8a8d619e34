"""Heartbeats name the steps whose functions are running."""

import asyncio
import json
import time
from pathlib import Path

from mocks import Answer, NoUpgrade, Request
from workers import until

import taskraft


def hang(gate: str) -> None:
    while not Path(gate).exists():
        time.sleep(0.01)


def _order(gate: str) -> None:
    taskraft.step_sync("validate", lambda: 1)
    taskraft.step_sync("book", hang, gate)
    hang(gate + ".end")


on_thread = taskraft.task(kind="hang_on_thread", queue="running")(_order)
in_pool = taskraft.task(kind="hang_in_pool", queue="running", process=True)(_order)


@taskraft.task(queue="running")
async def hang_on_loop(gate: str) -> None:
    await taskraft.step("validate", lambda: 1)
    await taskraft.step("book", hang, gate)
    await asyncio.to_thread(hang, gate + ".end")


class Heartbeats(NoUpgrade):
    """Notes the running steps of each heartbeat."""

    def __init__(self, master: str) -> None:
        self.accepted: list[list[tuple[int, str]] | None] = []
        super().__init__(master)

    def answer(self, request: Request) -> Answer:
        if not request[1].endswith(":heartbeat"):
            return self.forward(request)
        running = json.loads(request[3]).get("running")
        said = self.forward(request)
        if said[0] == 200:
            self.accepted.append(running and sorted((int(step["task"]), step["name"]) for step in running["steps"]))
        return said


def test_running_steps(_taskraft_process, tmp_path: Path) -> None:
    master, gate = _taskraft_process, tmp_path / "gate"
    tasks = [hang_on_loop, on_thread, in_pool]
    with Heartbeats(master.http) as proxy:
        worker = taskraft.Worker(*tasks, slots=3, drain_timeout=0, client=taskraft.Client(taskraft.Settings([proxy.address])))
        worker.start()

        def next_heartbeat() -> object:
            count = len(proxy.accepted)
            worker._links[0].heart.beat_now()
            until(lambda: len(proxy.accepted) > count, "a heartbeat")
            return proxy.accepted[count]

        try:
            sent = [master.client.submit_sync(task.call(str(gate))) for task in tasks]
            until(lambda: next_heartbeat() == [(task.id, "book") for task in sent], "the names")
            assert [[step.name for step in task.record_sync().running_steps] for task in sent] == [["book"]] * 3
            gate.touch()
            until(lambda: next_heartbeat() is None, "no list")
            assert [listed for listed in proxy.accepted if listed is not None][-1] == []
        finally:
            gate.touch()
            Path(f"{gate}.end").touch()
            worker.stop()
