"""A workflow is told when to restart, and a worker reports slots that all wait for other tasks."""

import asyncio
import contextlib
from collections import defaultdict

import pytest

import taskraft
from taskraft import testing
from taskraft._client.client import use
from taskraft._workflow.state import current
from workers import until

define = taskraft.task(queue="stalls", max_attempts=1)
figures = defaultdict(set)  # by point of a handler: what its runs have consumed there


@pytest.fixture(scope="module")
def master():
    with testing.Master(flags=["--raft-timing", "lan"]) as master:
        before = use(master.client)
        yield master
        use(before)


@contextlib.contextmanager
def working(*tasks, **options):
    worker = taskraft.Worker(*tasks, queues={"stalls": 1}, drain_timeout=0, **options)
    worker.start()
    try:
        yield
    finally:
        worker.stop()


@define
async def chat(turns: int, restarts: bool) -> None:
    began = turns
    while True:
        request = await taskraft.next_request("say", str)
        turns += 1
        await request.answer(began)
        if restarts and taskraft.should_restart():
            await taskraft.restart(turns, restarts)


def test_a_chat_restarts_at_half_of_the_limit(master, caplog):
    with working(chat):
        task = chat.submit_sync(0, True)
        answers = [task.ask_sync("say", "x" * 60_000, timeout=30) for _ in range(60)]
    assert sorted(set(answers)) == [0, 18, 36, 54]
    assert "should_restart" not in caplog.text


@define
async def hesitant() -> None:
    while True:
        request = await taskraft.next_request("say", str)
        await request.answer(taskraft.should_restart())


def test_a_request_in_hand_delays_the_restart_to_five_eighths():
    with testing.inline():
        task = hesitant.submit_sync()
        assert [task.ask_sync("say", "x" * 60_000) for _ in range(22)] == [False] * 21 + [True]


def test_a_nearly_full_history_causes_one_warning(caplog):
    with testing.inline():
        task = chat.submit_sync(0, False)
        for turn in range(1, 31):
            task.ask_sync("say", "x" * 60_000)
            assert caplog.text.count("should_restart") == (turn >= 27)


@pytest.mark.parametrize(("result_bytes", "steps"), [(0, 10_000), (8 << 20, 4)])
def test_steps_and_their_results_count(result_bytes, steps):
    def fill() -> int:
        count = 0
        while not taskraft.should_restart():
            taskraft.step_sync(f"fill {count}", lambda: "x" * result_bytes)
            count += 1
        return count

    with testing.inline():
        assert taskraft.task(kind=f"fill {steps}")(fill).run_sync() == steps


@define
async def errand() -> None:
    pass


@define
async def varied() -> None:
    def note(point):
        figures[point].add(tuple(vars(current().consumed).values()))

    tries = current().history.steps

    async def flaky():
        if sum(step["kind"] == "STEP_FAILURE" for step in tries) < 2:
            raise ConnectionError("down")
        return await taskraft.step("nested", lambda: "x" * 100)

    async def steps():
        await taskraft.StepPolicy(backoff=(0.01, 0.01)).step("flaky", flaky)
        note("flaky")
        with contextlib.suppress(taskraft.StepFailed):
            await taskraft.StepPolicy(max_attempts=1).step("fails", int, "x")
        note("fails")
        await taskraft.step("large", lambda: "x" * 100_000)
        note("large")
        await taskraft.wait_any(errand.step("child"), taskraft.sleep("limit", 3600))
        note("race")

    async def requests():
        for n in range(2):
            request = await taskraft.next_request("add", int)
            await request.validate(lambda value: None if value else "zero")
            note(n)

    await asyncio.gather(steps(), requests())
    await taskraft.sleep("replay", 0.01)
    note("end")


@pytest.mark.parametrize("max_kept", [0, 10])
def test_every_run_has_consumed_the_same_at_the_same_point(master, max_kept):
    figures.clear()
    with working(varied, errand, max_kept=max_kept):
        task = varied.submit_sync()
        task.signal_sync("add", 1)
        with pytest.raises(taskraft.RequestRejected):
            task.ask_sync("add", 0)
        task.result_sync(30)
    assert all(len(seen) == 1 for seen in figures.values()), figures
    # Two failed tries with their backoffs, three steps, a child, a sleep, two requests and a verdict.
    assert figures["end"].pop()[0] == 12


def _await_sync(address: str, id: int) -> None:
    taskraft.connect(address).task(id).result_sync()


awaits_in_pool = taskraft.task(kind="awaits_in_pool", queue="stalls", process=True)(_await_sync)


@define
async def asks_in_step(id: int) -> None:
    await taskraft.step("ask", taskraft.client().task(id).ask, "say")


def test_a_worker_warns_when_all_its_slots_wait(master, caplog):
    awaited = taskraft.client().submit_sync(taskraft.call("nobody", queue="unserved"))
    with working(asks_in_step, awaits_in_pool, slots=2):
        asks_in_step.submit_sync(awaited.id)
        awaits_in_pool.submit_sync(master.http, awaited.id)
        until(lambda: "all 2 slots have been waiting" in caplog.text, "the warning")
        awaited.cancel_sync()
