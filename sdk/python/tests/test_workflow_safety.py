"""Pending signals, changed code, failed tries and cancel signals, with a real master and inline."""

import asyncio
import contextlib
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest

import taskraft
from taskraft import testing
from taskraft._client.client import use
from workers import until

define = taskraft.task(queue="safety", max_attempts=2, backoff=(0.01, 0.01))
did: Counter[Any] = Counter()


@pytest.fixture(scope="module", autouse=True, params=["master", "inline"])
def mode(request) -> Iterator[str]:
    with contextlib.ExitStack() as stack:
        if request.param == "inline":
            stack.enter_context(testing.inline(raise_errors=False))
        else:
            master = stack.enter_context(testing.Master(flags=["--raft-timing", "lan"]))
            stack.callback(use, use(master.client))
            worker = taskraft.Worker(queues={"safety": 1})
            worker.start()
            stack.callback(worker.stop)
        yield request.param


@pytest.fixture(autouse=True)
def forget() -> None:
    did.clear()


@define
def conversation(careful: bool) -> list[int | str]:
    got = [taskraft.wait_signal_sync("say", int | str)]
    taskraft.wait_signal_sync("end")
    taskraft.signal_sync(taskraft.attempt().task, "say", "late", request_id="once")
    while careful and not taskraft.may_finish_sync("say"):
        got.append(taskraft.wait_signal_sync("say"))
    return got


@pytest.mark.parametrize("careful", [True, False])
def test_a_signal_is_received_or_reported(careful: bool, mode: str, caplog) -> None:
    keyed = conversation.using(unique_key="ada")
    task = keyed.signal_with_start_sync("say", 1, careful)
    assert not task.existing
    again = keyed.signal_with_start_sync("say", 2, careful)
    assert (again.id, again.existing) == (task.id, True)
    task.signal_sync("say", 3)
    task.signal_sync("end")
    assert task.result_sync(60) == ([1, 2, 3, "late"] if careful else [1])
    assert caplog.text.count("without receiving all signals named 'say'") == (not careful)
    if mode == "master":
        assert sum(step.unreceived for step in task.record_sync().steps) == (0 if careful else 3)
    successor = task.record_sync().successor
    assert bool(successor) != careful
    if successor:  # it has only the signal of signal-with-start
        taskraft.signal_sync(successor, "end")
        assert taskraft.client().task(successor).result_sync(60) == [2]


@define
async def digest(reads: bool) -> list[str]:
    async def send() -> None:
        if not did["sent"]:
            await digest.using(unique_key="bob").signal_with_start("event", "during the last step", reads)
        did["sent"] += 1

    events = [await taskraft.wait_signal("event", str)] if reads else []
    await taskraft.step("send", send)
    await taskraft.sleep("replay", 0)
    return events


@pytest.mark.parametrize("reads", [True, False])
def test_a_late_signal_with_start_starts_one_successor(reads: bool, caplog) -> None:
    first = digest.using(unique_key="bob").signal_with_start_sync("event", "first", reads)
    assert first.result_sync(60) == ["first"] * reads
    second = taskraft.client().task(first.record_sync().successor)
    assert second.result_sync(60) == ["during the last step"] * reads
    assert (second.record_sync().successor, did["sent"], caplog.text) == (0, 2, "")


@define
def broken_entity() -> None:
    raise taskraft.Permanent("the ledger is down")


def test_signal_with_start_keeps_the_key_of_a_dead_task() -> None:
    keyed = broken_entity.using(unique_key="carl")
    keyed.signal_with_start_sync("deposit", 1).wait_sync(60)
    with pytest.raises(taskraft.Refused, match="UNIQUE_KEY_TAKEN"):
        keyed.signal_with_start_sync("deposit", 2)
    keyed = broken_entity.using(unique_key="dora", unique_until="terminal")
    assert keyed.signal_with_start_sync("deposit", 1).wait_sync(60).id != keyed.signal_with_start_sync("deposit", 2).id


def test_signal_with_start_needs_a_key() -> None:
    with pytest.raises(ValueError, match="unique_key"):
        conversation.signal_with_start_sync("say", 1, True)


@define
def charge_card() -> None:
    did["charge"] += 1


@define
async def redeployed(old: list[str], new: list[str]) -> None:
    async with taskraft.Saga() as saga:
        saga.on_failure("refund", did.update, ["refund"])
        for kind in new if did["deployed"] else old:
            with contextlib.suppress(Exception):
                await (taskraft.step("charge", charge_card.function) if kind == "step" else charge_card.step("charge"))
        did["deployed"] = 1
        await taskraft.sleep("deployment", 0)


@define
def redeployed_def() -> None:
    if did["charge"]:
        charge_card.step_sync("charge")
    taskraft.step_sync("charge", charge_card.function)
    taskraft.sleep_sync("deployment", 0)


@pytest.mark.parametrize("call", [redeployed.call(["step"], ["call"]), redeployed.call(["call"], ["step"]), redeployed_def.call()])
def test_a_moved_step_does_not_run_again(call: taskraft.Call[None]) -> None:
    with pytest.raises(taskraft.TaskDead, match='"charge" is recorded as a .*, but the handler now uses it for a'):
        taskraft.client().submit_sync(call).result_sync(60)
    assert (did["charge"], did["refund"]) == (1, 0)


def test_a_name_may_serve_both_types_and_be_removed() -> None:
    redeployed.submit_sync(["step", "call"], ["call"]).result_sync(30)
    assert did["charge"] == 2


@define
async def counts_failures() -> None:
    attempt = taskraft.attempt()
    await taskraft.sleep("no failure", 0)
    if attempt.number == 3:
        assert attempt.is_last
        await taskraft.step("progress", int)
    did[attempt.number] = (attempt.labels["tenant"], attempt.failures, attempt.is_last)
    raise ConnectionError


def test_an_attempt_knows_whether_it_is_the_last() -> None:
    assert counts_failures.using(labels={"tenant": "a"}).submit_sync().wait_sync(60).state == "DEAD"
    assert dict(did) == {2: ("a", 0, False), 3: ("a", 0, False), 4: ("a", 1, True)}


def decline() -> None:
    raise ConnectionError("reset")


@define
async def declined() -> None:
    try:
        await taskraft.StepPolicy(max_attempts=2, backoff=(0, 0)).step("card", decline)
    except taskraft.StepFailed as e:
        did[e.error] += 1
    await taskraft.sleep("replay", 0)


def test_a_failed_try_has_its_stack_trace(mode: str, caplog) -> None:
    record = declined.submit_sync().wait_sync(60)
    assert did == {"ConnectionError: reset": 2}
    assert [r.exc_info[0] for r in caplog.records if r.levelname == "ERROR"] == [ConnectionError] * 2
    if mode == "master":
        assert "in decline" in record.steps[0].error.partition("\n\nStack trace:\n")[2]


@define
async def reserve_room() -> None:
    async with taskraft.Saga() as saga:
        await taskraft.step("reserve", did.update, ["reserve"])
        saga.on_failure("release", did.update, ["release"])
        if (await taskraft.wait_any(taskraft.wait_signal("confirm"), taskraft.wait_signal("undo")))[0]:
            raise taskraft.Permanent("the trip is off")


@define
async def failing_trip() -> None:
    async def fly() -> None:
        raise taskraft.Permanent(await taskraft.wait_signal("strike"))

    async with taskraft.Saga():
        await asyncio.gather(reserve_room.call().step("room", cancel_signal="undo"), fly())


def test_a_child_compensates_when_its_parent_fails() -> None:
    task = failing_trip.submit_sync()
    until(lambda: did["reserve"], "the reservation")
    task.signal_sync("strike", "no flights")
    until(lambda: did["release"], "the compensation")
    assert task.wait_sync(60).state == "DEAD"


async def decline_in_groups(depth: int = 2) -> None:
    if not depth:
        did["declined"] += 1
        raise taskraft.Permanent("card declined")
    async with asyncio.TaskGroup() as group:  # type: ignore[attr-defined]
        group.create_task(decline_in_groups(depth - 1))


@define
async def fails_in_group(where: str) -> None:
    if where == "handler":
        await decline_in_groups()
    if where == "step":
        await taskraft.StepPolicy(backoff=(0, 0)).step("charge", decline_in_groups)
    async with taskraft.Saga() as saga:
        saga.on_failure("release", did.update, ["released"])
        saga.on_failure("refund", decline_in_groups)
        raise taskraft.Permanent("sold out")


@pytest.mark.parametrize("where", ["handler", "step", "compensation"])
def test_permanent_is_final_in_a_task_group(where: str) -> None:
    with pytest.raises(taskraft.TaskDead) as dead:
        fails_in_group.submit_sync(where).result_sync(30)
    assert "card declined" in dead.value.error
    assert (did["declined"], did["released"]) == (1, where == "compensation")
