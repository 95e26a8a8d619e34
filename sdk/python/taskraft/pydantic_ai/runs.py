"""The agent runs of a handler: the names of their steps, and which recorded run each of them continues.

A run's label, such as "reader-2", is in the names of its steps. Runs are numbered as they start. They can start in
another order in a replay, so a run takes the label of the recorded run that has its input.
"""

from __future__ import annotations

import asyncio
import hashlib
import itertools
import re
import time
import weakref
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from pydantic_ai import RunContext

from .._handler.steps import step_key
from .._workflow.digests import InputCheck
from .._workflow.history import FAILURE, MAX_NAME, RUN
from .._workflow.state import Steps, current
from ..errors import Permanent
from . import notes
from .digests import Digests

CLAIM_TIME = 2.0  # seconds for which a recorded run is reserved for a concurrent run that fits it better

_FIRST_REQUEST = re.compile(r"__model\.request\S* (.+) 1$")
_REMEDY = "give each run a run_id that names its item"


class RecordedRun(NamedTuple):
    """The note "run"."""

    label: str
    branch: str  # the label of the first run of its asyncio task
    exact: int
    timeless: int


@dataclass
class Run:
    """One run of an agent."""

    label: str
    numbered: bool = False  # the application has given it no run_id
    concurrent: bool = False  # it was not started by the handler's main task
    branch: list[str] = field(default_factory=list)  # the labels of the runs of its asyncio task
    record: RecordedRun | None = None  # set once its label is final
    requests: int = 0
    from_earlier_sdk: bool = False  # its latest response is recorded without notes


class Runs:
    """The agent runs in one run of a handler. It must not refer to its Steps, which would then never be freed."""

    def __init__(self, steps: Steps) -> None:
        self._prefix = f"{step_key()}-r{steps.attempt.assignment.get('round', 0)}/"
        self._counts: Counter[str] = Counter()
        self._runs: dict[str, Run] = {}  # by id
        self._branches: weakref.WeakKeyDictionary[Any, list[str]] = weakref.WeakKeyDictionary()  # by asyncio task
        self._claimed: set[str] = set()
        self._unclaimed: dict[str, RecordedRun] = {}
        self._by_digest: defaultdict[tuple[str, str, int], dict[str, RecordedRun]] = defaultdict(dict)  # the same runs
        self._beginnings: dict[str, tuple[str, int]] = {}  # by recorded run: its branch, and its first request in the history
        self._without_notes: set[str] = set()  # the escaped labels of runs of earlier SDKs
        self._doubt_began: float | None = None
        self._checks = InputCheck(), InputCheck()  # for each of the Digests
        self._furthest: Counter[str] = Counter()  # by agent: the highest position of a claimed run
        self._warned: set[str] = set()
        self._read_history(steps)

    def _read_history(self, steps: Steps) -> None:
        for position, step in enumerate(steps.history.steps):
            first = _FIRST_REQUEST.search(step.get("name", ""))
            shortened = len(step.get("name", "")) == MAX_NAME
            if step["kind"] not in (RUN, FAILURE) or not (first or shortened):
                continue
            if note := notes.of_step(steps, step).get("run"):
                recorded = RecordedRun(*note)
                self._unclaimed.setdefault(recorded.label, recorded)
                self._beginnings.setdefault(recorded.label, (recorded.branch, position))
            elif first:
                self._without_notes.add(first[1])
        for recorded in self._unclaimed.values():
            for alike in self._alike(recorded.label, recorded):
                alike[recorded.label] = recorded

    def _alike(self, label: str, digests: Digests | RecordedRun) -> tuple[dict[str, RecordedRun], dict[str, RecordedRun]]:
        """Returns the unclaimed runs of an agent that have the same input, and those that have it apart from timestamps."""
        agent, _ = _split(label)
        return self._by_digest[agent, "exact", digests.exact], self._by_digest[agent, "timeless", digests.timeless]

    def start(self, agent: str) -> str:
        """Returns the id of a new run, which differs between tasks, and after a restart."""
        task = asyncio.current_task()
        label = f"{agent}-{self._count(agent)}"
        branch = self._branches.setdefault(task, [])
        self._runs[self._prefix + label] = Run(label, numbered=True, concurrent=task is not current().replay().root, branch=branch)
        return self._prefix + label

    def of(self, ctx: RunContext[Any]) -> Run:
        """Returns the run of a context."""
        run_id = ctx.run_id or ""
        return self._runs.setdefault(run_id, Run(run_id.removeprefix(self._prefix)))

    async def claim(self, run: Run, digests: Digests) -> None:
        """Gives a numbered run its final label."""
        while run.record is None:
            label, delay = self._choose(run, digests)
            if delay and run.concurrent:
                self._doubt_began = self._doubt_began or time.monotonic()
                if time.monotonic() < self._doubt_began + delay:
                    await asyncio.sleep(CLAIM_TIME / 20)
                    continue
            self._claimed.add(label)
            if recorded := self._unclaimed.pop(label, None):
                for alike in self._alike(label, recorded):
                    del alike[label]
                self._overtake(run, label)
            agent, position = _split(label)
            self._furthest[agent] = max(self._furthest[agent], position)
            run.label = label
            run.branch.append(label)
            run.record = RecordedRun(label, run.branch[0], *digests)

    def _overtake(self, run: Run, label: str) -> None:
        """Stops the replay from waiting for the runs that a sequential run has overtaken, which cannot start before it ends."""
        branch, position = self._beginnings[label]
        displaced_branch, displaced_position = self._beginnings.get(run.label, ("", 0))
        if not run.concurrent and displaced_branch == branch and displaced_position < position:
            steps = current()
            with steps.lock:
                steps.history.skip_to(position)

    def _choose(self, run: Run, digests: Digests) -> tuple[str, float]:
        """Returns the best label for a run, and the seconds for which another run may still have a better claim."""
        own = run.label
        same, similar = self._alike(own, digests)
        if own in same or (_escape(own) in self._without_notes and own not in self._claimed):
            return own, 0
        if same:
            other = next(iter(same.values()))
            # In a loop, a timestamp can have advanced to that of a later run.
            return (own if own in similar and similar[own].branch == other.branch else other.label), 0
        if similar:
            return (own if own in similar else next(iter(similar))), CLAIM_TIME
        agent, position = _split(own)
        # If an earlier run has continued a later recorded run, the items have moved, and this position is another item's.
        if own in self._unclaimed and (run.concurrent or position >= self._furthest[agent]):
            return own, 2 * CLAIM_TIME
        labels = itertools.chain([own], (f"{own}.{n}" for n in itertools.count(1)))
        return next(label for label in labels if label not in self._claimed and label not in self._unclaimed), 0

    async def check(self, run: Run, digests: Digests, recorded: Digests | None) -> None:
        """Warns of a request that has changed, and fails the task if another run has got the answer to it."""
        if recorded is not None and recorded.exact != digests.exact:
            self._warn(run, only_times=recorded.timeless == digests.timeless)
        if run.requests > 1:
            return
        for check, digest, before in zip(self._checks, digests, recorded or (None, None), strict=True):
            if other := check.mixed_up_with(run.label, digest, before):
                problem = f"in this replay, agent run {other!r} has got the answers that are recorded for the request of run {run.label!r}"
                await current().fail(Permanent(f"{problem}: {_REMEDY}"), blocking=False)

    def _warn(self, run: Run, only_times: bool) -> None:
        """Writes each warning once, so that a timestamp does not hide a changed item."""
        if only_times:
            advice = f"only dates or times differ, so read the clock in a step, or {_REMEDY}"
        else:
            advice = f"that may be another item's answer, so compute the items and prompts in a step, or {_REMEDY}"
        if advice not in self._warned:
            self._warned.add(advice)
            problem = f"agent run {run.label!r} makes another request in this replay, and gets the answer to its recorded request"
            current().warn(f"{problem}: {advice}")

    def step_name(self, operation: str, inputs: tuple[object, ...]) -> str:
        """Returns "OPERATION RUN CALL NUMBER". Unfinished tasks have recorded these names, so they must not change.

        Parallel tool calls can start in another order in a replay, so each call counts its own steps.
        """
        parts: list[str | None] = [operation]
        for one in inputs:
            if isinstance(one, RunContext):
                parts += [self.of(one).label, one.tool_call_id]
            elif kind := getattr(one, "event_kind", None):
                parts += [kind, getattr(one, "tool_call_id", None)]
        name = _escape(" ".join(filter(None, parts)))  # the model chooses the ids of calls
        name = f"{name} {self._count(name)}"
        if len(name) > MAX_NAME:
            name = f"{name[: MAX_NAME - 17]}~{hashlib.sha256(name.encode()).hexdigest()[:16]}"
        return name

    def _count(self, name: str) -> int:
        self._counts[name] += 1
        return self._counts[name]


def _split(label: str) -> tuple[str, int]:
    """Returns the agent and the position of a numbered run, such as "reader-2" or "reader-2.1"."""
    agent, _, number = label.rpartition("-")
    return agent, int(number.partition(".")[0])


def _escape(text: str) -> str:
    return text.encode("unicode_escape").decode()


_of_handlers: weakref.WeakKeyDictionary[Steps, Runs] = weakref.WeakKeyDictionary()


def current_runs() -> Runs:
    """Returns the agent runs of the running handler."""
    steps = current()
    if steps not in _of_handlers:
        _of_handlers[steps] = Runs(steps)
    return _of_handlers[steps]
