"""The Python worker of the cases for holds and declared schedules."""

import json
import os

import taskraft


@taskraft.task(queue=os.environ["QUEUE"])
def send(hold: str = "", seconds: float = 0) -> None:
    if hold and taskraft.attempt().number == 1:
        raise taskraft.Snooze(seconds, "429", hold=hold)


for name, cron in json.loads(os.environ["SCHEDULES"]).items():
    taskraft.periodic(cron, name=name)(send)

taskraft.Worker(slots=4, id=os.environ["WORKER"], app=os.environ["APP"]).run()
