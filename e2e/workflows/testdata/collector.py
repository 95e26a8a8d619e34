"""The Python worker of the collector case."""

import os
import time

import taskraft

QUEUE = os.environ["QUEUE"]
INVALID_ROW, HELD_ROW, REJECTED_ROW = 113, 120, -1
HANGING_ROW, LOCKED_ROW, CRASHING_ROW = 1005, 1500, 2000


def double_rows(rows: list[int]) -> list[int | Exception]:
    is_held = any(row == HELD_ROW or LOCKED_ROW <= row < CRASHING_ROW for row in rows)
    with open(f"{os.environ['LEDGER']}-{QUEUE}", "a") as calls:
        calls.write("held\n" if is_held else "call\n")
    while is_held and not os.path.exists(os.environ["RELEASED"]):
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
