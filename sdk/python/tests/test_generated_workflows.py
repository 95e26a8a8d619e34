"""Generated handlers give the same results and effects, however they are killed, replayed or kept alive."""

import asyncio
import os

import pytest
from programs import FORMS, Program
from simulation import Masters, Run, check_four_ways, check_kills, check_replay

import taskraft

SEEDS = 20 if os.environ.get("TIER") == "all" else 2


@pytest.mark.parametrize("seed", range(SEEDS))
def test_a_kill_changes_nothing(seed: int) -> None:
    asyncio.run(check_kills(seed))


def test_keeping_and_dropping_change_nothing() -> None:
    for seed in range(3 * SEEDS):
        asyncio.run(check_four_ways(seed))


def test_a_replay_decides_as_the_first_run() -> None:
    for seed in range(15 * SEEDS):
        asyncio.run(check_replay(seed))


def test_a_replay_cancels_a_child_that_follows_io() -> None:
    async def ship() -> None:
        await asyncio.sleep(0.01)
        await taskraft.call("child").step("ship")

    async def order() -> None:
        await taskraft.wait_any(ship(), taskraft.sleep("limit", 1))
        await taskraft.step("refund", asyncio.sleep, 0)

    program, masters = Program(0, True, FORMS), Masters(0, 1)
    program.run = order
    masters.change({"start": [{"kind": "STEP_CALL", "name": "ship"}, {"kind": "STEP_SLEEP", "name": "limit", "patience": "0s"}]})
    masters.pass_time()
    asyncio.run(Run(program, masters, kept=False).result())
    assert [step["name"] for step in masters.steps] == ["limit", "ship", "refund (after cancelling)", "refund"]


def test_a_result_takes_effect_before_the_next() -> None:
    async def deep(levels: int) -> None:
        await (taskraft.wait_all(deep(levels - 1)) if levels else taskraft.sleep("first", 0))

    program = Program(0, True, FORMS)
    program.run = lambda: taskraft.wait_any(taskraft.sleep("second", 1), deep(20))
    for kept in (False, True):
        assert asyncio.run(Run(program, Masters(0, 2), kept).result()) == [1, None]
