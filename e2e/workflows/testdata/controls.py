"""The Python worker of the cases for holds, declared schedules, limits, names and callbacks."""

import json
import os
import time

import taskraft


@taskraft.task(queue=os.environ["QUEUE"])
def send(hold: str = "", seconds: float = 0) -> None:
    if hold and taskraft.attempt().number == 1:
        raise taskraft.Snooze(seconds, "429", hold=hold)


@taskraft.task(queue=os.environ["QUEUE"], max_running=2, rate="20/s")
def limited(seconds: float) -> None:
    time.sleep(seconds)


@taskraft.task(queue=os.environ["QUEUE"], retry_on=ConnectionError)
def job(fail: str = "") -> str:
    if fail:
        raise {"transient": ConnectionResetError, "invalid": ValueError}[fail](fail)
    return taskraft.attempt().request_id


@taskraft.task(queue=os.environ["QUEUE"])
async def ended() -> str:
    return "".join([f"{one.request_id} {one.state} {one.reason}" async for one in taskraft.inputs()])


for name, cron in json.loads(os.environ["SCHEDULES"]).items():
    taskraft.periodic(cron, name=name)(send)

taskraft.Worker(slots=4, id=os.environ["WORKER"], app=os.environ["APP"]).run()
