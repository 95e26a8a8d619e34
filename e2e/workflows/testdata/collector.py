"""The Python worker of the collector case."""

import os
import time

import taskraft

QUEUE = os.environ["QUEUE"]
INVALID_ROW, HELD_ROW, REJECTED_ROW = 113, 120, -1


def double_rows(rows: list[int]) -> list[int | Exception]:
    with open(f"{os.environ['LEDGER']}-{QUEUE}", "a") as calls:
        calls.write("held\n" if HELD_ROW in rows else "call\n")
    while HELD_ROW in rows and not os.path.exists(os.environ["RELEASED"]):
        time.sleep(0.01)
    if REJECTED_ROW in rows:
        raise taskraft.Permanent("rejected call")
    return [taskraft.Permanent("invalid row") if row == INVALID_ROW else 2 * row for row in rows]


double = taskraft.Collector(double_rows, size=50, wait=0.2)


@taskraft.task(queue=QUEUE)
async def record(row: int) -> int:
    return await double(row)
