"""Workflows with several waits in the inline mode."""

import pytest

import taskraft
from taskraft.testing import attempts


@taskraft.task(queue="local")
def squared(number: int) -> int:
    return number * number


@taskraft.task(queue="local")
async def races() -> list:
    winner, _ = await taskraft.wait_any(taskraft.sleep("long", 3600), taskraft.sleep("short", 60))
    return [winner, await taskraft.fan_out("squares", [squared.call(n) for n in range(4)])]


@taskraft.task(queue="local")
def collects(seen: list[str]) -> list[str]:
    seen = [*seen, taskraft.next_signal_sync("item", str).value]
    if len(seen) < 3:
        taskraft.restart_sync(seen)
    return seen


@taskraft.task(queue="local")
def endless() -> None:
    taskraft.restart_sync()


def test_race_and_fan_out(taskraft_inline):
    assert races.run_sync() == [1, [0, 1, 4, 9]]


def test_signals_survive_a_restart(taskraft_recorder):
    task = collects.submit_sync([])
    for item in "abc":
        task.signal_sync("item", item)
    taskraft_recorder.drain_sync()
    assert task.result_sync() == ["a", "b", "c"]


def test_endless_workflow_does_not_hang(taskraft_inline):
    with pytest.raises(taskraft.TaskraftError, match="endless"):
        endless.submit_sync()


@taskraft.task(queue="local")
def pays() -> None:
    with taskraft.Saga():
        raise taskraft.Permanent("the card was charged")


def test_saga_needs_its_level_before_any_step(taskraft_inline, monkeypatch):
    monkeypatch.setitem(attempts._ANSWERS, "level", {"level": 3})
    with pytest.raises(taskraft.TaskraftError, match="a saga needs feature level 4"):
        pays.run_sync()
