"""Several waits at once, in the forms that only Python has. e2e/workflows has the common cases."""

import asyncio
import contextvars
import datetime
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest

import taskraft
from taskraft._workflow.state import WAIT_CHECK_INTERVAL
from workers import until

did = Counter()
define = taskraft.task(queue="t", max_attempts=1)


@define
async def echo(word: str) -> str:
    if not word:
        raise taskraft.Permanent("no word")
    return word


async def semaphore():
    turns = asyncio.Semaphore(2)

    async def one(word):
        async with turns:
            return await echo.step(word, word)

    return await asyncio.gather(*map(one, "abcde"))


async def exceptions():
    results = await asyncio.gather(echo.step("a", "a"), echo.step("b", ""), return_exceptions=True)
    did["continued"] += 1
    return [type(r).__name__ for r in results]


async def fan_out_exceptions():
    return [type(r).__name__ for r in await taskraft.fan_out("a", map(echo.call, ["a", ""]), return_exceptions=True)]


async def as_completed():
    async def nap(name, seconds):
        await taskraft.sleep(name, seconds)
        return name

    return [await first for first in asyncio.as_completed([nap("long", 0.3), nap("short", 0.01)])]


async def background():
    later = asyncio.create_task(echo.step("a", "a"))
    await asyncio.sleep(0.02)
    return [await taskraft.step("work", lambda: 1), await later]


async def race_of_steps():
    started = asyncio.Event()

    async def slow():
        did["slow"] += 1
        started.set()
        await asyncio.sleep(3600)

    winner, _ = await taskraft.wait_any(taskraft.step("slow", slow), taskraft.step("fast", started.wait))
    await taskraft.sleep("replay", 0.01)
    return [winner, did["slow"]]


async def own_timeout():
    await taskraft.wait_any(taskraft.sleep("nap", 0.01), taskraft.wait_signal("late", timeout=3600))
    with pytest.raises(TimeoutError):
        await taskraft.wait_signal("late", timeout=0.01)
    return "timed out"


async def cleanup():
    try:
        await asyncio.gather(taskraft.sleep("a", 0.01), taskraft.sleep("b", 0.01))
        did["slept"] += 1
    finally:
        await taskraft.step("clean up", did.update, ["cleaned" if did["slept"] else "too early"])
    return [did["cleaned"], did["too early"]]


FORMS = {
    semaphore: list("abcde"),
    exceptions: ["str", "TaskDead"],
    fan_out_exceptions: ["str", "TaskDead"],
    as_completed: ["short", "long"],
    background: [1, "a"],
    race_of_steps: [1, 1],
    own_timeout: "timed out",
    cleanup: [1, 0],
}


@define
async def form(name: str):
    return await globals()[name]()


@pytest.mark.parametrize("handler", FORMS)
def test_async_forms(taskraft_master, handler):
    did.clear()
    task = form.submit_sync(handler.__name__)
    assert task.result_sync(timeout=60) == FORMS[handler]
    assert did["continued"] <= 1
    assert not task.record_sync().get("failures")


def waits_in_a_def():
    both = taskraft.wait_all_sync(echo.step("a", "a"), taskraft.wait_signal("go"))
    first = taskraft.wait_any_sync(taskraft.sleep("long", 3600), echo.step("b", "b"))
    with pytest.raises(taskraft.WaitTimeout):
        taskraft.wait_for_sync("limit", taskraft.wait_all(taskraft.wait_signal("x"), taskraft.wait_signal("y")), 0.01)
    with pytest.raises(taskraft.TaskDead), ThreadPoolExecutor() as pool:
        calls = [pool.submit(contextvars.copy_context().run, echo.step_sync, f"pool {w}", w) for w in ("c", "")]
        [call.result() for call in calls]
    with pytest.raises(taskraft.StepFailed, match="ZeroDivisionError"):
        taskraft.StepPolicy(max_attempts=2, backoff=(0, 0), timeout=60).step_sync("divide", lambda: 1 / 0)
    earlier = [one.result() for one in taskraft.inputs_sync(echo)]
    return [both, first, taskraft.fan_out_sync("fan", map(echo.call, "de"), limit=1), earlier]


@define
def waits_on_thread():
    return waits_in_a_def()


@taskraft.task(queue="t", max_attempts=1, process=True)
def waits_in_process():
    return waits_in_a_def()


@pytest.mark.parametrize("kind", [waits_on_thread, waits_in_process], ids=["thread", "process"])
def test_waits_in_a_def(taskraft_master, kind):
    task = kind.using(after=[echo.submit_sync("before")]).submit_sync()
    until(lambda: (w := task.parked_for_sync()) and w.name == "go", "wait for the signal")
    task.signal_sync("go", "now")
    assert task.result_sync(timeout=60) == [["a", "now"], [1, "b"], ["d", "e"], ["before"]]


@taskraft.task(queue="t", max_attempts=1)
def saga_in_a_def():
    with taskraft.Saga() as saga:
        saga.on_failure("refund", did.update, ["refund"])
        saga.on_failure("impossible", echo_nothing)
        taskraft.wait_signal_sync("approve", timeout=0.01)


def echo_nothing():
    raise taskraft.Permanent("too late")


def test_a_failed_compensation_does_not_stop_the_others(taskraft_master):
    did.clear()
    with pytest.raises(taskraft.TaskDead, match="compensation 'impossible' failed: too late\n.*did not come in time"):
        saga_in_a_def.run_sync()
    assert did == {"refund": 1}


async def odd_compensation() -> None:
    async with taskraft.Saga() as saga:
        saga.on_failure("refund", lambda: object())
        echo_nothing()


def test_a_compensation_may_return_anything(taskraft_master):
    with pytest.raises(taskraft.TaskDead, match="too late") as caught:
        form.run_sync("odd_compensation")
    assert "cannot be recorded" not in caught.value.error


async def cancelled_between_steps() -> int:
    async def charge() -> None:
        await taskraft.signal(taskraft.attempt().task, "cancel")
        await asyncio.sleep(WAIT_CHECK_INTERVAL + 0.1)

    async def deliver() -> None:
        await taskraft.step("charge", charge)
        await taskraft.step("ship", did.update, ["ship"])

    return (await taskraft.wait_any(taskraft.wait_signal("cancel"), deliver()))[0]


def test_a_signal_ends_a_race_between_steps(taskraft_master):
    did.clear()
    assert form.run_sync("cancelled_between_steps") == 0
    assert not did


@taskraft.task(queue="t", max_attempts=2, backoff=(0.01, 0.01))
def error_beside_a_step_in_a_def():
    charging = asyncio.Event()

    async def charge():
        did.update(["charge"])
        charging.set()
        await asyncio.sleep(0.1)

    async def deliver():
        await taskraft.step("charge", charge)
        await taskraft.step("ship", did.update, [f"ship in attempt {taskraft.attempt().number}"])

    async def check():
        if taskraft.attempt().number == 1:
            await charging.wait()
            raise ConnectionError("reset")

    taskraft.wait_all_sync(deliver(), check())


def test_an_error_lets_running_steps_end_and_starts_no_more(taskraft_master):
    did.clear()
    error_beside_a_step_in_a_def.run_sync()
    assert did == {"charge": 1, "ship in attempt 2": 1}


def test_a_time_is_no_duration():
    with pytest.raises(TypeError, match="as a duration, want seconds or a timedelta"):
        echo.using(deadline=datetime.datetime.now(datetime.UTC)).call("a").spec()
