"""The Python handlers of the workflow cases."""

import asyncio
import contextlib
import os
import time

import taskraft
from taskraft import StepFailed, StepPolicy, WaitTimeout

QUEUE, LEDGER = os.environ["QUEUE"], os.environ["LEDGER"]
task = taskraft.task(queue=QUEUE, max_attempts=1)


def effect(name: str) -> str:
    attempt = taskraft.attempt()
    with open(LEDGER, "a") as ledger:
        ledger.write(f"{attempt.task}\t{attempt.fence}\t{taskraft.step_key()}\t{name}\n")
    return name


def times(name: str) -> int:
    with open(LEDGER) as ledger:
        return sum(line.startswith(f"{taskraft.attempt().task}\t") and line.endswith(f"\t{name}\n") for line in ledger)


def flaky(name: str, failures: int) -> str:
    effect(name)
    if times(name) <= failures:
        raise ConnectionError("reset")
    return name


@task
async def gate() -> str:
    return await taskraft.wait_signal("open", str)


@task
async def pad(size: int, /) -> str:
    if size < 0:
        raise taskraft.Permanent("no such size")
    return "x" * size


@taskraft.task(queue=QUEUE, max_attempts=1, kind="all")
async def all_of() -> list[str]:
    async def nap() -> str:
        await taskraft.sleep("nap", 0.01)
        return await taskraft.step("rested", effect, "rested")

    return await asyncio.gather(gate.step("a"), gate.step("b"), taskraft.wait_signal("go", str), nap())


@task
async def race() -> str:
    waits = {asyncio.create_task(taskraft.wait_signal(name)): name for name in ("approve", "reject")}
    waits[asyncio.create_task(taskraft.sleep("deadline", 3600))] = "late"
    done, _ = await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
    (winner,) = (waits[t] for t in done)
    await taskraft.step(winner, effect, winner)
    await taskraft.wait_signal("finish")
    return winner


@task
async def timeout() -> str:
    try:
        await taskraft.wait_for("limit", asyncio.gather(gate.step("a"), gate.step("b")), 0.2)
    except WaitTimeout:
        await taskraft.wait_signal("finish")
        return "timed out"
    return "in time"


@task
async def votes() -> list[int]:
    got, tick = [], 0
    while len(got) < 3:
        tick += 1
        which, value = await taskraft.wait_any(taskraft.wait_signal("vote", int), taskraft.sleep(f"tick {tick}", 0.3))
        if which == 0:
            got.append(value)
    return got


@task
async def patience() -> list[str]:
    got = []
    for seconds in (0.05, 3600):
        try:
            got.append((await taskraft.next_signal("word", str, timeout=seconds)).value)
        except WaitTimeout:
            got.append("none")
    return got


@task
async def fan(n: int, size: int, limit: int, native: bool) -> int:
    if native:
        return sum(map(len, await asyncio.gather(*(pad.step(f"pad/{i}", size) for i in range(n)))))
    return sum(map(len, await taskraft.fan_out("pad", [pad.call(size)] * n, limit=limit)))


@task
async def reordered(native: bool, /) -> list[str]:
    sizes = [1, 2, 2, 3, 4]
    first = taskraft.attempt().number % len(sizes)
    sizes = sizes[first:] + sizes[:first]
    if native:
        texts = await asyncio.gather(*(pad.step(f"pad {i}", size) for i, size in enumerate(sizes)))
    else:
        texts = await taskraft.fan_out("pad", map(pad.call, sizes), limit=2)
    await taskraft.step("replay", flaky, "replay", 1)
    return sorted(f"{size} {text}" for size, text in zip(sizes, texts, strict=True))


@task
async def limited() -> list[str]:
    return await taskraft.fan_out("gate", [gate.call()] * 3, limit=1)


@task
async def policy() -> list[str]:
    got = [await StepPolicy(backoff=(0.01, 0.02)).step("flaky", flaky, "flaky", 2)]
    try:
        await StepPolicy(max_attempts=2, backoff=(0.01, 0.01), timeout=0.02).step("slow", asyncio.sleep, 3600)
    except StepFailed as e:
        got.append("timed out" if "timed out" in e.error else e.error)
    got.append(await taskraft.step("slow", effect, "slow"))
    await taskraft.sleep("replay", 0.01)
    return got


def refuse_once() -> str:
    effect("ship")
    if times("ship") == 1:
        raise taskraft.Permanent("no such address")
    return "shipped"


@taskraft.task(queue=QUEUE, max_attempts=3, backoff=(0.01, 0.01))
async def saga(how: str, /) -> str:
    async with taskraft.Saga() as undo:
        await taskraft.step("charge", effect, "charge")
        undo.on_failure("refund", flaky, "refund", 1)
        await taskraft.sleep("nap", 0.01)
        await taskraft.step("reserve", flaky, "reserve", 1)
        undo.on_failure("release", effect, "release")
        if how == "step":
            return await taskraft.step("ship", refuse_once)
        return await pad.step("ship", -1 if how == "child" else 1)


@task
async def lost(how: str, /) -> str:
    if how != "saga":
        try:
            if how == "child":
                return await pad.step("ship", -1)
            if how == "fan":
                return "".join(await taskraft.fan_out("ship", [pad.call(-1), pad.call(1)], limit=1))
            if how == "signal":
                return await taskraft.wait_signal("shipped", str, timeout=0.01)
            return await StepPolicy(max_attempts=1).step("ship", flaky, "ship", 1)
        except (StepFailed, taskraft.TaskDead, WaitTimeout):
            return await taskraft.step("refund", flaky, "refund", 1)
    async with taskraft.Saga() as undo:
        undo.on_failure("refund", flaky, "refund", 1)
        if not times("check"):  # a cause that no replay finds again
            effect("check")
            raise taskraft.Permanent("no such address")
        return await taskraft.step("ship", effect, "ship")


@task
async def twice() -> None:
    async with taskraft.Saga() as undo:
        for item in "abc":
            await taskraft.step(f"charge {item}", effect, f"charge {item}")
            undo.on_failure("refund", effect, f"refund {item}")


@task
async def unrecordable() -> str:
    try:
        await StepPolicy().step("charge", lambda: object())
    except StepFailed:
        return "invoice"
    return "paid"


@task
async def fallback() -> str:
    try:
        return await taskraft.step("card", flaky, "card", 100)
    except ConnectionError:
        return await taskraft.step("invoice", effect, "invoice")


@task
async def afterwards() -> str:
    try:
        await twice()
    except taskraft.Permanent:
        return await pad.step("apology", 1)
    return ""


def after(name: str) -> None:
    while not times(name):
        time.sleep(0.01)


@task
async def hotel() -> bool:
    async with taskraft.Saga() as undo:
        await taskraft.step("reserve", effect, "reserve")
        undo.on_failure("release", effect, "release")
        return await taskraft.wait_signal("confirm", bool)


@task
async def trip() -> None:
    def ticket() -> None:
        effect("ticket")
        after("print")

    async with taskraft.Saga() as undo:
        await taskraft.step("charge", effect, "charge")
        undo.on_failure("refund", effect, "refund")
        await taskraft.wait_signal("approve")
        await hotel.step("hotel")
        undo.on_failure("check out", effect, "check out")
        await taskraft.step("ticket", ticket)
        undo.on_failure("void", effect, "void")


@task
async def booking(how: str, /) -> None:
    def release() -> None:
        if not times("open"):
            raise (ConnectionError if "policy" in how else taskraft.Permanent)("the desk is closed")
        effect("release")

    async def release_with_policy() -> None:
        await StepPolicy(max_attempts=2, backoff=(0.01, 0.01)).step("call the desk", release)

    async def book() -> None:
        with contextlib.suppress(*[taskraft.Permanent] * ("caught" in how)):
            async with taskraft.Saga() as undo:
                await taskraft.step("charge", effect, "charge")
                undo.on_failure("refund", effect, "refund")
                await taskraft.step("reserve", effect, "reserve")
                undo.on_failure("release", release_with_policy if "policy" in how else release)
                raise taskraft.Permanent("sold out")

    await (taskraft.step("book", book) if "in a step" in how else book())
    await taskraft.step("apologize", effect, "apologize")
    await taskraft.wait_signal("finish")


@task
async def agency(depth: int, /) -> None:
    if depth == 1:
        return await booking.step("booking", "plain")
    async with taskraft.Saga() as undo:
        await taskraft.step("charge", effect, "charge")
        undo.on_failure("refund", effect, "refund")
        await (agency.step("booking", 1) if depth else booking.step("booking", "plain"))


@task
async def digest() -> list[int]:
    events = []
    with contextlib.suppress(WaitTimeout):
        while True:
            events.append(await taskraft.wait_signal("event", int, timeout=0.02))
    return await taskraft.step("mail", asyncio.sleep, 0.04, events)


@task
async def branches() -> None:
    failed = asyncio.Event()

    async def pack() -> None:
        effect("pack")
        await failed.wait()
        await asyncio.sleep(0.05)
        effect("packed")

    def invoice() -> None:
        after("pack")
        effect("invoice")
        raise taskraft.Permanent("no such customer")

    async def deliver() -> None:
        await taskraft.step("pack", pack)
        undo.on_failure("unpack", effect, "unpack")
        await taskraft.step("ship", effect, "ship")

    async with taskraft.Saga() as undo:
        undo.on_failure("refund", effect, "refund")
        try:
            await asyncio.gather(gate.step("courier"), deliver(), StepPolicy().step("invoice", invoice))
        finally:
            failed.set()


@task
async def beside() -> str:
    def charge() -> None:
        effect("charge")
        after("answer")
        effect("charged")

    def check() -> None:
        after("charge")
        effect("check")
        if times("check") == 1:
            raise taskraft.Permanent("no stock")

    await asyncio.gather(taskraft.step("charge", charge), StepPolicy().step("check", check))
    return "ordered"


@task
async def unnoticed() -> None:
    async def pay() -> None:
        await pad.step("charge", 1)
        undo.on_failure("refund", effect, "refund")

    def reserve() -> None:
        after("fail")
        raise taskraft.Permanent("sold out")

    async with taskraft.Saga() as undo:
        await asyncio.gather(pay(), StepPolicy().step("reserve", reserve))


@task
async def late() -> str:
    try:
        return await taskraft.wait_for("limit", gate.step("ship"), 0.05)
    except WaitTimeout:
        got = await taskraft.step("refund", effect, "refund")
    await taskraft.wait_signal("finish")
    return got


@task
async def impatient() -> str:
    await taskraft.wait_any(taskraft.sleep("nap", 0), taskraft.wait_signal("word", timeout=3600))
    try:
        return await taskraft.wait_signal("word", str, timeout=0.01)
    except WaitTimeout:
        return "timed out"


@task
async def counter(total: int, /) -> int:
    more = await taskraft.wait_signal("add", int)
    await taskraft.step("count", effect, f"count {total}")
    if more:
        await taskraft.restart(total + more)
    return total


@task
async def add(n: int, /) -> int:
    return n + sum([before.result() async for before in taskraft.inputs(add)])


@task
async def mourn() -> list[str]:
    return [f"{dead.state} {dead.payload()} {dead.error}" async for dead in taskraft.inputs()]


@task
async def io() -> str:
    async def ask() -> None:
        await asyncio.sleep(0.05)
        await asyncio.to_thread(time.sleep, 0.05)
        await taskraft.step("ask", effect, "ask")

    answer, _ = await asyncio.gather(taskraft.wait_signal("answer", str), ask())
    return answer


@task
async def years(n: int, /) -> None:
    await taskraft.sleep("keep", n * 365 * 86400)


@task
async def full() -> None:
    async with taskraft.Saga() as saga:
        saga.on_failure("refund", effect, "refund")
        for i in range(100):
            await taskraft.step(str(i), lambda name: effect(name) + "x" * 4_000_000, str(i))


@task
async def long(n: int, size: int) -> int:
    def result(i: int) -> str:
        return str(i).ljust(size - 2, "x")

    async def work(i: int) -> str:
        if mark := {n * 3 // 4: "most", n - 1: "last"}.get(i):
            effect(mark)
        return result(i)

    right = 0
    for i in range(n):
        right += await taskraft.step(str(i), work, i) == result(i)
    await taskraft.wait_signal("finish")
    return right


def sell(item: str) -> str:
    if item == "declined":
        raise taskraft.Permanent("declined")
    return effect(item)


@task
async def till() -> list[str]:
    sold: list[str] = []
    while True:
        request = await taskraft.next_request("order", str)
        item = request.value
        if item == "close":
            return sold
        if item == "fail" and not times("repaired"):
            raise taskraft.Permanent("out of order")
        if item == "fail" or (item == "piano" and not times("pianos in stock")):
            await request.reject("not sold")
            continue
        try:
            sold.append(await taskraft.step(item, sell, item))
        except taskraft.Permanent:
            await request.reject("declined")
        else:
            await request.answer()


@task
async def measure() -> list[bool]:
    with contextlib.suppress(WaitTimeout):
        await taskraft.wait_signal("never", timeout=0.001)
    await pad.step("result", 100)
    with contextlib.suppress(taskraft.TaskDead):
        await pad.step("error", -1)
    await taskraft.wait_signal("fill", int)
    told = [taskraft.should_restart()]
    await taskraft.sleep("z", 0)
    told.append(taskraft.should_restart())
    request = await taskraft.next_request("question")
    told.append(taskraft.should_restart())
    await request.answer()
    return [*told, taskraft.should_restart()]
