"""A client that stays connected through a restore, and prints what became of its calls."""

import asyncio
import sys
from collections.abc import Awaitable

import taskraft


@taskraft.task(queue="idle")
def idle() -> None: ...


async def outcome(call: Awaitable[object]) -> object:
    try:
        return await call
    except taskraft.Refused as e:
        return e.reason


async def main(kept: int) -> None:
    client, lost = taskraft.client(), await idle.submit()

    async def submit() -> str:
        while (task := await idle.submit()).id < 10**9:
            pass
        await task.cancel()
        return "submitted"

    events = client.events(task=lost.id, follow=True)
    await anext(events)
    calls = asyncio.gather(*map(outcome, (submit(), client.task(kept).result(), lost.result(), anext(events))))
    print("ready", flush=True)
    print(*await calls)


asyncio.run(main(int(sys.argv[1])))
