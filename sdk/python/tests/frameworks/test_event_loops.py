"""Generated workflows under anyio with an eager task factory, and under uvloop."""

import asyncio
import os
from typing import Any

import anyio
import pytest
from programs import FORMS, Part
from simulation import check_four_ways, check_kills, check_replay

SEEDS = 4 if os.environ.get("TIER") == "all" else 1


async def task_group(parts: list[Part]) -> Any:
    order = []

    async def run(part: Part) -> None:
        order.append(await part())

    async with anyio.create_task_group() as group:
        for part in parts:
            group.start_soon(run, part)
    return order


@pytest.mark.parametrize("loop", ["eager", "uvloop"])
def test_generated_workflows(loop: str) -> None:
    factory = asyncio.eager_task_factory if loop == "eager" else None
    forms = [*FORMS, task_group, task_group]

    async def check() -> None:
        asyncio.get_running_loop().set_task_factory(factory)
        for seed in range(SEEDS):
            await check_kills(seed, forms)
        for seed in range(5 * SEEDS):
            await check_four_ways(seed, forms)
        for seed in range(15 * SEEDS):
            await check_replay(seed, forms)
        assert asyncio.get_running_loop().get_task_factory() is factory

    anyio.run(check, backend_options={"use_uvloop": loop == "uvloop"})
