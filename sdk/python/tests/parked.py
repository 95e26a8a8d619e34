"""Workflows that a released SDK and master have left suspended, in testdata/v7/parked.backup.

That backup was written once, with the SDK and the binary of commit 7b74943:

    TASKRAFT_BINARY=OLD/bin/taskraft PYTHONPATH=OLD/sdk/python python parked.py testdata/v7/parked.backup

Each task has its name in WORKFLOWS as its unique key.
"""

import asyncio
import contextlib
import os
import subprocess
import sys
from types import SimpleNamespace

import taskraft
from taskraft import testing
from taskraft._client.client import use
from test_sealed import keys
from workers import until

define = taskraft.task(queue="parked", max_attempts=1)
effects = []


class Refused(Exception):
    """Has a response, like the errors of httpx."""

    def __init__(self, *, response):
        super().__init__("refused")
        self.response = response


def pay(card):
    if card == "bad" and "repaired" not in effects:
        raise Refused(response=SimpleNamespace(status_code=402))
    effects.append(card)


async def pay_slowly(card):
    await asyncio.sleep(0.02)
    pay(card)


async def _checkout(form: str) -> None:
    lock = asyncio.Lock()

    async def charge(name, card):
        if form == "nested":
            return await taskraft.step(name, taskraft.step, f"{name} inner", pay_slowly, card)
        for i in range(2 if form in ("loop", "fallback") and card == "bad" else 0):
            with contextlib.suppress(Refused):
                return await taskraft.step(name if form == "loop" else f"{name} {i}", pay, card)
            await taskraft.sleep(f"{name} pause {i}", 0.001)
        async with lock:
            await taskraft.step(name, pay_slowly, card)

    async def serve(request, number):
        try:
            await charge(f"charge {number}", request.value)
        except Refused as e:
            async with lock:
                await taskraft.step(f"release {number}", str)
            await request.reject(f"bank said {e.response.status_code}")
        else:
            await request.answer()

    branches = []
    for number in range(9):
        branches.append(asyncio.ensure_future(serve(await taskraft.next_request("pay", str), number)))
        if form != "branches":
            await branches[-1]


checkout = taskraft.task(kind="checkout", queue="parked", max_attempts=1)(_checkout)
secret_checkout = taskraft.task(kind="secret_checkout", queue="parked", max_attempts=1, keys=keys)(_checkout)


@define
def checkout_on_thread(form: str) -> None:
    for number in range(9):
        request = taskraft.next_request_sync("pay", str)
        try:
            taskraft.step_sync(f"charge {number}", pay, request.value)
        except Refused as e:
            request.reject_sync(f"bank said {e.response.status_code}")
        else:
            request.answer_sync()


async def _pay_until_paid() -> str:
    while True:
        request = await taskraft.next_request("pay", str)
        try:
            await taskraft.step("charge", pay, request.value)
            break
        except Refused:
            await request.reject("bank said 402")
    await request.answer()
    await taskraft.wait_signal("shipped")
    return "done"


pay_until_paid = taskraft.task(kind="pay_until_paid", queue="parked", max_attempts=1)(_pay_until_paid)
secret_pay_until_paid = taskraft.task(kind="secret_pay_until_paid", queue="parked", max_attempts=1, keys=keys)(_pay_until_paid)


@define
def pay_until_paid_on_thread() -> str:
    while True:
        request = taskraft.next_request_sync("pay", str)
        try:
            taskraft.step_sync("charge", pay, request.value)
            break
        except Refused:
            request.reject_sync("bank said 402")
    request.answer_sync()
    taskraft.wait_signal_sync("shipped")
    return "done"


@define
async def best_effort() -> None:
    try:
        await taskraft.step("sync", pay, "bad")
    except Refused as e:
        effects.append(e.response.status_code)
    while True:
        request = await taskraft.next_request("pay")
        await request.reject("bank said 402")


async def reserve(name: str) -> None:
    async with taskraft.Saga() as saga:
        await taskraft.step(f"reserve {name}", effects.append, f"reserved {name}")
        saga.on_failure(f"release {name}", effects.append, f"released {name}")
        if not await taskraft.wait_signal(f"confirm {name}", bool):
            raise taskraft.Permanent("not confirmed")


@define
async def open_saga() -> str:
    await reserve("room")
    await taskraft.wait_signal("end")
    return "done"


@define
async def invoiced() -> str:
    try:
        await taskraft.step("charge", pay, "bad")
    except Refused:
        await taskraft.step("invoice", effects.append, "invoiced")
    await taskraft.wait_signal("end")
    await taskraft.step("ship", effects.append, "shipped")
    return "done"


@define
async def piggy_bank(balance: int) -> int:
    for number in range(3):
        request = await taskraft.next_request("deposit", int)
        await taskraft.step(f"book {number}", effects.append, request.value)
        balance += request.value
        await request.answer(balance)
    await taskraft.restart(balance)


@define
async def released_by_hand(form: str) -> str:
    """Its saga has lost a race, for which the released SDK ran no compensation."""
    if form == "wait_any":
        await taskraft.wait_any(reserve("room"), taskraft.sleep("limit", 0.01))
    else:
        loser = asyncio.ensure_future(reserve("room"))
        await taskraft.sleep("limit", 0.01)
        loser.cancel()
    await taskraft.step("release by hand", effects.append, "released by hand")
    await reserve("car")
    await taskraft.wait_signal("end")
    return "done"


def decline(task):
    """Sends a card that the bank refuses."""
    with contextlib.suppress(taskraft.RequestRejected):
        task.ask_sync("pay", "bad")
        raise AssertionError("the request was answered")


def decline_twice(task):
    decline(task)
    decline(task)


def decline_and_pay(task):
    for _ in range(2):
        decline(task)
        task.ask_sync("pay", "good")


def deposit_four_times(task):
    for amount in (1, 2, 3, 4):
        task.ask_sync("deposit", amount)


# By name: the definition, its arguments, and what its clients have done.
CHECKOUTS = {
    **{f"checkout {form}": (checkout, [form], decline_and_pay) for form in ("plain", "nested", "loop", "fallback", "branches")},
    "secret checkout": (secret_checkout, [""], decline_and_pay),
    "checkout on a thread": (checkout_on_thread, [""], decline_and_pay),
}
REPAIRED = {f"repaired {one.kind}": (one, ["plain"], decline) for one in (checkout, checkout_on_thread)}
LOOPS = {one.kind: (one, [], decline_twice) for one in (pay_until_paid, secret_pay_until_paid, pay_until_paid_on_thread)}
WORKFLOWS = {
    **CHECKOUTS,
    **REPAIRED,
    **LOOPS,
    "best effort": (best_effort, [], decline_twice),
    **{f"{fate} saga": (open_saga, [], None) for fate in ("confirmed", "failing", "cancelled")},
    "fallback": (invoiced, [], None),
    "entity": (piggy_bank, [0], deposit_four_times),
    **{f"lost {form}": (released_by_hand, [form], None) for form in ("wait_any", "by hand")},
}


def freeze(file: str) -> None:
    with testing.Master() as master:
        use(master.client)
        worker = taskraft.Worker(queues={"parked": 1}, max_kept=0)
        worker.start()
        for name, (definition, arguments, drive) in WORKFLOWS.items():
            task = definition.using(unique_key=name).submit_sync(*arguments)
            if drive is not None:
                drive(task)
            until(lambda task=task: _awaits_only_signals(task.record_sync()), f"the suspension of {name}")
        worker.stop()
        subprocess.run([os.environ["TASKRAFT_BINARY"], "snapshot", "save", file, "--masters", master._grpc], check=True)


def _awaits_only_signals(record) -> bool:
    return record.state == "SCHEDULED" and {wait["kind"] for wait in record["waits"]} == {"STEP_SIGNAL"}


if __name__ == "__main__":
    freeze(sys.argv[1])
