"""Random workflow handlers, made of the forms that asyncio programs use."""

import asyncio
import contextlib
import itertools
import random
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import taskraft

Part = Callable[[], Awaitable[Any]]


class Declined(Exception):
    def __init__(self, order: str) -> None:
        super().__init__(f"{order} is declined")
        self.order = order


async def sequence(parts: list[Part]) -> Any:
    return [await part() for part in parts]


async def gather(parts: list[Part]) -> Any:
    return await asyncio.gather(*(part() for part in parts))


async def race(parts: list[Part]) -> Any:
    return await taskraft.wait_any(*(part() for part in parts))


async def abandon_losers(parts: list[Part]) -> Any:
    tasks = [asyncio.ensure_future(part()) for part in parts]
    await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    return [task.result() if task.done() else None for task in tasks]


async def background(parts: list[Part]) -> Any:
    tasks = [asyncio.ensure_future(part()) for part in parts[1:]]
    await asyncio.wait([first := asyncio.ensure_future(parts[0]()), *tasks], return_when=asyncio.FIRST_COMPLETED)
    return [await first, [task.done() for task in tasks]]


async def generator(parts: list[Part]) -> Any:
    queue: asyncio.Queue[Any] = asyncio.Queue()

    async def produce(part: Part) -> None:
        await queue.put(await part())

    async def stream() -> AsyncIterator[Any]:
        for _ in [asyncio.create_task(produce(part)) for part in parts]:
            yield await queue.get()

    return [item async for item in stream()]


async def future(parts: list[Part]) -> Any:
    first = asyncio.get_running_loop().create_future()
    for part in parts:
        asyncio.ensure_future(part()).add_done_callback(
            lambda task: task.cancelled() or task.exception() or first.done() or first.set_result(task.result())
        )
    return await first


async def semaphore(parts: list[Part]) -> Any:
    turns, order = asyncio.Semaphore(len(parts) - 1), []

    async def limited(part: Part) -> None:
        async with turns:
            order.append(await part())

    await asyncio.gather(*map(limited, parts))
    return order


async def helper(part: Part, depth: int) -> Any:
    async with contextlib.AsyncExitStack():
        return await (helper(part, depth - 1) if depth else part())


FORMS = [sequence, gather, race, abandon_losers, background, generator, future, semaphore]


class Program:
    """One handler. If it is timed, each branch begins with a wait, so only the waits decide its races."""

    def __init__(self, seed: int, timed: bool, forms: list[Any]) -> None:
        self.effects: list[str] = []
        self.rejected: set[str] = set()  # the requests whose rejections the masters have
        self.in_helpers = False  # each wait is inside helper functions
        self.io = 0  # branches that do I/O outside steps
        self._random, self._timed, self._forms = random.Random(seed), timed, forms
        self._names = (f"n{i}" for i in itertools.count())
        parts = [self._form(2), self._wait(), self._step()]
        self.run: Part = lambda: sequence(parts)

    def _form(self, depth: int) -> Part:
        form = self._random.choice(self._forms)
        parts = [self._branch(depth - 1) for _ in range(self._random.randint(2, 3))]
        return lambda: form(parts)

    def _branch(self, depth: int) -> Part:
        parts = [self._wait()] if self._timed or self._random.random() < 0.5 else []
        if not parts or self._random.random() < 0.8:
            parts.append(self._form(depth) if depth and self._random.random() < 0.6 else self._step())
        return lambda: sequence(parts)

    def _step(self) -> Part:
        name, turns, kind = next(self._names), self._random.randrange(8), self._random.randrange(6)

        async def effect() -> str:
            for _ in range(turns):
                await asyncio.sleep(0)
            self.effects.append(name)
            if kind == 0:
                raise taskraft.Permanent("declined")
            return name

        async def step() -> Any:
            try:
                if kind == 1:
                    return await taskraft.step(f"around {name}", taskraft.step, name, effect)
                return await taskraft.StepPolicy().step(name, effect)
            except taskraft.StepFailed as e:
                return e.error

        return step

    async def _serve(self, name: str, fails: bool, cleans_up: bool, has_policy: bool) -> Any:
        """Rejects a request, perhaps after a step has failed that would succeed after the rejection."""

        async def charge() -> None:
            if name not in self.rejected:
                raise Declined(name) if has_policy else taskraft.Permanent(f"{name} is declined")
            self.effects.append(f"charged for the rejected {name}")

        async def clean_up() -> None:
            self.effects.append(f"after {name}")

        request = await taskraft.next_request(name)
        reason = "no"
        try:
            if fails:
                await (taskraft.StepPolicy(max_attempts=1) if has_policy else taskraft).step(f"charge {name}", charge)
                return await request.answer()
        except taskraft.Permanent as e:
            reason = f"{type(e).__name__}: {e}"
            if cleans_up:
                await taskraft.step(f"after {name}", clean_up)
        await request.reject(reason)
        return reason

    def _wait(self) -> Part:
        name, kind, io = next(self._names), self._random.randrange(7), self._timed and self._random.random() < 0.15
        has_policy = kind > 4 and self._random.random() < 0.5

        async def wait() -> Any:
            if io:
                self.io += 1
                try:
                    await asyncio.sleep(0.001)
                finally:
                    self.io -= 1
            if kind >= 4:
                return await self._serve(name, fails=kind > 4 and self._timed, cleans_up=kind == 6, has_policy=has_policy)
            if kind == 0:
                return await taskraft.sleep(name, 1)
            if kind == 1:
                return await taskraft.wait_signal(name)
            if kind == 2:
                return await taskraft.call("child").step(name)
            return await taskraft.fan_out(name, [taskraft.call("child")] * 2)

        return lambda: helper(wait, depth=2) if self.in_helpers else wait()
