"""The Python worker of the collector case."""

import os
import time

import taskraft

QUEUE = os.environ["QUEUE"]
INVALID_ROW, HELD_ROW, REJECTED_ROW = 113, 120, -1
HANGING_ROW, CRASHING_ROW = 1005, 2000


def double_rows(rows: list[int]) -> list[int | Exception]:
    with open(f"{os.environ['LEDGER']}-{QUEUE}", "a") as calls:
        calls.write("held\n" if HELD_ROW in rows else "call\n")
    while HELD_ROW in rows and not os.path.exists(os.environ["RELEASED"]):
        time.sleep(0.01)
    if HANGING_ROW in rows:
        time.sleep(3600)
    if CRASHING_ROW in rows:
        os._exit(3)
    if REJECTED_ROW in rows:
        raise taskraft.Permanent("rejected call")
    return [taskraft.Permanent("invalid row") if row == INVALID_ROW else 2 * row for row in rows]


double = taskraft.Collector(double_rows, size=50, wait=0.2)
double_when_full = taskraft.Collector(double_rows, size=4, wait=3600)


@taskraft.task(queue=QUEUE)
async def record(row: int) -> int:
    return await (double if row < CRASHING_ROW else double_when_full)(row)
