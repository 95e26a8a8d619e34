"""The Python worker of workload_test.go, and with a task's id its client."""

import asyncio
import os
import sys
import time

import taskraft


@taskraft.task(queue="python", kind="hold")
def hold() -> int:
    lines = 0
    while not os.path.exists(os.environ["FINISH"]):
        taskraft.attempt().write(f"{lines}\n")
        lines += 1
        time.sleep(0.2)
    return lines


async def watch(task: taskraft.Submitted) -> None:
    async def follow() -> bytes:
        return b"".join([piece.data async for update in task.follow() for piece in update.output])

    def follow_sync() -> bytes:
        return b"".join(piece.data for update in task.follow_sync() for piece in update.output)

    def event_sync() -> object:
        return next(taskraft.client().events_sync(task=task.id, types=["completed"], follow=True))

    blocking = map(asyncio.to_thread, (follow_sync, task.result_sync, event_sync))
    _, output, same, *_ = await asyncio.gather(task.result(), follow(), *blocking)
    assert output == same
    print(output.decode(), end="")


if __name__ == "__main__":
    asyncio.run(watch(taskraft.client().task(int(sys.argv[1]))))
