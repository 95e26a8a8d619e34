"""The handlers of test_interrupted_sagas.py, for a worker that can be killed."""

import asyncio
import contextlib
import contextvars
import time
from collections.abc import Awaitable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import taskraft

QUEUE = "interrupted_sagas"
POLICY = taskraft.StepPolicy(max_attempts=3, backoff=(0.01, 0.01))


@dataclass
class Ledger:
    """A file of effects. An effect that is held does not return until it is released."""

    path: str
    has_policy: bool = False  # the step "charge" of some handlers has POLICY

    def effects(self) -> list[str]:
        return Path(self.path).read_text().splitlines()

    def hold(self, name: str) -> None:
        Path(f"{self.path} {name}").touch()

    def release(self, name: str) -> None:
        Path(f"{self.path} {name}").unlink()

    def fail(self, name: str, errors: str) -> None:
        """Makes the next calls of an effect fail: "t" stands for a transient error, and "p" for a permanent one."""
        Path(f"{self.path} fails {name}").write_text(errors)

    def _is_held(self, name: str) -> bool:
        return Path(f"{self.path} {name}").exists()

    def _write(self, name: str) -> None:
        with open(self.path, "a") as file:
            print(name, file=file)
        plan = Path(f"{self.path} fails {name}")
        if errors := plan.exists() and plan.read_text():
            plan.write_text(errors[1:])
            raise ConnectionError("a brief outage") if errors[0] == "t" else taskraft.Permanent("declined")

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
    await (POLICY if ledger.has_policy else taskraft).step("charge", ledger.do_async, "charge")
    saga.on_failure("refund", ledger.do, "refund")


async def open_saga(ledger: Ledger) -> None:
    async with taskraft.Saga() as saga:
        await taskraft.step("reserve", asyncio.sleep, 0)
        saga.on_failure("release", ledger.do, "release")
        await charge(ledger, saga)
        await ledger.step("ship")


async def beside_a_wait(ledger: Ledger) -> None:
    """Has a branch that is still waiting while the handler cleans up after a stop."""
    waiting = asyncio.create_task(taskraft.wait_signal("never"))
    try:
        await open_saga(ledger)
    finally:
        await asyncio.wait([waiting])


async def before_a_wait_in_cleanup(ledger: Ledger) -> None:
    try:
        await open_saga(ledger)
    finally:
        await taskraft.sleep("cool down", 3600)


async def swallowed_error(ledger: Ledger) -> None:
    async with taskraft.Saga() as saga:
        await taskraft.step("reserve", asyncio.sleep, 0)
        saga.on_failure("release", ledger.do, "release")
        with contextlib.suppress(ConnectionError):
            await charge(ledger, saga)


async def translated_error(ledger: Ledger) -> None:
    async with taskraft.Saga() as saga:
        await taskraft.step("reserve", asyncio.sleep, 0)
        saga.on_failure("release", ledger.do, "release")
        try:
            await charge(ledger, saga)
        except ConnectionError as e:
            raise taskraft.Permanent("declined") from e


async def failed_open_saga(ledger: Ledger) -> None:
    async with taskraft.Saga() as saga:
        await taskraft.step("reserve", asyncio.sleep, 0)
        saga.on_failure("release", ledger.do, "release")
        await asyncio.gather(charge(ledger, saga), taskraft.step("rival", refuse, ledger))


async def losing_open_saga(ledger: Ledger) -> None:
    await taskraft.wait_any(open_saga(ledger), taskraft.step("rival", ledger.await_effect, "charge"))


async def losing_to_an_error(ledger: Ledger) -> None:
    await taskraft.wait_any(open_saga(ledger), taskraft.StepPolicy().step("rival", refuse, ledger))


async def losing_to_an_error_by_hand(ledger: Ledger) -> None:
    saga, rival = asyncio.create_task(open_saga(ledger)), asyncio.create_task(taskraft.StepPolicy().step("rival", refuse, ledger))
    await asyncio.wait([rival])
    saga.cancel()
    rival.result()


async def losing_to_an_error_in_a_gather(ledger: Ledger) -> None:
    await asyncio.gather(open_saga(ledger), taskraft.StepPolicy().step("rival", refuse, ledger))


async def beside_a_loser(ledger: Ledger, way: str) -> None:
    """Has a loser start a saga in another asyncio task, which the loser's cancellation does not reach."""
    sagas = []

    async def loser() -> None:
        sagas.append(asyncio.create_task(open_saga(ledger)))
        await {"shield": asyncio.shield, "wait": lambda saga: asyncio.wait([saga]), "never": lambda _: asyncio.Future()}[way](sagas[0])

    await taskraft.wait_any(loser(), taskraft.step("rival", ledger.await_effect, "charge"))
    await sagas[0]


async def inside_a_loser(ledger: Ledger, way: str) -> None:
    """Has a loser run a saga in another asyncio task, to which it passes on its cancellation."""

    async def order() -> None:
        async with taskraft.Saga() as saga:
            await asyncio.gather(ledger.step("charge"))  # a cancelled gather would discard the result
            saga.on_failure("refund", ledger.do, "refund")
            await taskraft.wait_signal("never")

    async def loser() -> None:
        if way == "task":
            await asyncio.create_task(order())
        elif way == "gather":
            await asyncio.gather(order())
        elif way == "race":
            await taskraft.wait_any(order(), taskraft.wait_signal("later"))
        else:
            async with asyncio.TaskGroup() as group:
                group.create_task(order())
                if way == "group_body":
                    await taskraft.wait_signal("later")

    await taskraft.wait_any(loser(), taskraft.step("rival", ledger.await_effect, "charge"))


async def failed_around_a_last_step(ledger: Ledger) -> None:
    async def pay() -> None:
        async with taskraft.Saga() as inner:
            await charge(ledger, inner)
        outer.on_failure("undo pay", ledger.do, "refund")

    with contextlib.suppress(taskraft.Permanent):
        async with taskraft.Saga() as outer:
            await asyncio.gather(pay(), taskraft.step("rival", refuse, ledger))
    await taskraft.sleep("replay", 0)


async def after_a_loser_that_has_failed(ledger: Ledger, race: str) -> None:
    async def book() -> None:
        if "outage" not in ledger.effects():
            await ledger.do_async("outage")
            raise ConnectionError("a brief outage")

    async def loser() -> None:
        async with taskraft.Saga():
            await taskraft.step("book", book)

    if race == "wait_any":
        await taskraft.wait_any(loser(), taskraft.step("rival", ledger.await_effect, "outage"))
    else:
        booking = asyncio.create_task(loser())
        await taskraft.step("rival", ledger.await_effect, "outage")
        booking.cancel()
    async with taskraft.Saga() as saga:
        await charge(ledger, saga)


async def _go_on_beside(ledger: Ledger) -> None:
    await ledger.step("aside")
    await taskraft.step("further", asyncio.sleep, 0)


async def failed_beside_a_branch(ledger: Ledger) -> None:
    await asyncio.gather(failed_saga(ledger), _go_on_beside(ledger))


async def losing_beside_a_loser(ledger: Ledger) -> None:
    async def other() -> None:
        async with taskraft.Saga() as saga:
            saga.on_failure("further", asyncio.sleep, 0)
            await taskraft.wait_signal("later")

    await taskraft.wait_any(publish_before(ledger), other(), taskraft.step("rival", ledger.await_effect, "charge"))


async def _charge_and_use(ledger: Ledger, saga: taskraft.Saga, request: taskraft.Request[object] | None) -> None:
    async def check(_: object) -> None:
        await asyncio.sleep(0.01)

    await ledger.step("charge")
    if request is None:
        assert [one async for one in taskraft.inputs()] == []
    else:
        assert await request.validate(check)
    saga.on_failure("refund", ledger.do, "refund")


async def between(ledger: Ledger, operation: str, ending: str) -> None:
    """Has an operation between a step and its on_failure, in a saga that is "cancelled", "failed" or "losing"."""
    request = await taskraft.next_request("order") if operation == "validate" else None

    async def order() -> None:
        async with taskraft.Saga() as saga:
            rivals = [taskraft.step("rival", refuse, ledger)] if ending == "failed" else []
            await asyncio.gather(_charge_and_use(ledger, saga, request), *rivals)
            await taskraft.wait_signal("never")

    await (taskraft.wait_any(order(), taskraft.step("rival", ledger.await_effect, "charge")) if ending == "losing" else order())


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


def _start(ledger: Ledger, form: str) -> Awaitable[None]:
    name, *arguments = form.split()
    return globals()[name](ledger, *arguments)


@taskraft.task(queue=QUEUE, backoff=(0.01, 0.01))
async def interrupted_form(ledger: Ledger, form: str) -> None:
    await _start(ledger, form)


@taskraft.task(queue=QUEUE, backoff=(0.01, 0.01))
def interrupted_form_in_a_def(ledger: Ledger, form: str) -> None:
    taskraft.wait_all_sync(_start(ledger, form))


@taskraft.task(queue=QUEUE, backoff=(0.01, 0.01))
def catch_outside_the_loop(ledger: Ledger, form: str) -> None:
    with contextlib.suppress(taskraft.StepFailed):
        taskraft.wait_all_sync(_start(ledger, form))


def _pay_sync(ledger: Ledger) -> None:
    taskraft.step_sync("charge", ledger.do, "charge")
    taskraft.step_sync("receipt", ledger.do, "receipt")


def _run_sync(ledger: Ledger, form: str) -> None:
    with taskraft.Saga() as saga:
        if form == "open_saga":
            taskraft.step_sync("reserve", time.sleep, 0)
            saga.on_failure("release", ledger.do, "release")
        if form == "publish_before":
            taskraft.publish_sync("status", "charging")
        if form == "nested":
            taskraft.step_sync("pay", _pay_sync, ledger)
        else:
            (POLICY if ledger.has_policy else taskraft).step_sync("charge", ledger.do, "charge")
        if form == "publish_after":
            taskraft.publish_sync("status", "charged")
        saga.on_failure("refund", ledger.do, "refund")
        taskraft.wait_signal_sync("never")


run_sync = taskraft.task(kind="interrupted_in_a_def", queue=QUEUE, backoff=(0.01, 0.01))(_run_sync)
run_in_a_pool = taskraft.task(kind="interrupted_in_a_pool", queue=QUEUE, backoff=(0.01, 0.01), process=True)(_run_sync)


@taskraft.task(queue=QUEUE, backoff=(0.01, 0.01))
def run_on_threads(ledger: Ledger, form: str) -> None:
    def pay() -> None:
        time.sleep(0.2)  # simulates a thread that a replay leaves behind
        taskraft.step_sync("charge", ledger.do, "charge")
        saga.on_failure("refund", ledger.do, "refund")

    def rival() -> None:
        taskraft.step_sync("rival", lambda: asyncio.run(refuse(ledger) if form == "failed" else ledger.await_effect("charge")))
        if form == "waiting":
            taskraft.wait_signal_sync("never")
        taskraft.step_sync("further", ledger.do, "further")

    with taskraft.Saga() as saga, ThreadPoolExecutor() as pool:
        for future in [pool.submit(contextvars.copy_context().run, branch) for branch in (rival, pay)]:
            future.result()


@taskraft.task(queue=QUEUE, backoff=(0.01, 0.01))
def stop_in_a_def(ledger: Ledger, form: str) -> None:
    """Has a step that obeys a stop after its effect, and a wait on another thread or in cleanup code."""

    def pay() -> None:
        ledger._write("charge")
        while ledger._is_held("charge"):
            taskraft.attempt().check()
            time.sleep(0.01)

    def wait() -> None:
        asyncio.run(ledger.await_effect("charge"))
        taskraft.sleep_sync("cool down", 3600)

    with ThreadPoolExecutor() as pool, contextlib.ExitStack() as cleanup:
        if form == "beside_a_wait":
            cleanup.callback(pool.submit(contextvars.copy_context().run, wait).result)
        else:
            cleanup.callback(wait)
        with taskraft.Saga() as saga:
            taskraft.step_sync("reserve", time.sleep, 0)
            saga.on_failure("release", ledger.do, "release")
            taskraft.step_sync("charge", pay)
            saga.on_failure("refund", ledger.do, "refund")
            taskraft.wait_signal_sync("approve")
