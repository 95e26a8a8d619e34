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
async def pays_in_any_order(form: str) -> None:
    with contextlib.suppress(BaseException):
        if form == "fan-out":
            await taskraft.fan_out("pay", map(pay_invoice.call, invoices()))
        elif form == "gather":
            await asyncio.gather(*(pay_invoice.step(f"pay/{i}", one) for i, one in enumerate(invoices())), return_exceptions=True)
        else:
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
    for call in (*map(pays_in_any_order.call, ("loop", "gather", "fan-out")), pays_in_any_order_sync.call()):
        paid.clear()
        with pytest.raises(taskraft.TaskDead, match="replay, call 'pay/1'.*call 'pay/0'"):
            taskraft.client().submit_sync(call).result_sync(30)
        assert len(paid) == len(set(paid))


@define
async def pays_with_timestamps() -> list[str]:
    return [await pay_invoice.step(name, str(taskraft.attempt().number)) for name in "ab"]


def test_a_changed_input_warns_once_per_run(taskraft_inline, caplog) -> None:
    assert pays_with_timestamps.run_sync() == ["1", "2"]
    assert caplog.text.count("has another input") == 2


@define
async def leaves_children(form: str) -> None:
    children = [asyncio.create_task(taskraft.call("absent", queue="nobody").step(name)) for name in "abcde"]
    if form == "race":
        await taskraft.wait_any(*children, taskraft.sleep("limit", 0))
    elif form != "unstarted":
        await taskraft.step("work", int)
    if form == "cancelled":
        for child in children:
            child.cancel()


def test_abandoned_children_are_named(taskraft_master) -> None:
    for form, lines in {"unstarted": 1, "started": 1, "cancelled": 0, "race": 0}.items():
        task = leaves_children.submit_sync(form)
        task.result_sync(30)
        output = b"".join(chunk.data for chunk in task.output_sync())
        assert output.count(b"\n") == output.count(b"'a', 'b', 'c' and 2 more, which are cancelled or never start") == lines, form


@define
async def shields_a_child() -> str:
    return await asyncio.shield(pay_invoice.step("pay", "a"))


def test_a_shield_is_not_taken_for_io(taskraft_inline, caplog) -> None:
    assert shields_a_child.run_sync() == "a"
    assert not caplog.text
