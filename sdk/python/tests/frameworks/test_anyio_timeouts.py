"""anyio timeouts around steps and durable waits."""

import asyncio
import time

import anyio
import pytest

import taskraft


@taskraft.task(queue="anyio")
async def timed(scope: str, seconds: int | None) -> None:
    with getattr(anyio, scope)(seconds), anyio.CancelScope():
        await taskraft.wait_any(taskraft.sleep("a", 0), taskraft.wait_signal("never"))


def test_a_timeout_around_a_wait_stops_the_task(taskraft_inline) -> None:
    for scope in ("move_on_after", "fail_after"):
        with pytest.raises(taskraft.TaskDead, match="an anyio timeout surrounds a durable wait"):
            timed.submit_sync(scope, 60)
    assert timed.submit_sync("fail_after", None).record_sync().state == "SCHEDULED"


effects: list[str] = []


@taskraft.task(queue="anyio")
async def timed_step(on_thread: bool, seconds: float) -> None:
    with anyio.move_on_after(seconds):
        await taskraft.step("charge", time.sleep if on_thread else asyncio.sleep, 0.3)
    await taskraft.step("next", effects.append, "next")


@pytest.mark.parametrize("on_thread", [False, True])
def test_a_timeout_that_cancels_a_step_stops_the_task(taskraft_inline, on_thread: bool) -> None:
    effects.clear()
    with pytest.raises(taskraft.TaskDead, match="step 'charge' was cancelled by an asyncio or anyio timeout"):
        timed_step.submit_sync(on_thread, 0.05)
    assert effects == []
    timed_step.run_sync(on_thread, 600)
    assert effects == ["next"]
