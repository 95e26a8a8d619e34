"""Child calls whose inputs change in a replay, and child calls that their parent leaves behind."""

import asyncio
import contextlib

import pytest

import taskraft

define = taskraft.task(queue="calls", max_attempts=1)
paid: list[str] = []


@define
def pay_invoice(invoice: str) -> str:
    paid.append(invoice)
    return invoice


def invoices() -> str:
    return "ab" if taskraft.attempt().number == 1 else "ba"


@define
async def pays_in_any_order() -> None:
    with contextlib.suppress(BaseException):
        for i, one in enumerate(invoices()):
            await pay_invoice.step(f"pay/{i}", one)


@define
def pays_in_any_order_sync() -> None:
    with contextlib.suppress(BaseException):
        for i, one in enumerate(invoices()):
            pay_invoice.step_sync(f"pay/{i}", one)


@pytest.mark.parametrize("mode", ["taskraft_inline", "taskraft_master"])
def test_a_mix_up_fails_the_task(mode: str, request) -> None:
    request.getfixturevalue(mode)
    for call in (pays_in_any_order.call(), pays_in_any_order_sync.call()):
        paid.clear()
        with pytest.raises(taskraft.TaskDead, match="replay, call 'pay/1'.*call 'pay/0'"):
            taskraft.client().submit_sync(call).result_sync(30)
        assert len(paid) == len(set(paid))


def inputs_of_run(runs: list[str]) -> str:
    return runs[min(taskraft.attempt().number, len(runs)) - 1]


@define
async def pays_together(form: str, runs: list[str]) -> str:
    if form == "gather":
        return "".join(await asyncio.gather(*(pay_invoice.step(f"pay {i}", one) for i, one in enumerate(inputs_of_run(runs)))))
    return "".join(await taskraft.fan_out("pay", map(pay_invoice.call, inputs_of_run(runs)), limit=2))


@define
def pays_together_sync(form: str, runs: list[str]) -> str:
    if form == "gather":
        return "".join(taskraft.wait_all_sync(*(pay_invoice.step(f"pay {i}", one) for i, one in enumerate(inputs_of_run(runs)))))
    return "".join(taskraft.fan_out_sync("pay", map(pay_invoice.call, inputs_of_run(runs)), limit=2))


@pytest.mark.parametrize("mode", ["taskraft_inline", "taskraft_master"])
@pytest.mark.parametrize(
    ("form", "runs", "result", "started"),
    [
        ("gather", ["abbcd", "dbcab"], "dbcab", "abbcd"),
        ("fan-out", ["abbcd", "dbcab"], "dbcab", "abbcd"),
        ("fan-out", ["ab", "cbda", "dacb"], "dacb", "abcd"),
        ("fan-out", ["aa", "baa", "aba"], "aba", "aab"),
        ("fan-out", ["abc", "c"], "c", "abc"),
        ("fan-out", ["abc", "cxa"], "cba", "abc"),
    ],
)
def test_calls_in_another_order_get_their_own_results(
    mode: str, form: str, runs: list[str], result: str, started: str, request: pytest.FixtureRequest
) -> None:
    request.getfixturevalue(mode)
    for handler in (pays_together, pays_together_sync):
        paid.clear()
        assert taskraft.client().submit_sync(handler.call(form, runs)).result_sync(30) == result
        assert "".join(sorted(paid)) == started


@define
async def pays_in_turn(names: list[str], runs: list[list[str]]) -> list[str]:
    run = runs[min(taskraft.attempt().number, len(runs)) - 1]
    return [await pay_invoice.step(name, one) for name, one in zip(names, run, strict=True)]


@pytest.mark.parametrize(
    ("names", "runs", "results"),
    [
        pytest.param(["n1", "n2"], [["t1", "t1"], ["t2", "t2"]], ["t1", "t2"], id="a timestamp"),
        pytest.param(["n1", "n2"], [["a,b", "a,b"], ["b,a", "a,b"]], ["a,b", "a,b"], id="the order within an input"),
        pytest.param(["start", "end"], [["a", "b"], ["b", "a"]], ["a", "a"], id="unrelated names"),
        pytest.param(["n1", "n2"], [["a", "b"], ["a", "b"], ["b", "a"]], ["a", "b"], id="nothing is left to start"),
    ],
)
def test_sequential_calls_are_found_by_name(taskraft_inline: object, names: list[str], runs: list[list[str]], results: list[str]) -> None:
    assert pays_in_turn.run_sync(names, runs) == results


@define
async def pays_with_timestamps() -> list[str]:
    return [await pay_invoice.step(name, str(taskraft.attempt().number)) for name in "ab"]


def test_a_changed_input_warns_once_per_run(taskraft_inline, caplog) -> None:
    assert pays_with_timestamps.run_sync() == ["1", "2"]
    assert caplog.text.count("has another input") == 2


@define
async def leaves_children(form: str) -> None:
    children = [asyncio.create_task(taskraft.call("absent", queue="nobody").step(name)) for name in "abcde"]
    limit = taskraft.sleep("limit", 0.01)
    if form == "race":
        await taskraft.wait_any(*children, limit)
    elif form == "race by hand":
        await asyncio.wait([*children, asyncio.create_task(limit)], return_when=asyncio.FIRST_COMPLETED)
    elif form == "race through a queue":
        await next(asyncio.as_completed([*children, asyncio.create_task(limit)]))
    elif form == "forgotten gather":
        asyncio.gather(*children, return_exceptions=True)
        await limit
    elif form == "unstarted":
        limit.close()
    else:
        await taskraft.step("work", int)
        await limit
    if form == "cancelled":
        for child in children:
            child.cancel()


def test_a_child_that_nothing_has_awaited_stops_the_task(taskraft_master) -> None:
    for form in ("unstarted", "started", "forgotten gather"):
        record = leaves_children.submit_sync(form).wait_sync(30)
        assert record.state == "DEAD", form
        assert "without awaiting the child tasks 'a', 'b', 'c' and 2 more" in record.error, form


def test_a_loser_or_a_cancelled_child_may_be_left(taskraft_master) -> None:
    for form in ("cancelled", "race", "race by hand", "race through a queue"):
        task = leaves_children.submit_sync(form)
        task.result_sync(30)
        assert list(task.output_sync()) == [], form


@define
async def shields_a_child() -> str:
    return await asyncio.shield(pay_invoice.step("pay", "a"))


def test_a_shield_is_not_taken_for_io(taskraft_inline, caplog) -> None:
    assert shields_a_child.run_sync() == "a"
    assert not caplog.text
