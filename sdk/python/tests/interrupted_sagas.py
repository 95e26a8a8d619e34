"""The handlers of test_interrupted_sagas.py, for a worker that can be killed."""

import asyncio
import contextlib
import time
from dataclasses import dataclass
from pathlib import Path

import taskraft

QUEUE = "interrupted_sagas"


@dataclass
class Ledger:
    """A file of effects. An effect that is held does not return until it is released."""

    path: str

    def effects(self) -> list[str]:
        return Path(self.path).read_text().splitlines()

    def hold(self, name: str) -> None:
        Path(f"{self.path} {name}").touch()

    def release(self, name: str) -> None:
        Path(f"{self.path} {name}").unlink()

    def _is_held(self, name: str) -> bool:
        return Path(f"{self.path} {name}").exists()

    def _write(self, name: str) -> None:
        with open(self.path, "a") as file:
            print(name, file=file)

    def do(self, name: str) -> None:
        self._write(name)
        while self._is_held(name):
            time.sleep(0.01)

    async def do_async(self, name: str) -> None:
        self._write(name)
        while self._is_held(name):  # noqa: ASYNC110 - nothing signals a change of the file
            await asyncio.sleep(0.01)

    async def step(self, name: str) -> None:
        await taskraft.step(name, self.do_async, name)

    async def await_effect(self, name: str) -> None:
        while name not in self.effects():  # noqa: ASYNC110 - nothing signals a change of the file
            await asyncio.sleep(0.01)


async def charge_and_publish(ledger: Ledger, saga: taskraft.Saga) -> None:
    await ledger.step("charge")
    await taskraft.publish("status", "charged")
    saga.on_failure("refund", ledger.do, "refund")


async def refuse(ledger: Ledger) -> None:
    await ledger.await_effect("charge")
    raise taskraft.Permanent("no points")


async def publish_before(ledger: Ledger) -> None:
    async with taskraft.Saga() as saga:
        await taskraft.publish("status", "charging")
        await ledger.step("charge")
        saga.on_failure("refund", ledger.do, "refund")
        await taskraft.wait_signal("never")


async def publish_after(ledger: Ledger) -> None:
    async with taskraft.Saga() as saga:
        await charge_and_publish(ledger, saga)
        await taskraft.wait_signal("never")


async def answer_after(ledger: Ledger) -> None:
    request = await taskraft.next_request("order")
    async with taskraft.Saga() as saga:
        await ledger.step("charge")
        await request.answer("charged")
        saga.on_failure("refund", ledger.do, "refund")
        await taskraft.wait_signal("never")


async def publish_in_a_failed_saga(ledger: Ledger) -> None:
    async with taskraft.Saga() as saga:
        await asyncio.gather(charge_and_publish(ledger, saga), taskraft.step("rival", refuse, ledger))


async def publish_in_a_loser(ledger: Ledger) -> None:
    await taskraft.wait_any(publish_after(ledger), taskraft.step("rival", ledger.await_effect, "charge"))


async def charge(ledger: Ledger, saga: taskraft.Saga) -> None:
    await ledger.step("charge")
    saga.on_failure("refund", ledger.do, "refund")


async def failed_saga(ledger: Ledger) -> None:
    async with taskraft.Saga() as saga:
        await asyncio.gather(charge(ledger, saga), taskraft.step("rival", refuse, ledger))


async def failed_saga_with_a_compensation(ledger: Ledger) -> None:
    async with taskraft.Saga() as saga:
        await taskraft.step("reserve", asyncio.sleep, 0)
        saga.on_failure("release", asyncio.sleep, 0)
        await asyncio.gather(taskraft.StepPolicy().step("rival", refuse, ledger), charge(ledger, saga))


async def losing_saga(ledger: Ledger) -> None:
    await taskraft.wait_any(publish_before(ledger), taskraft.step("rival", ledger.await_effect, "charge"))
    await taskraft.sleep("replay", 0)


async def losing_step(ledger: Ledger) -> None:
    async with taskraft.Saga():
        await taskraft.wait_any(ledger.step("charge"), taskraft.step("rival", ledger.await_effect, "charge"))
        await taskraft.sleep("replay", 0)


async def nested(ledger: Ledger) -> None:
    async def pay() -> None:
        await ledger.step("charge")
        with contextlib.suppress(taskraft.StepFailed):
            await taskraft.StepPolicy().step("points", refuse, ledger)
        await ledger.step("receipt")

    async with taskraft.Saga() as saga:
        await taskraft.step("pay", pay)
        saga.on_failure("refund", ledger.do, "refund")
        await taskraft.wait_signal("never")


async def side_by_side(ledger: Ledger) -> None:
    async def branch(name: str, undo: str) -> None:
        await ledger.step(name)
        saga.on_failure(undo, ledger.do, undo)

    async with taskraft.Saga() as saga:
        await asyncio.gather(branch("charge", "refund"), branch("reserve", "release"))
        await taskraft.wait_signal("never")


@taskraft.task(queue=QUEUE)
async def interrupted_form(ledger: Ledger, form: str) -> None:
    await globals()[form](ledger)


@taskraft.task(queue=QUEUE)
def interrupted_form_in_a_def(ledger: Ledger, form: str) -> None:
    taskraft.wait_all_sync(globals()[form](ledger))


def _pay_sync(ledger: Ledger) -> None:
    taskraft.step_sync("charge", ledger.do, "charge")
    taskraft.step_sync("receipt", ledger.do, "receipt")


def _run_sync(ledger: Ledger, form: str) -> None:
    with taskraft.Saga() as saga:
        if form == "publish_before":
            taskraft.publish_sync("status", "charging")
        if form == "nested":
            taskraft.step_sync("pay", _pay_sync, ledger)
        else:
            taskraft.step_sync("charge", ledger.do, "charge")
        if form == "publish_after":
            taskraft.publish_sync("status", "charged")
        saga.on_failure("refund", ledger.do, "refund")
        taskraft.wait_signal_sync("never")


run_sync = taskraft.task(kind="interrupted_in_a_def", queue=QUEUE)(_run_sync)
run_in_a_pool = taskraft.task(kind="interrupted_in_a_pool", queue=QUEUE, process=True)(_run_sync)
