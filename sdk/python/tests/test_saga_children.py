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


@taskraft.task(queue="saga-children")
def book_hotel_late() -> None:
    is_booking.set()
    own = taskraft.client().task(taskraft.attempt().task)
    until(lambda: own.record_sync().state == "STOPPING", "the child's cancellation")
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
def test_a_child_that_succeeds_after_its_cancellation_is_compensated(taskraft_master, uses_task_group, charges):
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
