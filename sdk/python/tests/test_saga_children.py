"""A failed saga compensates the branch that succeeds meanwhile, and lets it start nothing else."""

import asyncio
import contextlib
import threading
import time

import pytest
from workers import until

import taskraft

effects = []
is_booking = threading.Event()


def respond_after(has_parent_ended, delay):
    """Is a slow request, which fails if the child task has been interrupted meanwhile."""
    client, attempt = taskraft.client(), taskraft.attempt()
    parent = client.task(client.task(attempt.task).record_sync().caller)
    until(lambda: has_parent_ended(parent.record_sync()), "the end of the saga")
    time.sleep(delay)
    attempt.check()


@taskraft.task(queue="saga-children")
def book_hotel_late() -> None:
    is_booking.set()
    respond_after(lambda parent: "flight" in [step.name for step in parent.steps], 0.2)
    effects.append("hotel")


@taskraft.task(queue="saga-children")
def book_no_flight() -> None:
    assert is_booking.wait(30)
    raise taskraft.Permanent("sold out")


@taskraft.task(queue="saga-children")
async def book_side_by_side(uses_task_group: bool, charges: bool) -> None:
    async with taskraft.Saga() as saga:
        if charges:
            saga.on_failure("refund", effects.append, "refund")

        async def hotel():
            await book_hotel_late.step("hotel")
            saga.on_failure("undo hotel", effects.append, "undo hotel")
            await taskraft.step("mail", effects.append, "mail")

        if not uses_task_group:
            await asyncio.gather(hotel(), book_no_flight.step("flight"))
            return
        async with asyncio.TaskGroup() as group:
            group.create_task(hotel())
            group.create_task(book_no_flight.step("flight"))


def run_to_its_end(workflow, *args):
    effects.clear()
    is_booking.clear()
    worker = taskraft.Worker(workflow, book_hotel_late, book_no_flight, slots=3)
    worker.start()
    try:
        return workflow.submit_sync(*args).wait_sync(30).state
    finally:
        worker.stop()


@pytest.mark.parametrize("charges", [False, True])
@pytest.mark.parametrize("uses_task_group", [False, True])
def test_a_child_that_succeeds_after_the_failure_is_compensated(taskraft_master, uses_task_group, charges):
    assert run_to_its_end(book_side_by_side, uses_task_group, charges) == "DEAD"
    assert effects == ["hotel", "undo hotel", *["refund"] * charges]


def book_slowly() -> None:
    is_booking.set()
    own = taskraft.client().task(taskraft.attempt().task)
    until(lambda: "flight" in [step.name for step in own.record_sync().steps], "the flight's failure")
    time.sleep(0.1)  # in which that error reaches the handler
    effects.append("hotel")


@taskraft.task(queue="saga-children")
def book_in_a_def(uses_children: bool) -> None:
    with taskraft.Saga() as saga:

        async def hotel():
            await (book_hotel_late.step("hotel") if uses_children else taskraft.step("hotel", book_slowly))
            saga.on_failure("undo hotel", effects.append, "undo hotel")
            await taskraft.step("mail", effects.append, "mail")

        flight = book_no_flight.step("flight") if uses_children else taskraft.step("flight", book_no_flight.function)
        taskraft.wait_all_sync(hotel(), flight)


@pytest.mark.parametrize("uses_children", [False, True])
def test_the_other_branch_of_a_def_handler_adds_its_compensation(taskraft_master, uses_children):
    assert run_to_its_end(book_in_a_def, uses_children) == "DEAD"
    assert effects == ["hotel", "undo hotel"]


async def in_a_group(*branches):
    async with asyncio.TaskGroup() as group:
        for branch in branches:
            group.create_task(branch)


async def in_the_body(branch, other):
    async with asyncio.TaskGroup() as group:
        group.create_task(other)
        await branch


async def gathered(*branches):
    await asyncio.gather(*branches)


async def recovered(branch):
    with contextlib.suppress(ExceptionGroup):
        await branch
    await taskraft.sleep("replay", 0.01)
    await taskraft.step("fallback", lambda: None)
    raise taskraft.Permanent("no fallback")


nestings = {
    "gather in a group": lambda hotel, flight: in_a_group(gathered(hotel, taskraft.wait_signal("never")), flight),
    "a group in gather": lambda hotel, flight: gathered(in_a_group(hotel, flight), taskraft.wait_signal("never")),
    "the body of a group": in_the_body,
    "a group whose error is caught": lambda hotel, flight: recovered(in_a_group(hotel, flight)),
}


@taskraft.task(queue="saga-children")
async def book_nested(nesting: str, uses_children: bool) -> None:
    async def book() -> None:
        await asyncio.to_thread(book_slowly)

    async def hotel():
        await (book_hotel_late.step("hotel") if uses_children else taskraft.step("hotel", book))
        saga.on_failure("undo hotel", effects.append, "undo hotel")
        await taskraft.step("mail", effects.append, "mail")

    async with taskraft.Saga() as saga:
        flight = book_no_flight.step("flight") if uses_children else taskraft.step("flight", book_no_flight.function)
        await nestings[nesting](hotel(), flight)


@pytest.mark.parametrize("uses_children", [False, True])
@pytest.mark.parametrize("nesting", nestings)
def test_a_branch_that_a_task_group_cancels_adds_its_compensation(taskraft_master, nesting, uses_children):
    assert run_to_its_end(book_nested, nesting, uses_children) == "DEAD"
    assert effects == ["hotel", "undo hotel"]


@taskraft.task(queue="saga-children")
def book(delay: float, fails: bool) -> None:
    if not fails:
        effects.append("book")
    respond_after(lambda parent: parent.compensating or "approve" in [step.name for step in parent.steps], delay)
    if fails:
        raise ConnectionError


async def book_all(combine, sibling):
    async def branch(name, delay, fails=False):
        await book.step(name, delay, fails)
        saga.on_failure(f"undo {name}", effects.append, "undo")

    async with taskraft.Saga() as saga:
        await combine(branch("quick", 0.1), branch("slow", 0.4), branch("failing", 0.1, fails=True), sibling())


async def never():
    await taskraft.wait_signal("never")


async def decline():
    await taskraft.wait_signal("approve")
    raise taskraft.Permanent("declined")


async def leave_behind(saga):
    left = asyncio.create_task(saga)
    await taskraft.wait_signal("approve")
    assert not left.done()


async def decline_in_a_saga():
    async with taskraft.Saga() as saga:
        saga.on_failure("inner", lambda: None)
        await decline()


async def clean_up_in_a_step():
    try:
        await never()
    except asyncio.CancelledError:
        await taskraft.step("clean up", lambda: None)
        raise


endings = {
    "cancelled": ("CANCELLED", lambda combine: book_all(combine, never)),
    "failed": ("DEAD", lambda combine: book_all(combine, decline)),
    "failed in an inner saga": ("DEAD", lambda combine: book_all(combine, decline_in_a_saga)),
    "lost a race": ("SUCCEEDED", lambda combine: taskraft.wait_any(book_all(combine, never), taskraft.wait_signal("approve"))),
    "lost a race, with a clean-up": (
        "SUCCEEDED",
        lambda combine: taskraft.wait_any(book_all(combine, clean_up_in_a_step), taskraft.wait_signal("approve")),
    ),
    "left behind": ("SUCCEEDED", lambda combine: leave_behind(book_all(combine, never))),
}


@taskraft.task(queue="saga-children")
async def book_until(ending: str, uses_task_group: bool, history: int) -> None:
    for i in range(history):
        await taskraft.step(f"fill {i}", lambda: None)
    await taskraft.sleep("filled", 0.01)
    await endings[ending][1](in_a_group if uses_task_group else gathered)


@pytest.mark.parametrize("history", [0, 25], ids=["replayed", "kept"])
@pytest.mark.parametrize("uses_task_group", [False, True])
@pytest.mark.parametrize("ending", endings)
def test_a_saga_undoes_the_children_that_were_running_at_its_end(taskraft_master, ending, uses_task_group, history):
    effects.clear()
    worker = taskraft.Worker(book_until, book, slots=8)
    worker.start()
    try:
        task = book_until.submit_sync(ending, uses_task_group, history)
        until(lambda: len(effects) == 2, "the bookings")
        if ending == "cancelled":
            task.cancel_sync()
        else:
            task.signal_sync("approve")
        assert task.wait_sync(30).state == endings[ending][0]
    finally:
        worker.stop()
    assert effects == ["book", "book", "undo", "undo"]


@taskraft.task(queue="saga-children")
async def book_forever() -> None:
    is_booking.set()
    await asyncio.Event().wait()


@taskraft.task(queue="saga-children")
async def give_up_on_a_child() -> None:
    async with taskraft.Saga() as saga:
        saga.on_failure("refund", effects.append, "refund")
        await taskraft.wait_any(book_forever.step("slow"), taskraft.wait_signal("give up"))
        raise taskraft.Permanent("too slow")


def test_a_child_that_loses_a_race_inside_a_saga_is_interrupted(taskraft_master):
    effects.clear()
    is_booking.clear()
    worker = taskraft.Worker(give_up_on_a_child, book_forever, slots=2)
    worker.start()
    try:
        task = give_up_on_a_child.submit_sync()
        assert is_booking.wait(30)
        task.signal_sync("give up")
        assert task.wait_sync(30).state == "DEAD"
    finally:
        worker.stop()
    assert effects == ["refund"]


async def book_in_a_step(delay):
    effects.append("book")
    own = taskraft.client().task(taskraft.attempt().task)
    await asyncio.to_thread(until, lambda: "limit" in [step.name for step in own.record_sync().steps], "the end of the race")
    await asyncio.sleep(delay)


@taskraft.task(queue="saga-children")
def book_in_a_child(delay: float) -> None:
    effects.append("book")
    respond_after(lambda parent: "limit" in [step.name for step in parent.steps], delay)


async def await_in_turn(saga, bookings):
    for i, booking in enumerate([asyncio.ensure_future(booking) for booking in bookings]):
        await booking
        saga.on_failure(f"undo {i}", effects.append, "undo")


async def await_together(saga, bookings, combine):
    await combine(*bookings)
    for i in range(len(bookings)):
        saga.on_failure(f"undo {i}", effects.append, "undo")


collections = {
    "in turn": await_in_turn,
    "gather": lambda saga, bookings: await_together(saga, bookings, gathered),
    "group": lambda saga, bookings: await_together(saga, bookings, in_a_group),
    "beside a wait": lambda saga, bookings: gathered(await_together(saga, bookings, gathered), taskraft.wait_signal("later")),
}


@taskraft.task(queue="saga-children")
async def collect_bookings(collection: str, uses_children: bool, is_race: bool) -> str:
    async def trip():
        async with taskraft.Saga() as saga:
            start = book_in_a_child.step if uses_children else lambda name, delay: taskraft.step(name, book_in_a_step, delay)
            await collections[collection](saga, [start("hotel", 0.3), start("flight", 0.1)])
            await taskraft.wait_signal("later")

    async def limit():
        if uses_children:
            await taskraft.wait_signal("limit")
        else:
            await taskraft.step("limit", until, lambda: len(effects) == 2, "the bookings")

    if not is_race:
        left = asyncio.create_task(trip())
        await limit()
        return "left" if not left.done() else "ended"
    await taskraft.wait_any(trip(), limit())
    return await taskraft.wait_signal("later")


@pytest.mark.parametrize("is_race", [True, False], ids=["lost race", "left behind"])
@pytest.mark.parametrize("uses_children", [False, True])
@pytest.mark.parametrize("collection", collections)
def test_a_cancelled_block_gets_the_results_for_its_compensations(taskraft_master, collection, uses_children, is_race):
    effects.clear()
    worker = taskraft.Worker(collect_bookings, book_in_a_child, slots=8)
    worker.start()
    try:
        task = collect_bookings.submit_sync(collection, uses_children, is_race)
        until(lambda: len(effects) == 2, "the bookings")
        if uses_children:
            task.signal_sync("limit")
        if is_race:
            until(lambda: "limit" in [step.name for step in task.record_sync().steps], "the end of the race")
            task.signal_sync("later", "kept")
        assert task.result_sync(30) == ("kept" if is_race else "left")
    finally:
        worker.stop()
    assert effects == ["book", "book", "undo", "undo"]


@taskraft.task(queue="saga-children")
async def book_or_wait(waits: bool) -> str:
    if waits:
        await never()
    effects.append("book")
    return "booked"


async def settle_by_gather(calls):
    return await asyncio.gather(*calls, return_exceptions=True)


async def settle_by_wait(calls):
    tasks = [asyncio.ensure_future(call) for call in calls]
    await asyncio.wait(tasks)
    return [task.exception() or task.result() for task in tasks]


async def settle_in_turn(calls):
    outcomes = []
    for task in [asyncio.ensure_future(call) for call in calls]:
        try:
            outcomes.append(await task)
        except taskraft.TaskCancelled as e:
            outcomes.append(e)
    return outcomes


settlements = {"gather": settle_by_gather, "wait": settle_by_wait, "in turn": settle_in_turn}


def settle_children(settlement):
    return settlements[settlement]([book_or_wait.step("ship", True), book_or_wait.step("stock", False)])


def refuse():
    raise taskraft.Permanent("cannot release")


def undo_and_raise(saga, outcomes, can_undo):
    if "booked" in outcomes:
        saga.on_failure("undo", (lambda: effects.append("undo")) if can_undo else refuse)
    raise outcomes[0]


@taskraft.task(queue="saga-children")
async def settle(settlement: str, can_undo: bool) -> None:
    async with taskraft.Saga() as saga:
        undo_and_raise(saga, await settle_children(settlement), can_undo)


@taskraft.task(queue="saga-children")
def settle_in_a_def(settlement: str, can_undo: bool) -> None:
    with taskraft.Saga() as saga:
        undo_and_raise(saga, taskraft.wait_all_sync(settle_children(settlement))[0], can_undo)


def cancel_after_stock(workflow, *args):
    effects.clear()
    worker = taskraft.Worker(workflow, book_or_wait, slots=3)
    worker.start()
    try:
        task = workflow.submit_sync(*args)
        until(lambda: "stock" in [step.name for step in task.record_sync().steps], "the first child")
        task.cancel_sync()
        return task.wait_sync(30)
    finally:
        worker.stop()


@pytest.mark.parametrize("workflow", [settle, settle_in_a_def], ids=["async def", "def"])
@pytest.mark.parametrize("settlement", settlements)
def test_a_cancelled_saga_undoes_a_child_that_has_succeeded_beside_a_waiting_one(taskraft_master, settlement, workflow):
    assert cancel_after_stock(workflow, settlement, True).state == "CANCELLED"
    assert effects == ["book", "undo"]


@pytest.mark.parametrize("workflow", [settle, settle_in_a_def], ids=["async def", "def"])
def test_the_error_of_a_cancelled_child_does_not_hide_a_failed_compensation(taskraft_master, workflow):
    record = cancel_after_stock(workflow, "gather", False)
    assert record.state == "DEAD"
    assert "cannot release" in record.error


def be_unavailable():
    raise ConnectionError


other_waits = {
    "signal": never,
    "sleep": lambda: taskraft.sleep("later", 3600),
    "backoff": lambda: taskraft.StepPolicy(backoff=(3600, 3600)).step("ship", be_unavailable),
}


@taskraft.task(queue="saga-children")
async def book_beside_a_wait(wait: str) -> None:
    async def branch():
        await book_or_wait.step("stock", False)
        saga.on_failure("undo", effects.append, "undo")

    async with taskraft.Saga() as saga:
        await asyncio.gather(branch(), other_waits[wait](), return_exceptions=True)
        effects.append("went on")


@pytest.mark.parametrize("wait", other_waits)
def test_a_cancellation_gives_no_outcome_to_other_waits(taskraft_master, wait):
    assert cancel_after_stock(book_beside_a_wait, wait).state == "CANCELLED"
    assert effects == ["book", "undo"]


def cancel_parent():
    client = taskraft.client()
    client.task(client.task(taskraft.attempt().task).record_sync().caller).cancel_sync()


def outlast_cancellation():
    attempt = taskraft.attempt()
    if attempt.number == 1:
        cancel_parent()
        until(lambda: attempt.stopping, "the cancellation")


async def charge(name):
    async with taskraft.Saga() as saga:
        await taskraft.step(f"charge {name}", effects.append, f"charge {name}")
        saga.on_failure(f"refund {name}", effects.append, f"refund {name}")


@taskraft.task(queue="saga-children")
async def mail_after_a_saga() -> None:
    await charge("a")
    async with asyncio.timeout(60):
        await taskraft.step("mail", cancel_parent)


@taskraft.task(queue="saga-children")
def mail_after_a_saga_in_a_def() -> None:
    taskraft.wait_all_sync(charge("a"))
    taskraft.step_sync("mail", cancel_parent)


@taskraft.task(queue="saga-children")
async def pause_after_sagas() -> None:
    await charge("a")
    await charge("b")
    await asyncio.to_thread(outlast_cancellation)
    await taskraft.step("mail", effects.append, "mail")


@taskraft.task(queue="saga-children")
def pause_after_a_saga_in_a_def() -> None:
    with taskraft.Saga() as saga:
        taskraft.step_sync("charge", effects.append, "charge")
        saga.on_failure("refund", effects.append, "refund")
    outlast_cancellation()
    taskraft.step_sync("mail", effects.append, "mail")


@taskraft.task(queue="saga-children")
async def ship_beside_a_saga() -> None:
    closed = asyncio.Event()

    async def branch():
        await charge("a")
        closed.set()

    await asyncio.gather(branch(), taskraft.step("ship", closed.wait))
    await asyncio.to_thread(outlast_cancellation)


closed_sagas = {
    "during the next step": (mail_after_a_saga, "SUCCEEDED", ["charge a", "undo"]),
    "during the next step of a def": (mail_after_a_saga_in_a_def, "SUCCEEDED", ["charge a", "undo"]),
    "before the next step": (pause_after_sagas, "CANCELLED", ["charge a", "charge b", "refund b"]),
    "before the next step of a def": (pause_after_a_saga_in_a_def, "CANCELLED", ["charge", "refund"]),
    "after a step of another branch": (ship_beside_a_saga, "DEAD", ["charge a"]),
}


@taskraft.task(queue="saga-children")
async def call_and_undo(moment: str) -> None:
    async with taskraft.Saga() as saga:
        await closed_sagas[moment][0].step("child")
        saga.on_failure("undo", effects.append, "undo")


@pytest.mark.parametrize("moment", closed_sagas)
def test_a_child_whose_saga_has_closed_is_undone_once(taskraft_master, moment):
    child, state, wanted = closed_sagas[moment]
    effects.clear()
    worker = taskraft.Worker(call_and_undo, child, slots=2)
    worker.start()
    try:
        record = call_and_undo.submit_sync(moment).wait_sync(30)
    finally:
        worker.stop()
    (call,) = (step for step in record.steps if step.name == "child")
    ended = taskraft.client().task(call.task).record_sync()
    assert (record.state, ended.state, effects) == ("CANCELLED", state, wanted)
    assert state != "DEAD" or '"ship" had ended, so nothing has undone its work' in ended.error
