"""A step that a handler never awaits stops its task, and coroutines that right code drops do not."""

import asyncio
import contextlib

import pytest

import taskraft
from taskraft import testing

pytestmark = [
    pytest.mark.filterwarnings("ignore:coroutine .* was never awaited"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]
effects = []


def define(function):
    return taskraft.task(kind=f"unstarted_{function.__name__}", queue="unstarted")(function)


@pytest.fixture(autouse=True)
def inline():
    effects.clear()
    with testing.inline(raise_errors=False):
        yield


def effect(name):
    return taskraft.step(name, effects.append, name)


def refuse():
    raise taskraft.Permanent("no")


@define
async def child() -> None:
    effects.append("child")


OPERATIONS = {
    "step": lambda: effect("a"),
    "policy": lambda: taskraft.StepPolicy().step("a", int),
    "child": lambda: child.step("a"),
    "call": lambda: child.call().step("a"),
    "fan_out": lambda: taskraft.fan_out("a", [child.call()]),
    "sleep": lambda: taskraft.sleep("a", 1),
    "publish": lambda: taskraft.publish("a", 1),
}


@define
async def dropping(operation: str) -> None:
    async with taskraft.Saga() as saga:
        saga.on_failure("undo", effects.append, "undo")
        if "fixed" in effects:
            await OPERATIONS[operation]()
        else:
            OPERATIONS[operation]()
        with contextlib.suppress(Exception):
            await effect("later")


@define
def dropping_in_a_def(operation: str) -> None:
    OPERATIONS[operation]()
    taskraft.step_sync("later", effects.append, "later")


@define
async def keeping(operation: str) -> None:
    _ = OPERATIONS[operation]()


@pytest.mark.parametrize("handler", [dropping, dropping_in_a_def, keeping], ids=lambda task: task.kind)
@pytest.mark.parametrize("operation", OPERATIONS)
def test_a_missing_await_stops_the_task(handler, operation):
    record = handler.submit_sync(operation).wait_sync(30)
    assert (record.state, effects) == ("DEAD", [])
    assert "('a', …) was never awaited, so it has not run: write `await` before it" in record.error


def test_a_retry_with_the_await_resumes(_taskraft_process):
    client = _taskraft_process.client
    worker = taskraft.Worker(dropping, client=client)
    worker.start()
    try:
        task = client.submit_sync(dropping.call("step"))
        assert task.wait_sync(30).state == "DEAD"
        effects.append("fixed")
        task.retry_sync()
        assert (client.task(task.id).wait_sync(30).state, effects) == ("SUCCEEDED", ["fixed", "a", "later"])
    finally:
        worker.stop()


async def limited(semaphore, coroutine):
    async with semaphore:
        return await coroutine


async def gathered():
    await asyncio.gather(effect("a"), child.step("b"), asyncio.create_task(effect("c")))


async def awaited_later():
    first = effect("a")
    await effect("b")
    await first


async def closed():
    effect("a").close()


async def cancelled_before_its_start():
    asyncio.create_task(effect("a")).cancel()
    asyncio.create_task(limited(asyncio.Semaphore(), effect("b"))).cancel()


async def queued_loser():
    await taskraft.wait_any(effect("a"), limited(asyncio.Semaphore(0), effect("b")))


async def left_by_an_error():
    with contextlib.suppress(taskraft.Permanent):
        for coroutine in [taskraft.step("a", refuse), effect("b")]:
            await coroutine


async def left_by_an_error_in_arguments():
    try:
        await asyncio.gather(effect("a"), refuse())
    except taskraft.Permanent:
        await effect("b")


async def held_across_a_suspension():
    later = effect("a")
    await taskraft.sleep("pause", 0)
    await later


@define
async def run_form(form: str, goes_on: bool) -> None:
    await globals()[form]()
    if goes_on:
        await effect("later")


@define
def run_form_in_a_def(form: str, goes_on: bool) -> None:
    taskraft.wait_all_sync(globals()[form](), taskraft.sleep("beside", 0))
    if goes_on:
        taskraft.step_sync("later", int)


RIGHT = [
    gathered,
    awaited_later,
    closed,
    cancelled_before_its_start,
    queued_loser,
    left_by_an_error,
    left_by_an_error_in_arguments,
    held_across_a_suspension,
]


@pytest.mark.parametrize("handler", [run_form, run_form_in_a_def], ids=["async", "def"])
@pytest.mark.parametrize("goes_on", [False, True])
@pytest.mark.parametrize("form", [form.__name__ for form in RIGHT])
def test_right_code_passes(handler, form, goes_on):
    record = handler.submit_sync(form, goes_on).wait_sync(30)
    assert (record.state, record.error) == ("SUCCEEDED", "")
