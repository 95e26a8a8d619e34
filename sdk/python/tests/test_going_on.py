"""A handler goes on only from what a replay would get too: a recorded error, and no ordinary timeout."""

import asyncio
import contextlib
import contextvars
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import taskraft

define = taskraft.task(queue="going_on", max_attempts=3, backoff=(0.01, 0.01))
effects = []
outages = []  # the errors of the next tries to charge


@pytest.fixture(autouse=True)
def forget():
    effects.clear()
    outages.clear()


class Declined(taskraft.Permanent):
    pass


def charge() -> None:
    if outages:
        raise outages.pop(0)
    effects.append("card")


def invoice() -> None:
    effects.append("invoice")


@define
async def mail_invoice() -> None:
    invoice()


FALLBACKS = {
    "step": lambda: taskraft.step("invoice", invoice),
    "child": lambda: mail_invoice.step("invoice"),
    "sleep": lambda: taskraft.sleep("pause", 0),
    "signal": lambda: taskraft.wait_signal("never", timeout=0.01),
}


async def pay(fallback: str) -> None:
    try:
        await taskraft.step("charge", charge)
    except Exception as e:
        effects.append(f"caught {type(e).__name__}: {e}")
        with contextlib.suppress(Exception):
            await FALLBACKS[fallback]()


@define
async def order_on_loop(fallback: str) -> None:
    await pay(fallback)
    await taskraft.sleep("replay", 0)


@define
def order_on_own_loop(fallback: str) -> None:
    taskraft.wait_all_sync(pay(fallback))
    taskraft.sleep_sync("replay", 0)


def pay_sync() -> None:
    try:
        taskraft.step_sync("charge", charge)
    except Exception as e:
        effects.append(f"caught {type(e).__name__}: {e}")
        with contextlib.suppress(Exception):
            taskraft.step_sync("invoice", invoice)


@define
def order_in_def(_: str) -> None:
    pay_sync()
    taskraft.sleep_sync("replay", 0)


@define
def order_in_a_thread(_: str) -> None:
    with ThreadPoolExecutor(1) as pool:
        pool.submit(contextvars.copy_context().run, pay_sync).result()


ORDERS = [order_on_loop, order_on_own_loop, order_in_def, order_in_a_thread]
every_order = pytest.mark.parametrize("order", ORDERS, ids=lambda task: task.kind)


def payments():
    return [effect for effect in effects if effect in ("card", "invoice")]


@every_order
@pytest.mark.parametrize("fallback", FALLBACKS)
def test_a_brief_error_fails_the_attempt_before_the_fallback(taskraft_inline, order, fallback):
    outages.append(ConnectionError("the bank is down"))
    record = order.submit_sync(fallback).record_sync()
    assert (record.state, payments()) == ("SUCCEEDED", ["card"])
    assert "step 'charge' failed without a retry policy: ConnectionError: the bank is down" in record.ended[0].error
    assert "Catch the error inside the step" in record.ended[0].error


@every_order
@pytest.mark.parametrize(("error", "attempts"), [(ConnectionError("down"), 3), (Declined("declined"), 1)])
def test_a_lasting_error_ends_dead_with_an_explanation(taskraft_inline, order, error, attempts):
    outages.extend([error] * 9)
    with pytest.raises(taskraft.TaskDead, match="cannot go on to step 'invoice'") as dead:
        order.submit_sync("step")
    assert (dead.value.record.attempts, payments()) == (attempts, [])


@pytest.mark.parametrize("order", ORDERS[:3], ids=lambda task: task.kind)
def test_a_plain_permanent_is_recorded(taskraft_master, order):
    outages.append(taskraft.Permanent("declined"))
    order.run_sync("step")
    assert effects == ["caught Permanent: declined", "invoice", "caught Permanent: declined"]


@define
async def allowed(form: str) -> str:
    async def insist(name: str) -> None:
        for _ in range(3):
            with contextlib.suppress(ConnectionError):
                return await taskraft.step(name, charge)

    if form == "again":
        await asyncio.gather(insist("first"), insist("second"))
        await taskraft.sleep("replay", 0)
        return "paid"
    try:
        await taskraft.step("charge", charge)
    except ConnectionError as e:
        await taskraft.publish("status", "failed")
        if form == "translates":
            raise taskraft.Permanent("no payment") from e
    return "gave up"


def test_a_handler_may_call_the_step_again_return_or_translate_the_error(taskraft_inline):
    outages.extend([ConnectionError()] * 2)
    record = allowed.submit_sync("again").record_sync()
    assert ([one.error for one in record.ended], effects) == (["", ""], ["card", "card"])
    outages.extend([ConnectionError()] * 2)
    assert allowed.run_sync("returns") == "gave up"
    with pytest.raises(taskraft.TaskDead, match="DEAD: no payment"):
        allowed.submit_sync("translates")


@define
async def saga_then_invoice() -> None:
    try:
        async with taskraft.Saga():
            try:
                await taskraft.step("charge", charge)
            except ConnectionError as e:
                raise taskraft.Permanent("no card") from e
    except taskraft.Permanent:
        await taskraft.step("invoice", invoice)
    await taskraft.sleep("replay", 0)


def test_a_failed_saga_records_the_errors_that_it_has_caught(taskraft_inline):
    outages.append(ConnectionError())
    saga_then_invoice.run_sync()
    assert effects == ["invoice"]


@define
async def lost_a_step() -> None:
    if not effects:
        await taskraft.step("removed", effects.append, "removed")
    await taskraft.sleep("deployment", 0)
    await pay("step")


def test_a_removed_step_is_no_excuse(taskraft_inline):
    outages.append(ConnectionError())
    lost_a_step.run_sync()
    assert payments() == ["card"]


async def charge_slowly() -> None:
    effects.append("card")
    await asyncio.sleep(60)


def charge_slowly_on_thread() -> None:
    effects.append("card")
    time.sleep(0.3)


async def within_timeout(work) -> None:
    async with asyncio.timeout(0.1):
        await work


TIMEOUTS = {
    "wait_for": lambda work: asyncio.wait_for(work, 0.1),
    "wait_for of a gather": lambda work: asyncio.wait_for(asyncio.gather(work, asyncio.sleep(60)), 0.1),
    "timeout": within_timeout,
    "timeout of a gather": lambda work: within_timeout(asyncio.gather(work, asyncio.sleep(60))),
    "timeout in a branch": lambda work: asyncio.gather(within_timeout(work)),
}


@define
async def times_out_by_hand(form: str, on_thread: bool) -> None:
    work = taskraft.step("charge", charge_slowly_on_thread if on_thread else charge_slowly)
    if form == "corrected":
        return await work
    try:
        await TIMEOUTS[form](work)
    except TimeoutError:
        await taskraft.step("invoice", invoice)


@pytest.mark.parametrize("on_thread", [False, True])
@pytest.mark.parametrize("form", TIMEOUTS)
def test_an_asyncio_timeout_around_a_step_stops_the_task(taskraft_inline, form, on_thread):
    with pytest.raises(taskraft.TaskDead, match="step 'charge' was cancelled by an asyncio or anyio timeout") as dead:
        times_out_by_hand.submit_sync(form, on_thread)
    assert (dead.value.record.attempts, effects) == (1, ["card"])


@define
async def races_within_a_timeout() -> None:
    async def soon() -> None:
        await taskraft.step("soon", asyncio.sleep, 0.05)

    await asyncio.wait_for(taskraft.wait_any(taskraft.step("slow", asyncio.sleep, 60), soon()), 600)
    await taskraft.step("invoice", invoice)


def test_the_loser_of_a_race_is_not_taken_for_a_timeout(taskraft_inline):
    races_within_a_timeout.run_sync()
    assert effects == ["invoice"]


async def time_out_in_a_saga(place: str, fails: bool, on_thread: bool) -> None:
    def give_up() -> None:
        if fails:
            raise taskraft.Permanent("too slow")

    async def order() -> None:
        async with taskraft.Saga() as saga:
            await taskraft.step("reserve", effects.append, "reserve")
            saga.on_failure("release", effects.append, "release")
            work = taskraft.step("charge", charge_slowly_on_thread if on_thread else charge_slowly)
            try:
                await (work if place == "around the saga" else within_timeout(work))
            except TimeoutError:
                if place != "caught in the saga":
                    raise
                give_up()

    try:
        await (within_timeout(order()) if place == "around the saga" else order())
    except TimeoutError:
        give_up()


@define
async def saga_times_out(place: str, fails: bool, on_thread: bool) -> None:
    await time_out_in_a_saga(place, fails, on_thread)


@define
def saga_times_out_in_a_def(place: str, fails: bool, on_thread: bool) -> None:
    taskraft.wait_all_sync(time_out_in_a_saga(place, fails, on_thread))


@pytest.mark.parametrize("handler", [saga_times_out, saga_times_out_in_a_def], ids=["async", "def"])
@pytest.mark.parametrize("on_thread", [False, True])
@pytest.mark.parametrize("fails", [False, True])
@pytest.mark.parametrize("place", ["caught in the saga", "caught outside"])
def test_a_saga_does_not_end_after_an_asyncio_timeout_around_its_step(taskraft_inline, handler, place, fails, on_thread):
    with pytest.raises(taskraft.TaskDead, match="step 'charge' was cancelled by an asyncio or anyio timeout") as dead:
        handler.submit_sync(place, fails, on_thread)
    assert (dead.value.record.attempts, effects) == (1, ["reserve", "card"])


@pytest.mark.parametrize("fails", [False, True])
def test_an_asyncio_timeout_around_a_saga_stops_the_task(taskraft_inline, fails):
    with pytest.raises(taskraft.TaskDead, match="was cancelled by an asyncio or anyio timeout"):
        saga_times_out.submit_sync("around the saga", fails, on_thread=False)
    assert "release" not in effects
