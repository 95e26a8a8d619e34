"""Durable steps, with one real master."""

import asyncio
import dataclasses
import threading
from collections import Counter
from concurrent.futures import Future
from typing import Any

import pytest
from workers import until

import taskraft
from taskraft.testing import Master

did: Counter[Any] = Counter()  # what handlers have really done


@dataclasses.dataclass
class Payment:
    amount: int
    key: str


@dataclasses.dataclass
class Approval:
    by: str


async def pay(item: str) -> Payment:
    did[item, "pay"] += 1
    return Payment(42, taskraft.step_key())


def pay_and_block(item: str) -> Payment:
    did[item, "pay"] += 1
    return Payment(42, taskraft.step_key())


@taskraft.task(queue="t", max_attempts=1)
async def label(text: str) -> bytes:
    did[text, "label"] += 1
    if not text:
        raise taskraft.Permanent("an empty page")
    return text.encode()


@taskraft.task(queue="t", max_attempts=2)
async def order(item: str) -> dict[str, Any]:
    did[item, "start"] += 1
    paid = await taskraft.step("pay", pay_and_block, item)
    again = await taskraft.step("pay again", pay, item)
    if did[item, "start"] == 1:
        raise taskraft.RetryAfter(0.01, "the printer is off")
    await taskraft.sleep("cool off", 0.05)
    try:
        yes = await taskraft.wait_signal("approve", Approval)
    except Exception:
        did[item, "caught"] += 1
        raise
    with pytest.raises(TimeoutError, match="'veto' did not come in time"):
        await taskraft.wait_signal("veto", timeout=0.01)
    page = await label.step("label", item)
    with pytest.raises(taskraft.TaskDead, match="is DEAD: an empty page"):
        await label.step("no label", "")
    return {"by": yes.by, "page": page, "paid": paid.amount + again.amount, "key": paid.key}


@taskraft.task(queue="t", max_attempts=2)
def order_on_thread(item: str) -> dict[str, Any]:
    did[item, "start"] += 1
    paid = taskraft.step_sync("pay", pay_and_block, item)
    again = taskraft.step_sync("pay again", pay_and_block, item)
    if did[item, "start"] == 1:
        raise taskraft.RetryAfter(0.01, "the printer is off")
    taskraft.sleep_sync("cool off", 0.05)
    try:
        yes = taskraft.wait_signal_sync("approve", Approval)
    except Exception:
        did[item, "caught"] += 1
        raise
    with pytest.raises(TimeoutError, match="'veto' did not come in time"):
        taskraft.wait_signal_sync("veto", timeout=0.01)
    page = label.step_sync("label", item)
    with pytest.raises(taskraft.TaskDead, match="is DEAD: an empty page"):
        label.step_sync("no label", "")
    return {"by": yes.by, "page": page, "paid": paid.amount + again.amount, "key": paid.key}


@pytest.mark.parametrize("kind", [order, order_on_thread], ids=["async", "thread"])
def test_an_order(taskraft_master: Master, kind: taskraft.Task) -> None:
    """It is paid, approved by a person and labelled: each once, though its handler often starts."""
    item = kind.kind
    did.clear()
    task = kind.submit_sync(item)
    until(lambda: (w := task.parked_for_sync()) and w.name == "approve", "wait for the signal")
    waits = task.parked_for_sync()
    assert (waits.kind, waits.until, waits.task) == ("signal", None, 0)
    taskraft.signal_sync(task.id, "approve", "of the wrong form")
    taskraft.signal_sync(task.id, "approve", Approval("ada"))
    result = task.result_sync(timeout=60)
    assert (result["by"], result["paid"]) == ("ada", 84)
    assert result["key"].startswith(f"{task.id}-") and result["key"].endswith("/pay")
    assert did.pop((item, "start")) >= 6
    assert did == {(item, "pay"): 2, (item, "label"): 1, ("", "label"): 1}
    assert task.parked_for_sync() is None
    assert not task.record_sync().get("failures")  # waits are none, and they reset the count


def once() -> int:
    return 1


async def nap_inside() -> None:
    await taskraft.sleep("nap", 1)


@taskraft.task(queue="t", max_attempts=1)
async def wrong(how: str) -> None:
    if how == "twice":
        await taskraft.step("a", once)
        await taskraft.step("a", once)
    if how == "no name":
        await taskraft.sleep("", 1)
    if how == "no name of a value":
        await taskraft.publish("", 1)
    if how == "two lines":
        await taskraft.step("a\nb", once)
    if how == "half an emoji":
        await taskraft.step("\ud83d", once)
    if how == "large":
        await taskraft.step("a", lambda: "x" * (16 << 20))
    if how == "no JSON":
        await taskraft.step("a", object)
    if how == "other type":
        await taskraft.step("a", not_as_annotated)
    if how == "inside":
        await taskraft.step("a", nap_inside)
    if how == "bad call":
        await label.using(priority=300).step("a", "text")
    if how == "20,001":
        await taskraft.fan_out("a", [label.call("text")] * 20_001)
    if how == "wait_for":
        await asyncio.wait_for(taskraft.wait_signal("never"), 60)
    if how == "wait":
        await asyncio.wait([asyncio.create_task(taskraft.sleep("a", 3600))], timeout=60)
    if how == "timeout":
        async with asyncio.timeout(60):  # type: ignore[attr-defined]
            await asyncio.gather(taskraft.wait_signal("never"), taskraft.sleep("a", 3600))
    if how == "blocks":
        taskraft.step_sync("a", once)


def not_as_annotated() -> int:
    return "seven"  # type: ignore[return-value]


@pytest.mark.parametrize(
    ("how", "why"),
    [
        ("twice", "'a' is used twice in one attempt"),
        ("no name", "has 1 to 128 bytes, got 0"),
        ("no name of a value", "the name of a step, signal or published value has 1 to 128 bytes"),
        ("two lines", "no control characters"),
        ("half an emoji", r"no lone surrogates, got '\\ud83d'"),
        ("large", "returns 16777218 bytes, want at most 16777216"),
        ("no JSON", "object has no form in JSON"),
        ("other type", "cannot be recorded: got str, want int"),
        ("inside", "'nap' waits inside of step 'a'"),
        ("bad call", "priority: got 300, want -100 to 100"),
        ("20,001", "'a' was not started: a task can have 20000 steps"),
        ("wait_for", "use taskraft.wait_for"),
        ("wait", "use taskraft.wait_for"),
        ("timeout", "use taskraft.wait_for"),
        ("blocks", "would block all async handlers of the worker: use await step"),
    ],
)
def test_steps_that_cannot_be(taskraft_master: Master, how: str, why: str) -> None:
    with pytest.raises(taskraft.TaskDead, match=why):
        wrong.run_sync(how)


def test_steps_need_a_handler() -> None:
    with pytest.raises(LookupError, match="no handler runs here"):
        taskraft.step_sync("a", once)


@taskraft.task(queue="t", max_attempts=1)
def async_step_on_thread() -> None:
    taskraft.step_sync("a", pay, "tea")


def test_an_async_step_needs_an_async_handler(taskraft_master: Master) -> None:
    with pytest.raises(taskraft.TaskDead, match="TypeError: step 'a' is async"):
        async_step_on_thread.run_sync()


@taskraft.task(queue="t", max_attempts=1, process=True)
def steps_in_process() -> tuple[str, int]:
    key = taskraft.step_sync("key", taskraft.step_key)
    taskraft.sleep_sync("nap", 0.01)
    return key, taskraft.attempt().number


def test_steps_of_a_process(taskraft_master: Master) -> None:
    task = steps_in_process.submit_sync()
    key, number = task.result_sync(timeout=60)
    assert key.endswith("/key") and number == 2


@taskraft.task(queue="t", max_attempts=1)
async def side_by_side(how: str) -> list[Any]:
    did["start"] += 1

    async def slow(n: int) -> int:
        await asyncio.sleep(0.02)  # so that the waits come first
        did["slow", n] += 1
        return n

    async def two() -> int:
        return await taskraft.step("one", slow, 1) + await taskraft.step("two", slow, 2)

    waits = [taskraft.sleep("nap", 0.01), taskraft.wait_signal("go"), two()]
    if how == "gather":
        return await asyncio.gather(*waits)
    if how == "swallow":
        return await asyncio.gather(*waits, return_exceptions=True)
    async with asyncio.TaskGroup() as group:  # type: ignore[attr-defined]
        tasks = [group.create_task(w) for w in waits]
    return [t.result() for t in tasks]


@pytest.mark.parametrize("how", ["gather", "swallow", "group"])
def test_steps_beside_waits(taskraft_master: Master, how: str) -> None:
    """A wait begins when the steps beside it have ended: none is broken off and done again."""
    did.clear()
    task = side_by_side.submit_sync(how)
    taskraft.signal_sync(task.id, "go", ["now"])
    assert task.result_sync(timeout=60) == [None, ["now"], 3]
    assert did.pop("start") > 1
    assert did == {("slow", 1): 1, ("slow", 2): 1}


class Recording(taskraft.Attempt):
    """Notes the steps of a handler that nobody else knows."""

    def __init__(self, order: list[str]) -> None:
        super().__init__({"task": "1", "fence": "1"})
        self.order = order

    def record(self, step: dict[str, Any]) -> Future[str]:
        answer: Future[str] = Future()

        def later() -> None:
            self.order.append("recorded")
            answer.set_result("STEP_RECORDED")

        threading.Timer(0.01, later).start()
        return answer


@pytest.mark.parametrize("kind", ["function", "coroutine"])
def test_a_cancelled_handler_records_what_is_done(kind: str) -> None:
    """A thread cannot be stopped, and neither can what a coroutine has done be undone."""
    began, may_end = threading.Event(), threading.Event()
    order: list[str] = []

    def block() -> None:
        began.set()
        may_end.wait()
        order.append("ended")

    async def end() -> None:
        order.append("ended")
        began.set()

    async def main() -> None:
        Recording(order).enter(None)
        step = asyncio.create_task(taskraft.step("pay", block if kind == "function" else end))
        step.add_done_callback(lambda _: order.append("told"))
        while not began.is_set():
            await asyncio.sleep(0.001)
        step.cancel()
        for _ in range(10):
            await asyncio.sleep(0)
        may_end.set()
        with pytest.raises(asyncio.CancelledError):
            await step

    asyncio.run(main())
    assert order == ["ended", "recorded", "told"]
