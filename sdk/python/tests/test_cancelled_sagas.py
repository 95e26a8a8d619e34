"""A saga compensates when its task is cancelled or it loses a race, with a real master and inline."""

import asyncio
import contextlib
import os
import time
from pathlib import Path

import pytest

import taskraft
from taskraft import testing
from taskraft._client.client import use
from taskraft._worker import activity
from workers import until

define = taskraft.task(queue="cancelled_sagas", max_attempts=2, backoff=(0.01, 0.01))


@pytest.fixture(scope="module")
def master():
    with testing.Master(flags=["--raft-timing", "lan"]) as master:
        worker = taskraft.Worker(queues={"cancelled_sagas": 1}, slots=8, client=master.client)
        worker.start()
        yield master
        worker.stop()


@pytest.fixture
def real(master):
    before = use(master.client)
    yield master.client
    use(before)


@pytest.fixture(params=["master", "inline"])
def anywhere(request):
    if request.param == "master":
        yield request.getfixturevalue("real")
    else:
        with testing.inline(raise_errors=False) as client:
            yield client


@pytest.fixture
def book(tmp_path):
    """The file of effects, which pool processes can write too."""
    (tmp_path / "book").touch()
    return str(tmp_path / "book")


def effects(book):
    return Path(book).read_text().splitlines()


def do(book: str, what: str) -> None:
    if Path(f"{book} refuses {what}").exists():
        raise taskraft.Permanent("the bank refuses")
    with open(book, "a") as file:
        print(what, file=file)


def await_wait(task, name):
    def is_waiting():
        record = task.record_sync()
        return record.state == "SCHEDULED" and name in [wait.name for wait in record.waits]

    until(is_waiting, f"the wait {name}")
    return task


async def charged(book: str, name: str, then) -> None:
    async with taskraft.Saga() as saga:
        await taskraft.step(f"charge {name}", do, book, f"charge {name}")
        saga.on_failure(f"refund {name}", do, book, f"refund {name}")
        await then()


def approval():
    return taskraft.wait_signal("approve")


@define
async def order_on_the_loop(book: str, waits: int) -> None:
    for i in range(waits):
        await taskraft.sleep(str(i), 0)
    try:
        await charged(book, "outer", lambda: charged(book, "inner", approval))
    finally:
        await taskraft.step("ship", do, book, "ship")


def _order_sync(book: str, waits: int) -> None:
    for i in range(waits):
        taskraft.sleep_sync(str(i), 0)
    with taskraft.Saga() as outer:
        taskraft.step_sync("charge outer", do, book, "charge outer")
        outer.on_failure("refund outer", do, book, "refund outer")
        with taskraft.Saga() as inner:
            taskraft.step_sync("charge inner", do, book, "charge inner")
            inner.on_failure("refund inner", do, book, "refund inner")
            taskraft.wait_signal_sync("approve")
    taskraft.step_sync("ship", do, book, "ship")


order_in_a_def = taskraft.task(kind="order_in_a_def", queue="cancelled_sagas")(_order_sync)
order_in_a_pool = taskraft.task(kind="order_in_a_pool", queue="cancelled_sagas", process=True)(_order_sync)
every_order = pytest.mark.parametrize("order", [order_on_the_loop, order_in_a_def, order_in_a_pool], ids=lambda task: task.kind)
CHARGED = ["charge outer", "charge inner"]
REFUNDED = [*CHARGED, "refund inner", "refund outer"]


@every_order
@pytest.mark.parametrize("waits", [0, 25], ids=["dropped", "kept"])
def test_a_cancelled_saga_compensates(anywhere, book, order, waits):
    task = await_wait(order.submit_sync(book, waits), "approve")
    assert [wait.name for wait in task.record_sync().waits] == ["approve"]
    assert task.cancel_sync("changed my mind")
    with pytest.raises(taskraft.TaskCancelled, match="changed my mind"):
        task.result_sync(30)
    assert effects(book) == REFUNDED
    assert testing.replay_sync(order, task.record_sync()).outcome == "compensated"


@every_order
def test_a_saga_compensates_at_its_deadline(real, book, order):
    task = order.using(deadline=3).submit_sync(book, 0)
    record = task.wait_sync(30)
    assert (record.state, record.reason) == ("DEAD", "deadline")
    assert sorted(effect.replace("refund", "charge") for effect in effects(book)) == sorted(2 * [e for e in CHARGED if e in effects(book)])


@define
async def cancelled_at_its_return(book: str, has_later_step: bool) -> None:
    await charged(book, "a", lambda: asyncio.sleep(0))
    if has_later_step:
        await taskraft.step("mail", do, book, "mail")
    if taskraft.attempt().number == 1:
        await taskraft.client().task(taskraft.attempt().task).cancel()


@pytest.mark.parametrize(("has_later_step", "last"), [(False, "refund a"), (True, "mail")])
def test_a_saga_that_is_the_last_work_of_a_cancelled_task_compensates(real, book, has_later_step, last):
    assert cancelled_at_its_return.submit_sync(book, has_later_step).wait_sync(30).state == "CANCELLED"
    assert effects(book) == ["charge a", last]


def test_a_cancellation_overtakes_an_approval_that_no_attempt_has_seen(book):
    with testing.record() as client:
        task = order_on_the_loop.submit_sync(book, 0)
        client.drain_sync()
        task.signal_sync("approve")
        task.cancel_sync()
        client.drain_sync()
    assert (task.state, effects(book)) == ("CANCELLED", REFUNDED)


def test_a_kill_runs_no_compensation(anywhere, book):
    task = await_wait(order_on_the_loop.submit_sync(book, 0), "approve")
    assert task.kill_sync()
    assert (task.wait_sync(30).state, effects(book)) == ("DEAD", CHARGED)
    assert task.cancel_sync()
    assert (taskraft.client().task(task.id).wait_sync(30).state, effects(book)) == ("CANCELLED", REFUNDED)


def test_a_kill_by_filter_runs_no_compensation(real, book):
    task = await_wait(order_on_the_loop.using(labels={"fate": "killed"}).submit_sync(book, 0), "approve")
    assert real.kill_all_sync(labels={"fate": "killed"}).matched == 1
    assert (task.wait_sync(30).state, effects(book)) == ("DEAD", CHARGED)


@every_order
def test_a_failed_compensation_goes_on_after_a_retry(real, book, order):
    task = await_wait(order.submit_sync(book, 0), "approve")
    refusal = Path(f"{book} refuses refund inner")
    refusal.touch()
    task.cancel_sync()
    assert "compensation 'refund inner' failed: the bank refuses" in task.wait_sync(30).error
    assert effects(book) == [*CHARGED, "refund outer"]
    assert testing.replay_sync(order, task.record_sync()).would_run == ["refund inner"]
    refusal.unlink()
    task.retry_sync()
    assert (real.task(task.id).wait_sync(30).state, effects(book)) == ("CANCELLED", [*CHARGED, "refund outer", "refund inner"])


class Watcher(taskraft.Middleware):
    def __init__(self):
        self.endings = []

    def handle(self, attempt):
        try:
            self.endings.append((yield))
        except BaseException as e:
            self.endings.append(type(e))
            raise


def test_middleware_sees_no_success_and_the_log_no_failure(anywhere, book, caplog):
    task = await_wait(order_on_the_loop.submit_sync(book, 0), "approve")
    taskraft.add_middleware(watcher := Watcher())
    try:
        task.cancel_sync()
        task.wait_sync(30)
    finally:
        taskraft.remove_middleware(watcher)
    assert (watcher.endings, caplog.text) == ([taskraft.Stopped], "")


@define
async def hotel(book: str) -> None:
    await charged(book, "hotel", approval)


@define
async def run_form(book: str, form: str) -> None:
    await globals()[form](book)


@define
def run_form_in_a_def(book: str, form: str) -> None:
    taskraft.wait_all_sync(globals()[form](book))


every_handler = pytest.mark.parametrize("handler", [run_form, run_form_in_a_def], ids=["async", "def"])


async def completed_saga(book):
    await charged(book, "a", lambda: taskraft.sleep("pause", 0))
    await approval()


async def side_by_side(book):
    await asyncio.gather(charged(book, "a", approval), charged(book, "b", approval), return_exceptions=True)


async def swallowed(book):
    async def ignore():
        with contextlib.suppress(asyncio.CancelledError):
            await approval()

    await charged(book, "a", ignore)


async def in_a_background_task(book):
    background = asyncio.ensure_future(charged(book, "a", approval))
    await asyncio.Event().wait()
    background.cancel()


async def with_a_child(book):
    await charged(book, "a", lambda: asyncio.gather(hotel.step("hotel", book), approval()))


CANCELLED = {
    "completed_saga": ["charge a"],
    "side_by_side": ["charge a", "charge b", "refund a", "refund b"],
    "swallowed": ["charge a", "refund a"],
    "with_a_child": ["charge a", "charge hotel", "refund hotel", "refund a"],
}


@every_handler
@pytest.mark.parametrize("form", CANCELLED)
def test_only_open_sagas_compensate(anywhere, book, handler, form):
    task = await_wait(handler.submit_sync(book, form), "approve")
    until(lambda: len(effects(book)) == sum(effect.startswith("charge") for effect in CANCELLED[form]), "the charges")
    task.cancel_sync()
    assert task.wait_sync(30).state == "CANCELLED"
    assert (sorted if form == "side_by_side" else list)(effects(book)) == CANCELLED[form]


def test_a_saga_compensates_while_its_handler_awaits_something_else(real, book):
    task = await_wait(run_form.submit_sync(book, "in_a_background_task"), "approve")
    task.cancel_sync()
    assert (task.wait_sync(30).state, effects(book)) == ("CANCELLED", ["charge a", "refund a"])


async def cancelled_in_its_last_step(book):
    def charge() -> None:
        taskraft.client().task(taskraft.attempt().task).cancel_sync()
        do(book, "charge a")

    async with taskraft.Saga() as saga:
        await taskraft.step("charge", charge)
        saga.on_failure("refund", do, book, "refund a")


async def always_failing(book):
    async def fail():
        raise ConnectionError("a bug")

    await charged(book, "a", fail)


@every_handler
def test_a_block_whose_last_step_was_still_running_compensates(anywhere, book, handler):
    task = handler.submit_sync(book, "cancelled_in_its_last_step")
    assert (task.wait_sync(30).state, effects(book)) == ("CANCELLED", ["charge a", "refund a"])


@every_handler
def test_a_dead_saga_compensates_when_it_is_cancelled(anywhere, book, handler):
    task = handler.submit_sync(book, "always_failing")
    assert (task.wait_sync(30).state, effects(book)) == ("DEAD", ["charge a"])
    task.cancel_sync()
    assert (taskraft.client().task(task.id).wait_sync(30).state, effects(book)) == ("CANCELLED", ["charge a", "refund a"])


async def redeployed(book):
    if "deployed" in effects(book):
        await taskraft.step("new", do, book, "new")
    await charged(book, "a", approval)


@every_handler
def test_a_replay_that_does_not_reach_its_saga_stops(anywhere, book, handler):
    task = await_wait(handler.submit_sync(book, "redeployed"), "approve")
    do(book, "deployed")
    task.cancel_sync()
    assert "this replay does not get to 'charge a', and may lack compensations" in task.wait_sync(30).error
    assert effects(book) == ["charge a", "deployed"]


def limit():
    return taskraft.wait_signal("limit")


async def wait_any(book):
    await taskraft.wait_any(charged(book, "a", approval), limit())


async def nested_races(book):
    await taskraft.wait_any(taskraft.wait_for("hour", charged(book, "a", approval), 3600), limit())


async def by_hand(book):
    tasks = [asyncio.ensure_future(charged(book, "a", approval)), asyncio.ensure_future(limit())]
    for task in (await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED))[1]:
        task.cancel()


async def after_an_error(book):
    async def refuse():
        await limit()
        raise taskraft.Permanent("no")

    with contextlib.suppress(taskraft.Permanent):
        await taskraft.wait_any(charged(book, "a", approval), refuse())


@define
async def race_and_go_on(book: str, form: str) -> None:
    await globals()[form](book)
    await taskraft.step("go on", do, book, "go on")
    await taskraft.sleep("replay", 0)


@define
def race_and_go_on_in_a_def(book: str, form: str) -> None:
    taskraft.wait_all_sync(globals()[form](book))
    taskraft.step_sync("go on", do, book, "go on")
    taskraft.sleep_sync("replay", 0)


@pytest.mark.parametrize("handler", [race_and_go_on, race_and_go_on_in_a_def], ids=["async", "def"])
@pytest.mark.parametrize("form", ["wait_any", "nested_races", "by_hand", "after_an_error"])
def test_a_loser_compensates_before_the_handler_goes_on(anywhere, book, handler, form):
    task = await_wait(handler.submit_sync(book, form), "approve")
    task.signal_sync("limit")
    task.result_sync(30)
    assert effects(book) == ["charge a", "refund a", "go on"]


async def together_after_a_race(book):
    barrier = asyncio.Barrier(2)

    async def meet() -> None:
        await asyncio.wait_for(barrier.wait(), 20)

    await by_hand(book)
    once = taskraft.StepPolicy(max_attempts=1)
    await asyncio.gather(once.step("left", meet), once.step("right", meet))


@every_handler
def test_steps_that_start_together_after_a_loser_has_compensated_run_together(anywhere, book, handler):
    task = await_wait(handler.submit_sync(book, "together_after_a_race"), "approve")
    task.signal_sync("limit")
    task.result_sync(60)
    assert effects(book) == ["charge a", "refund a"]


async def after_an_inner_saga(book):
    async def complete_and_fail():
        await charged(book, "inner", lambda: asyncio.sleep(0))
        raise taskraft.Permanent("sold out")

    with contextlib.suppress(taskraft.Permanent):
        await charged(book, "outer", complete_and_fail)
    await limit()


@every_handler
def test_a_replay_does_not_undo_an_inner_saga_that_has_completed(anywhere, book, handler):
    task = await_wait(handler.submit_sync(book, "after_an_inner_saga"), "limit")
    task.signal_sync("limit")
    task.result_sync(30)
    assert effects(book) == ["charge outer", "charge inner", "refund outer"]


async def nested_and_left_open(book):
    def refund():
        if effects(book).count("outage") < 2:  # once for the inner saga, and once for the outer one
            do(book, "outage")
            raise ConnectionError("reset")
        do(book, "refund inner")

    async def inner():
        async with taskraft.Saga() as saga:
            saga.on_failure("refund inner", refund)
            await approval()

    outer = asyncio.ensure_future(charged(book, "outer", lambda: asyncio.wait([asyncio.ensure_future(inner())])))
    await limit()
    assert not outer.done()


@every_handler
def test_an_outer_saga_takes_over_from_an_inner_one_in_the_next_attempt(real, book, handler):
    task = await_wait(handler.submit_sync(book, "nested_and_left_open"), "approve")
    task.signal_sync("limit")
    task.result_sync(30)
    assert effects(book) == ["charge outer", "outage", "outage", "refund inner", "refund outer"]


async def cancelled_while_it_compensates(book):
    async def refund():
        do(book, "begin refund")
        await asyncio.sleep(0.2)
        do(book, "refund")

    async def order():
        async with taskraft.Saga() as saga:
            saga.on_failure("refund", refund)
            raise taskraft.Permanent("sold out")

    async def refuse():
        await asyncio.to_thread(until, lambda: effects(book), "the refund")
        raise taskraft.Permanent("no")

    async with asyncio.TaskGroup() as group:
        group.create_task(order())
        group.create_task(refuse())


@define
async def catch_errors(book: str, form: str) -> None:
    with contextlib.suppress(ExceptionGroup):
        await globals()[form](book)


@define
def catch_errors_in_a_def(book: str, form: str) -> None:
    with contextlib.suppress(ExceptionGroup):
        taskraft.wait_all_sync(globals()[form](book))


@pytest.mark.parametrize("handler", [catch_errors, catch_errors_in_a_def], ids=["async", "def"])
@pytest.mark.parametrize("is_refused", [False, True])
def test_a_branch_is_cancelled_while_its_failed_saga_compensates(real, book, handler, is_refused):
    if is_refused:
        Path(f"{book} refuses refund").touch()
    record = handler.submit_sync(book, "cancelled_while_it_compensates").wait_sync(30)
    if is_refused:
        assert (record.state, record.error.count("compensation 'refund' failed: the bank refuses")) == ("DEAD", 1)
    else:
        assert (record.state, effects(book)) == ("SUCCEEDED", ["begin refund", "refund"])


async def sold_out():
    raise taskraft.Permanent("sold out")


@define
async def catch_a_failed_saga(book: str, ending: str) -> None:
    if ending == "done":
        return
    with contextlib.suppress(taskraft.Permanent):
        await charged(book, "a", sold_out)
    await taskraft.step("apologize", do, book, "apologize")
    if ending == "restart":
        await taskraft.restart(book, "done")
    if ending == "cancel":
        await charged(book, "b", approval)
    if ending == "fail":
        await sold_out()


@pytest.mark.parametrize(
    ("ending", "state"), [("return", "SUCCEEDED"), ("restart", "SUCCEEDED"), ("cancel", "CANCELLED"), ("fail", "DEAD")]
)
def test_a_handler_cannot_hide_a_failed_compensation(real, book, ending, state):
    refusal = Path(f"{book} refuses refund a")
    refusal.touch()
    task = catch_a_failed_saga.submit_sync(book, ending)
    if ending == "cancel":
        await_wait(task, "approve").cancel_sync()
    record = task.wait_sync(60)
    assert (record.state, record.error.count("compensation 'refund a' failed: the bank refuses")) == ("DEAD", 1)
    assert effects(book)[:2] == ["charge a", "apologize"]
    refusal.unlink()
    task.retry_sync()
    assert real.task(task.id).wait_sync(60).state == state
    assert (effects(book).count("apologize"), effects(book)[-1]) == (1, "refund a")


async def after_a_declined_card(book):
    async def pay_and_ship():
        with contextlib.suppress(taskraft.Permanent):
            await charged(book, "card", sold_out)
        await charged(book, "invoice", lambda: asyncio.sleep(0))
        await charged(book, "shipment", approval)

    await charged(book, "order", pay_and_ship)


@every_handler
def test_a_compensation_that_succeeds_late_does_not_hide_later_work_from_a_cancellation(real, book, handler):
    refusal = Path(f"{book} refuses refund card")
    refusal.touch()
    task = await_wait(handler.using(timeout=4).submit_sync(book, "after_a_declined_card"), "approve")
    refusal.unlink()
    task.cancel_sync()
    assert task.wait_sync(60).state == "CANCELLED"
    assert effects(book)[4:] == ["refund card", "refund shipment", "refund order"]


async def nested_and_sold_out(book):
    await charged(book, "outer", lambda: charged(book, "inner", sold_out))


@every_handler
def test_a_retry_runs_the_failed_compensation_of_an_inner_saga_again(real, book, handler):
    refusal = Path(f"{book} refuses refund inner")
    refusal.touch()
    task = handler.submit_sync(book, "nested_and_sold_out")
    assert "the bank refuses" in task.wait_sync(60).error
    refusal.unlink()
    task.retry_sync()
    assert "the bank refuses" not in real.task(task.id).wait_sync(60).error
    assert effects(book) == ["charge outer", "charge inner", "refund outer", "refund inner"]


async def left_open(book):
    loser = asyncio.ensure_future(charged(book, "a", approval))
    await limit()
    assert not loser.done()


async def caught_and_returned(book):
    await asyncio.gather(always_failing(book), limit(), return_exceptions=True)


@every_handler
@pytest.mark.parametrize("form", ["left_open", "caught_and_returned"])
def test_an_unfinished_saga_compensates_before_the_task_succeeds(anywhere, book, handler, form):
    task = await_wait(handler.submit_sync(book, form), "limit")
    task.signal_sync("limit")
    task.result_sync(30)
    assert effects(book) == ["charge a", "refund a"]


async def beside_a_brief_error(book):
    async def flaky():
        await limit()
        if "outage" not in effects(book):
            do(book, "outage")
            raise ConnectionError("reset")
        await taskraft.wait_signal("never")

    await taskraft.wait_any(charged(book, "a", approval), flaky())


@every_handler
def test_a_branch_that_a_retryable_error_cancels_does_not_compensate(anywhere, book, handler):
    task = await_wait(handler.submit_sync(book, "beside_a_brief_error"), "limit")
    task.signal_sync("limit")
    await_wait(task, "never").signal_sync("approve")
    task.result_sync(30)
    assert effects(book) == ["charge a", "outage"]


async def restart_beside_a_saga(book):
    async def restart():
        await limit()
        await taskraft.restart(book, "completed_saga")

    await asyncio.gather(charged(book, "a", approval), restart())


def test_a_restart_does_not_forget_the_saga_of_another_branch(anywhere, book):
    task = await_wait(run_form.submit_sync(book, "restart_beside_a_saga"), "approve")
    task.signal_sync("limit")
    assert "another branch is inside a saga, whose compensation 'refund a' would be forgotten" in task.wait_sync(30).error


async def effect_of(book: str, what: str) -> None:
    while what not in effects(book):  # noqa: ASYNC110 - nothing signals a change of the file
        await asyncio.sleep(0.01)


async def async_charge(book: str) -> None:
    do(book, "begin")
    await effect_of(book, "answered")
    await taskraft.publish("status", "charging")
    do(book, "charge")


def silent_charge(book: str) -> None:
    do(book, "begin")
    Path(f"{book} pipe").read_text()
    taskraft.publish_sync("status", "charging")
    do(book, "charge")


async def slow_saga(book, charge=async_charge):
    async with taskraft.Saga() as saga:
        await taskraft.step("charge", charge, book)
        saga.on_failure("refund", do, book, "refund")
        await taskraft.step("ship", do, book, "ship")


async def slow_saga_on_a_thread(book):
    await slow_saga(book, silent_charge)


async def slow_saga_beside_others(book):
    async def later(operation, *args):
        if taskraft.attempt().number == 1:
            await effect_of(book, "cancelled")
            await operation(*args)

    await asyncio.gather(slow_saga(book), later(taskraft.step, "mail", do, book, "mail"), later(taskraft.sleep, "hold", 3600))


def _slow_saga_sync(book: str, form: str) -> None:
    with taskraft.Saga() as saga:
        taskraft.step_sync("charge", silent_charge, book)
        saga.on_failure("refund", do, book, "refund")
        taskraft.step_sync("ship", do, book, "ship")


slow_in_a_def = taskraft.task(kind="slow_in_a_def", queue="cancelled_sagas")(_slow_saga_sync)
slow_in_a_pool = taskraft.task(kind="slow_in_a_pool", queue="cancelled_sagas", process=True)(_slow_saga_sync)


@pytest.mark.parametrize(
    ("handler", "form"),
    [
        (run_form, "slow_saga"),
        (run_form, "slow_saga_beside_others"),
        (run_form_in_a_def, "slow_saga"),
        (run_form, "slow_saga_on_a_thread"),
        (slow_in_a_def, "on_a_thread"),
        (slow_in_a_pool, "on_a_thread"),
    ],
    ids=lambda value: getattr(value, "kind", value),
)
def test_a_cancellation_lets_the_running_step_of_a_saga_end(real, book, monkeypatch, handler, form):
    monkeypatch.setattr(activity, "HUNG", 0.3)
    os.mkfifo(f"{book} pipe")
    task = handler.submit_sync(book, form)
    until(lambda: effects(book), "the step")
    task.cancel_sync()
    time.sleep(1.2)  # longer than a hang
    do(book, "cancelled")
    time.sleep(0.2)
    do(book, "answered")
    if form.endswith("on_a_thread"):
        Path(f"{book} pipe").write_text("")
    assert (task.wait_sync(30).state, effects(book)) == ("CANCELLED", ["begin", "cancelled", "answered", "charge", "refund"])


def test_the_timeout_interrupts_the_step_of_a_cancelled_saga(real, book):
    task = run_form.using(timeout=2).submit_sync(book, "slow_saga")
    until(lambda: effects(book), "the step")
    task.cancel_sync()
    until(lambda: effects(book) == ["begin", "begin"], "the step's repeat")
    do(book, "answered")
    record = task.wait_sync(30)
    assert (record.state, effects(book)) == ("CANCELLED", ["begin", "begin", "answered", "charge", "refund"])


async def losing_in_a_step(book):
    async def rival():
        await taskraft.step("rival", asyncio.sleep, 0.05)
        asyncio.get_running_loop().call_later(0.1, do, book, "answered")

    await taskraft.wait_any(slow_saga(book), rival())


async def race_inside_a_saga(book):
    async with taskraft.Saga():
        await taskraft.wait_any(taskraft.step("poll", asyncio.sleep, 3600), taskraft.step("rival", asyncio.sleep, 0.05))


@pytest.mark.parametrize("handler", [race_and_go_on, race_and_go_on_in_a_def], ids=["async", "def"])
@pytest.mark.parametrize(("form", "compensated"), [("losing_in_a_step", ["begin", "charge", "refund"]), ("race_inside_a_saga", [])])
def test_a_coroutine_step_runs_to_its_end_only_if_its_saga_loses(real, book, handler, form, compensated):
    handler.submit_sync(book, form).result_sync(30)
    assert [effect for effect in effects(book) if effect != "answered"] == [*compensated, "go on"]
