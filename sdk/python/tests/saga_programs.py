"""Random handlers with caught errors, sagas, races and requests, and the ledger of their effects.

The ledger is a file, so that it outlasts a killed worker.
"""

import asyncio
import contextlib
import itertools
import os
import random
import signal
import threading
from collections import Counter
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import taskraft
from taskraft._worker.attempt import current
from taskraft.testing.history import History

Part = Callable[[], Awaitable[Any]]

BROKEN = "the desk is closed"  # the error of a compensation in a trial that is not healed yet

define = taskraft.task(queue="generated", backoff=(0.01, 0.01), max_attempts=5)
cancelling = threading.Lock()  # is held from the loss of an inline attempt until its task is cancelled


@dataclass
class Trial:
    """One run of a program."""

    seed: int
    ledger: str
    cancel_at: int = -1  # the position at which the task is cancelled
    kill_at: int = -1  # the position at which its worker is killed
    cut_off_at: int = -1  # the position at which an inline attempt is lost, and its task is cancelled. Each step then fails once
    has_kills: bool = False  # this or another task may kill the worker
    is_inline: bool = True  # then no child task is running when its call is cancelled
    is_long: bool = False  # its history is so long that workers keep its handler
    has_broken_undos: bool = False  # whether some compensations fail permanently until the ledger has the line "healed"
    heal_at: int = -1  # the position at which that line is written

    def lines(self) -> list[str]:
        return Path(self.ledger).read_text().splitlines()

    def write(self, line: str) -> None:
        with open(self.ledger, "a") as file:
            print(line, file=file)

    def pass_position(self, task: int) -> None:
        """Is called before and after each effect, and while the task waits for a signal."""
        lines = self.lines()
        position = lines.count("position")
        self.write("position")
        if position == self.cut_off_at:
            with cancelling:
                if _lose_attempt(task):
                    self.write("cut off")
                    _cancel(task)
        if position == self.heal_at:
            self.write("healed")
        if position == self.cancel_at:
            _cancel(task)
        if position == self.kill_at:
            os.kill(os.getpid(), signal.SIGKILL)

    def effect(self, task: int, line: str, fails_once: bool = False) -> None:
        self.pass_position(task)
        is_repeat = self.cut_off_at >= 0 and "cut_off" in taskraft.attempt().assignment
        if (fails_once or is_repeat) and f"outage {line}" not in self.lines():
            self.write(f"outage {line}")
            raise ConnectionError("a brief outage")
        self.write(line)
        self.pass_position(task)


def _cancel(task: int) -> None:
    with ThreadPoolExecutor(1) as thread:  # the cancellation would interrupt a call on the step's own thread
        thread.submit(taskraft.client().task(task).cancel_sync).result()


def _lose_attempt(task: int) -> bool:
    """Keeps the running attempt of a task from recording anything more. False: it has none."""
    attempt = current.get(None)
    if attempt is None or attempt.task != task:
        return False
    attempt._history = History()
    attempt.stop("lost")
    return True


@define
def child_effect(trial: Trial, parent: int, name: str) -> None:
    trial.effect(parent, f"do {name}")


@dataclass
class Completed:
    """The result of a saga that has succeeded. A saga that awaits it adds compensations for these effects."""

    names: list[str]


class Program:
    """One handler. Its sagas have no options, and add each compensation after its step, as the guide does.

    For a child task that may be running when it is cancelled, they add it before the call, as the guide advises.
    """

    def __init__(self, trial: Trial) -> None:
        self.sagas: list[list[str]] = []  # the effects of each, in order
        self.payments: list[tuple[str, str]] = []  # of which only one may happen
        self.running_children: set[str] = set()  # effects that may come after their calls were cancelled
        self._trial, self._random = trial, random.Random(trial.seed)
        self._names = (f"n{i}" for i in itertools.count())
        parts = [self._part(2) for _ in range(2)]
        if trial.is_long:
            parts.insert(0, lambda: asyncio.gather(*(taskraft.step(f"filler {i}", asyncio.sleep, 0) for i in range(25))))
        self.run: Part = lambda: _in_turn(parts)

    def _part(self, depth: int) -> Part:
        forms = [self._saga, self._saga, self._fallback]
        if depth:
            forms += [self._race, self._race, self._side_by_side, self._entity, self._left_behind]
        return self._random.choice(forms)(max(depth - 1, 0))

    def _do(self, name: str, fails_once: bool = False) -> Part:
        trial, kind = self._trial, self._random.choice(["thread", "thread", "coroutine", "child"])

        def on_thread() -> None:
            trial.effect(taskraft.attempt().task, f"do {name}", fails_once)

        async def on_loop() -> None:
            await asyncio.sleep(0)
            on_thread()

        if kind == "child" and not fails_once:
            if not trial.is_inline:
                self.running_children.add(name)
            return lambda: child_effect.step(name, trial, taskraft.attempt().task, name)
        return lambda: taskraft.step(name, on_loop if kind == "coroutine" else on_thread)

    def _wait(self) -> Part:
        name = next(self._names)
        return self._random.choice([lambda: taskraft.sleep(name, 0.01), lambda: taskraft.wait_signal(name)])

    def _saga(self, depth: int) -> Part:
        trial, rng = self._trial, self._random
        names = [next(self._names) for _ in range(rng.randint(1, 3))]
        self.sagas.append(names)
        steps = [self._do(name, fails_once=rng.random() < 0.1) for name in names]
        between = [rng.choice([self._wait, self._wait, lambda: self._part(depth) if depth else None, lambda: None])() for _ in names]
        is_parallel, fails, undo_fails = rng.random() < 0.2, rng.random() < 0.25, rng.random() < 0.1

        def undo(name: str) -> None:
            trial.effect(taskraft.attempt().task, f"undo {name}", undo_fails)

        def add_undo(saga: taskraft.Saga, step: str, name: str) -> None:
            # A separate generator keeps the rest of the program the same for each seed.
            form = random.Random(f"{trial.seed} {step}").choice(["sound", "plain", "policy", "nested", "fallback"])
            if trial.has_broken_undos and form != "sound":
                saga.on_failure(step, _undo_once_healed, trial, step, name, form)
            else:
                saga.on_failure(step, undo, name)

        async def do(saga: taskraft.Saga, i: int) -> None:
            if between[i] is not None and isinstance(inner := await between[i](), Completed):
                for name in inner.names:
                    add_undo(saga, f"undo {name} for {names[0]}", name)
            adds_first = names[i] in self.running_children
            if adds_first:
                add_undo(saga, f"undo {names[i]}", names[i])
            await steps[i]()
            if not adds_first:
                add_undo(saga, f"undo {names[i]}", names[i])

        async def run() -> Completed | None:
            with contextlib.suppress(taskraft.Permanent):
                async with taskraft.Saga() as saga:
                    parts = [lambda i=i: do(saga, i) for i in range(len(names))]
                    await (asyncio.gather(*(part() for part in parts)) if is_parallel else _in_turn(parts))
                    if fails:
                        raise taskraft.Permanent("sold out")
                return Completed(names)
            return None

        return run

    def _fallback(self, _: int) -> Part:
        trial, card, invoice = self._trial, next(self._names), next(self._names)
        self.payments.append((card, invoice))
        form, send_invoice = self._random.choice(["policy", "permanent", "unrecorded"]), self._do(invoice)

        def charge() -> None:
            if f"outage {card}" not in trial.lines():
                trial.write(f"outage {card}")
                raise taskraft.Permanent("declined") if form == "permanent" else ConnectionError("the bank is down")
            trial.effect(taskraft.attempt().task, f"do {card}")

        async def run() -> None:
            try:
                await (taskraft.StepPolicy(max_attempts=1) if form == "policy" else taskraft).step(card, charge)
            except Exception:
                await send_invoice()

        return run

    def _race(self, depth: int) -> Part:
        name, form = next(self._names), self._random.choice(["wait_any", "wait_for", "by hand"])
        first, second = self._part(depth), self._random.choice([self._wait, lambda: self._part(depth)])

        async def by_hand() -> None:
            tasks = [asyncio.ensure_future(first()), asyncio.ensure_future(rival())]
            done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in pending:
                task.cancel()
            for task in done:
                task.result()

        async def wait_for() -> None:
            with contextlib.suppress(taskraft.WaitTimeout):
                await taskraft.wait_for(name, first(), 0.02)

        if form == "wait_for":
            return wait_for
        rival = second()
        return by_hand if form == "by hand" else lambda: taskraft.wait_any(first(), rival())

    def _side_by_side(self, depth: int) -> Part:
        parts, in_group = [self._part(depth), self._part(depth)], self._random.random() < 0.5

        async def group() -> None:
            async with asyncio.TaskGroup() as tasks:
                for part in parts:
                    tasks.create_task(_in_turn([part]))

        return group if in_group else lambda: asyncio.gather(*(part() for part in parts))

    def _entity(self, depth: int) -> Part:
        name, parts = next(self._names), [self._part(depth), self._part(0)]

        async def serve() -> None:
            for part in parts:
                request = await taskraft.next_request(name)
                await part()
                await request.answer()

        return serve

    def _left_behind(self, depth: int) -> Part:
        """The loser of this race is not cancelled, and may still be running when the handler returns."""
        loser, wait = self._saga(depth), self._wait()

        async def run() -> None:
            tasks = [asyncio.ensure_future(loser()), asyncio.ensure_future(wait())]
            for task in (await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED))[0]:
                task.result()

        return run


async def _undo_once_healed(trial: Trial, step: str, name: str, form: str) -> None:
    """Undoes the effect `name` in the compensation `step`, or fails permanently if the trial is not healed yet."""
    policy = taskraft.StepPolicy(max_attempts=2, backoff=(0, 0))

    def undo() -> None:
        if "healed" not in trial.lines():
            raise (taskraft.Permanent if form == "plain" else ConnectionError)(BROKEN)
        trial.effect(taskraft.attempt().task, f"undo {name}")

    if form == "plain":
        await taskraft.step(f"{step} inside", undo)
    elif form == "policy":
        await policy.step(f"{step} inside", undo)
    elif form == "nested":
        await policy.step(f"{step} outside", _undo_once_healed, trial, step, name, "policy")
    else:
        try:
            await policy.step(f"{step} first", undo)
        except taskraft.StepFailed:
            await policy.step(f"{step} fallback", undo)


async def _in_turn(parts: list[Part]) -> None:
    for part in parts:
        await part()


@define
async def generated_on_loop(trial: Trial) -> None:
    await Program(trial).run()


@define
def generated_on_thread(trial: Trial) -> None:
    taskraft.wait_all_sync(_in_turn([Program(trial).run]))


def check_ledger(trial: Trial, record: Any) -> None:
    """Checks that each effect has happened once, and that each saga has either completed or undone all that it did.

    After a kill, a step may run again with the same key, and a compensation may find nothing to undo.
    """
    program, lines = Program(trial), [line for line in trial.lines() if line.startswith(("do ", "undo "))]
    where = f"{trial} is {record.state}: {lines}, with the history {[step.name for step in record.steps]}"
    assert record.state in ("SUCCEEDED", "CANCELLED"), f"{where}: {record.error}"
    assert trial.has_kills or set(Counter(lines).values()) <= {1}, where
    for card, invoice in program.payments:
        assert f"do {card}" not in lines or f"do {invoice}" not in lines, where
    for names in program.sagas:
        done = {name for name in names if f"do {name}" in lines}
        undone = {name for name in names if f"undo {name}" in lines}
        assert (done == set(names) and not undone) or done <= undone, where
        assert trial.has_kills or undone <= done | program.running_children, where
        for name in (done & undone) - program.running_children:
            assert lines[::-1].index(f"undo {name}") < lines[::-1].index(f"do {name}"), where
