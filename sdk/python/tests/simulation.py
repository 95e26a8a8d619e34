"""Runs generated handlers against simulated masters, and kills them at every request."""

import asyncio
import base64
import contextvars
import functools
import json
import random
from collections import Counter
from concurrent.futures import Future
from typing import Any
from unittest import mock

import taskraft
from programs import FORMS, Program
from taskraft._worker import handler
from taskraft._workflow.allowance import Allowance
from taskraft._workflow.history import CALL, FAILURE, RUN, SIGNAL, Json, Key, key_of, park_of
from taskraft._workflow.idle import Activity
from taskraft._workflow.replay_errors import ANSWERED, REJECTED


class Masters:
    """One task's history. Each wait takes a time of its own, which passes only while the task is suspended."""

    def __init__(self, seed: int, at_once: int) -> None:
        self.steps: list[Json] = []
        self.open: dict[Key, Json] = {}
        self._seed, self._at_once = seed, at_once
        self._clock, self._entries = 0.0, 0

    def _time(self) -> str:
        self._entries += 1
        return f"2027-01-01T00:00:00.{self._entries:09}Z"

    def add(self, step: Json) -> None:
        assert key_of(step) not in map(key_of, self.steps), f"{step} is recorded twice"
        self.steps.append({**step, "time": self._time()})

    def reply(self, done: Json) -> None:
        request = next(step for step in self.steps if step.get("request_id") == done["answers"])
        outcome = {"outcome": REJECTED if "error" in done else ANSWERED, "outcome_binding": done.get("binding", False)}
        self.steps[self.steps.index(request)] = {**outcome, **request, "answered": True}

    def change(self, waits: Json) -> None:
        for key in map(key_of, waits.get("cancel", ())):
            if (wait := self.open.pop(key, None)) and key[0] == CALL:
                self.add({**wait, "error": "CANCELLED: by its caller"})
        since = self._time()
        for park in waits["start"]:
            key = key_of(park)
            takes = 0 if park.get("patience") == "0s" else random.Random(f"{self._seed} {key}").random()
            wait = {**park_of(key), "input_digest": park.get("input_digest", 0)}
            self.open.setdefault(key, {**wait, "task": "2", "since": since, "due": self._clock + takes})

    def pass_time(self) -> None:
        assert self.open, "the task is suspended for nothing"
        for wait in sorted(self.open.values(), key=lambda wait: wait["due"])[: self._at_once]:
            self._clock = self.open.pop(key_of(wait))["due"]
            if wait["kind"] == SIGNAL:
                wait["request_id"] = wait["name"]
            self.add({**wait, "result": base64.b64encode(json.dumps(wait["name"]).encode()).decode()})


class Run:
    """One task from its submit to its result. Unless it is kept, each end of a wait causes a replay."""

    def __init__(self, program: Program, masters: Masters, kept: bool, kill_at: int = -1, drops: random.Random | None = None) -> None:
        self.drops = drops  # decides which kept handlers are dropped, even in the middle of their I/O
        self.second_run = False
        self.can_keep = True
        self.attempts = 0
        self.program, self.masters, self.kept, self.kill_at = program, masters, kept, kill_at
        self.points = 0  # at which it could have been killed
        self.unrecorded: Counter[str] = Counter()  # the effects that the kill has kept from being recorded
        self.output = b""

    def assignment(self, known: int = 0) -> Json:
        history = {"steps": self.masters.steps[known:], "waits": list(self.masters.open.values()), "second_run": self.second_run}
        self.second_run = False
        self.attempts += 1
        return {"task": "1", "fence": "1", "payload": "e30=", **history, **({"keep": "10s"} if self.kept else {})}

    async def result(self) -> Any:
        async def function() -> Any:
            return await self.program.run()

        task, others = taskraft.Task(function, "generated", False, {}), asyncio.all_tasks()
        self.program.effects.clear()
        self.program.rejected = {step["name"] for step in self.masters.steps if step.get("outcome") == REJECTED}
        while True:
            attempt = Simulated(self)
            running = contextvars.Context().run(asyncio.create_task, handler.run_async(task, attempt))
            attempt.on_stop(functools.partial(running.get_loop().call_soon, running.cancel))
            assert (await asyncio.wait([running], timeout=30))[0], "the handler hangs"
            while left := asyncio.all_tasks() - others:
                for one in left:
                    one.cancel()
                await asyncio.gather(*left, return_exceptions=True)
            to, body = running.result()
            if attempt.dies():
                recorded = Counter(step["name"] for step in self.masters.steps)
                self.unrecorded = Counter(self.program.effects) - recorded
            elif to == "completions":
                assert not [effect for effect in self.program.effects if "rejected" in effect]
                assert b"not asked for" not in self.output
                assert b"another input" not in self.output
                return json.loads(base64.b64decode(body.get("result", "")) or "null")
            elif not attempt.steps.suspension.discarded:
                assert "error" not in body, body["error"]
                self.masters.change(body["suspend"])
                self.masters.pass_time()


class Simulated(taskraft.Attempt):
    """An attempt whose worker can die before and after each request."""

    def __init__(self, run: Run) -> None:
        super().__init__(run.assignment())
        self._run, self._known, self._dead, self._woken = run, len(run.masters.steps), False, False

    def dies(self) -> bool:
        if self._run.points == self._run.kill_at:
            self._dead = True
            asyncio.get_running_loop().call_soon(self.stop, "lost")
        self._run.points += 1
        return self._dead

    def record(self, step: Json) -> Future[str]:
        answer: Future[str] = Future()
        if step.get("resume"):
            self._woken = True
        elif step.get("ask") != "level" and not self.dies():
            if "ask" in step:
                self._run.masters.change(step)
            elif "answers" in step:
                self._run.masters.reply(step)
                self._run.program.rejected.add(step["name"])
            else:
                self._run.masters.add({"kind": FAILURE if "error" in step else RUN, **step})
            self.dies()
        outcome = "STEP_VOID" if self._dead else "STEP_RECORDED"
        answer.set_result(json.dumps({"level": 7, "outcome": outcome}) if "ask" in step else outcome)
        return answer

    def _write(self, data: bytes, stderr: bool) -> None:
        self._run.output += data

    def _can_keep(self) -> bool:
        return self._run.can_keep

    def _keep(self, suspend: Json) -> bool:
        if not self.dies():
            self._run.masters.change(suspend)
            asyncio.get_running_loop().call_soon(self._wake, context=contextvars.Context())
        return True

    def _wake(self) -> None:
        run, suspension = self._run, self.steps.suspension
        if run.drops and not suspension.allowance.second_run and run.drops.random() < 0.4:
            run.second_run = "cut_off" in suspension.drop_report(expired=False)
            suspension.discard()
            if not run.second_run:
                run.masters.pass_time()
            return
        if run.program.io or self.steps.replay().result_holds:
            asyncio.get_running_loop().call_later(0.001, self._wake)
            return
        if not self._woken:
            run.masters.pass_time()
        if not self.dies() and (run.kept or self._woken):
            self._follow(run.assignment(self._known))
            self._known, self._woken = len(run.masters.steps), False
            self.steps.suspension.resume(self.assignment)
        else:
            self.steps.suspension.discard()


async def outcome(run: Run) -> Any:
    result = await run.result()
    cancelled = {step["name"] for step in run.masters.steps if step["kind"] == CALL and "error" in step}
    return result, Counter(run.program.effects) - run.unrecorded, cancelled


async def check_four_ways(seed: int, forms: list[Any] = FORMS) -> None:
    """It makes no difference whether a handler is kept or dropped, or where its waits are."""
    program = Program(seed, True, forms)

    def time_in_slot(self: Allowance, activity: Activity) -> float:
        """Lets the time in a slot pass at once, unless there is real I/O."""
        return in_slot(self, activity) if program.io else 0

    in_slot = Allowance.in_slot
    outcomes = {}
    for way in ("always kept", "never kept", "dropped at random", "in helpers"):
        drops = random.Random(seed) if way == "dropped at random" else None
        run = Run(program, Masters(seed, 1), kept=way in ("always kept", "dropped at random"), drops=drops)
        run.can_keep = way != "never kept"
        program.in_helpers = way == "in helpers"
        with mock.patch.object(Allowance, "in_slot", time_in_slot):
            outcomes[way] = await outcome(run)
        assert outcomes[way] == outcomes["always kept"], f"seed {seed}, {way}"
        waits = len(run.masters.open) + sum("since" in step for step in run.masters.steps)
        assert run.attempts <= 1 + 3 * waits, f"seed {seed}, {way}"  # to start it after I/O, a second run, and its end


async def check_kills(seed: int, forms: list[Any] = FORMS) -> None:
    """Results, effects and cancelled children are those of an undisturbed run, wherever the worker dies."""
    program = Program(seed, True, forms)
    want = await outcome(Run(program, Masters(seed, 1), kept=True))
    assert set(want[1].values()) == {1}, f"seed {seed}"
    for kept in (False, True):
        calm = Run(program, Masters(seed, 1), kept)
        assert await outcome(calm) == want, f"seed {seed}, kept {kept}"
        for point in range(calm.points):
            got = await outcome(Run(program, Masters(seed, 1), kept, point))
            assert got == want, f"seed {seed}, kept {kept}, killed at {point}: got {got}, want {want}"


async def check_replay(seed: int, forms: list[Any] = FORMS) -> None:
    """Where steps race and waits end together, a replay still decides as the first run did."""
    program = Program(seed, False, forms)
    for kept in (False, True):
        masters = Masters(seed, 3)
        want = await Run(program, masters, kept).result()
        got = await Run(program, masters, kept).result()
        assert got == want, f"seed {seed}, kept {kept}: got {got}, want {want}"
