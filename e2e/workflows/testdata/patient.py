"""Two clients that outlive their masters: an asyncio client awaits a result, and a blocking client is idle."""

import asyncio
import os
import sys
import time

import taskraft


@taskraft.task(queue=sys.argv[1], kind="gate")
def gate() -> str:
    raise NotImplementedError


@taskraft.task(queue=sys.argv[1], kind="pad")
def pad(size: int, /) -> str:
    raise NotImplementedError


def idle() -> str:
    pad.submit_sync(1)
    known = None
    while not os.path.exists(os.environ["LEDGER"] + ".replaced"):
        members = taskraft.client().masters.pool.roster.members
        if members != known:
            print("ready", members, flush=True)
        known = members
        time.sleep(0.02)
    return pad.submit_sync(3).result_sync()


async def main() -> None:
    task = await taskraft.Client().submit(gate.call())
    awaited = asyncio.ensure_future(task.result())
    padded = await asyncio.to_thread(idle)
    await task.signal("open", "opened")
    print("results:", padded, await awaited)


asyncio.run(main())
