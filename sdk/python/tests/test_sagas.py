"""A failed saga runs all its compensations, whatever the handler does around it."""

import asyncio
import contextlib
from collections import Counter
from collections.abc import Callable

import pytest

import taskraft

did: Counter[str] = Counter()
define = taskraft.task(queue="t", max_attempts=2, backoff=(0.01, 0.01))


class SoldOut(taskraft.Permanent):
    pass


def book() -> None:
    raise SoldOut("sold out")


def flaky() -> None:
    did["tries"] += 1
    if did["tries"] == 1:
        raise ConnectionError("the bank is down")


async def trip(name: str, release: Callable[[], object] = lambda: None) -> None:
    async with taskraft.Saga() as saga:
        saga.on_failure(f"refund {name}", did.update, [name])
        saga.on_failure(f"release {name}", release)
        await taskraft.step(f"book {name}", book)


async def side_by_side() -> None:
    await asyncio.gather(trip("a"), trip("b"))


async def lost_race() -> None:
    releasing: asyncio.Queue[None] = asyncio.Queue()
    await taskraft.wait_any(trip("a", lambda: releasing.put(None)), releasing.get())


async def caught() -> None:
    await asyncio.gather(trip("a", flaky), return_exceptions=True)


async def with_a_policy() -> None:
    await trip("a", lambda: taskraft.StepPolicy(backoff=(0, 0)).step("bank", flaky))


async def same_error() -> None:
    try:
        await trip("a")
    except taskraft.Permanent as e:
        did[f"{type(e).__name__}: {e}"] += 1
    await taskraft.sleep("replay", 0.01)


CASES = {
    "side_by_side": {"a": 1, "b": 1},
    "lost_race": {"a": 1},
    "caught": {"a": 1, "tries": 2},
    "with_a_policy": {"a": 1, "tries": 2},
    "same_error": {"a": 1, "Permanent: sold out": 2},
}


@define
async def saga_form(name: str) -> None:
    await globals()[name]()


@define
def saga_form_in_a_def(name: str) -> None:
    taskraft.wait_all_sync(globals()[name]())


@pytest.mark.parametrize("kind", [saga_form, saga_form_in_a_def], ids=["async", "def"])
def test_all_compensations_run(taskraft_master, kind):
    for name, want in CASES.items():
        did.clear()
        with contextlib.suppress(taskraft.TaskDead):
            kind.submit_sync(name).result_sync(timeout=60)
        assert did == want, name


@define
def async_compensation_in_a_def() -> None:
    with taskraft.Saga() as saga:
        saga.on_failure("refund", asyncio.sleep, 0)


def test_an_async_compensation_in_a_def_is_rejected_before_it_is_needed(taskraft_master):
    with pytest.raises(taskraft.TaskDead, match="'refund' is async"):
        async_compensation_in_a_def.run_sync()
