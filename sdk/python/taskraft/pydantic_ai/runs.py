"""Tracks the agent runs of a handler: names their steps, and matches each run to a run in the history.

An agent run is one call such as `agent.run()`. Its label, such as "reader-2", is part of the names of its steps. Runs
are numbered in the order in which they start. That order can differ in a replay, so each run claims the label of the
recorded run that had the same input.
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

# In a replay, a concurrent agent run without an exact match in the history waits up to this many seconds before it
# takes a similar recorded run. Another run that matches better may start in the meantime.
CLAIM_TIME = 2.0

_FIRST_REQUEST_PATTERN = re.compile(r"__model\.request\S* (.+) 1$")
_REMEDY = "give each run a run_id that names its item"


class RecordedRun(NamedTuple):
    """The data that the history stores about an agent run, so that a replay can recognize the run.

    `exact` is a digest of the run's input, and `timeless` is a digest of that input without its timestamps.
    """

    label: str
    branch: str  # the label of the first agent run in the same asyncio task
    exact: int
    timeless: int


@dataclass
class Run:
    """One run of an agent."""

    label: str
    numbered: bool = False  # whether the run has a generated id, because the application has passed no run_id
    concurrent: bool = False  # whether an asyncio task other than the handler's main task has started the run
    branch: list[str] = field(default_factory=list)  # the labels of all agent runs in the same asyncio task
    # The data that identifies this run in the history. It is None until `Runs.claim` has chosen the run's final label.
    record: RecordedRun | None = None
    requests: int = 0
    # Whether the run's latest response was recorded without notes, by an earlier SDK version.
    from_earlier_sdk: bool = False


class Runs:
    """The agent runs in one run of a handler.

    This object must not refer to the handler's Steps. They are its key in a weak dictionary, and would never be freed.
    """

    def __init__(self, steps: Steps) -> None:
        self._prefix = f"{step_key()}-r{steps.attempt.assignment.get('round', 0)}/"
        self._counts: Counter[str] = Counter()
        self._runs: dict[str, Run] = {}  # the runs by their ids
        # For each asyncio task, the labels of its runs.
        self._branches: weakref.WeakKeyDictionary[Any, list[str]] = weakref.WeakKeyDictionary()
        self._claimed: set[str] = set()
        self._unclaimed: dict[str, RecordedRun] = {}
        # The recorded runs that this replay has not matched yet, indexed by agent, kind of digest, and digest.
        self._by_digest: defaultdict[tuple[str, str, int], dict[str, RecordedRun]] = defaultdict(dict)
        # Where each recorded run started, by the run's label. The entry has the label of the first run in the same
        # asyncio task, and the history position of the run's first request.
        self._recorded_starts: dict[str, tuple[str, int]] = {}
        self._without_notes: set[str] = set()  # the escaped labels of the runs that earlier SDK versions have recorded
        self._claim_wait_start: float | None = None
        # These checks detect runs that have swapped their recorded responses. The first check compares complete inputs,
        # and the second ignores timestamps.
        self._checks = InputCheck(), InputCheck()
        self._furthest: Counter[str] = Counter()  # For each agent, the highest number in a claimed label.
        self._warned: set[str] = set()
        self._read_history(steps)

    def _read_history(self, steps: Steps) -> None:
        for position, step in enumerate(steps.history.steps):
            first = _FIRST_REQUEST_PATTERN.search(step.get("name", ""))
            shortened = len(step.get("name", "")) == MAX_NAME
            if step["kind"] not in (RUN, FAILURE) or not (first or shortened):
                continue
            if note := notes.of_step(steps, step).get("run"):
                recorded = RecordedRun(*note)
                self._unclaimed.setdefault(recorded.label, recorded)
                self._recorded_starts.setdefault(recorded.label, (recorded.branch, position))
            elif first:
                self._without_notes.add(first[1])
        for recorded in self._unclaimed.values():
            for matching in self._matching_runs(recorded.label, recorded):
                matching[recorded.label] = recorded

    def _matching_runs(self, label: str, digests: Digests | RecordedRun) -> tuple[dict[str, RecordedRun], dict[str, RecordedRun]]:
        """Finds an agent's recorded runs that have this input, among the runs that the replay has not matched yet.

        The first group has exactly this input, and the second group has this input except for timestamps.
        """
        agent, _ = _split_label(label)
        return self._by_digest[agent, "exact", digests.exact], self._by_digest[agent, "timeless", digests.timeless]

    def start(self, agent: str) -> str:
        """Registers a new run of an agent, and returns its id. Ids differ between tasks, and after a workflow's restart."""
        task = asyncio.current_task()
        label = f"{agent}-{self._count(agent)}"
        branch = self._branches.setdefault(task, [])
        self._runs[self._prefix + label] = Run(label, numbered=True, concurrent=task is not current().replay().root, branch=branch)
        return self._prefix + label

    def of(self, ctx: RunContext[Any]) -> Run:
        """Returns the Run that a RunContext belongs to, and registers the run if it is new."""
        run_id = ctx.run_id or ""
        return self._runs.setdefault(run_id, Run(run_id.removeprefix(self._prefix)))

    async def claim(self, run: Run, digests: Digests) -> None:
        """Matches an agent run to the recorded run with the same input, so that a replay gets the right responses.

        The run takes over the recorded run's label, such as "reader-2". Without an exact match, the run may take a
        recorded run that differs only in timestamps, or that has the same number. Otherwise it gets an unused label.
        This applies only to runs for which the application has passed no run_id.
        """
        while run.record is None:
            label, delay = self._choose_label(run, digests)
            if delay and run.concurrent:
                self._claim_wait_start = self._claim_wait_start or time.monotonic()
                if time.monotonic() < self._claim_wait_start + delay:
                    await asyncio.sleep(CLAIM_TIME / 20)
                    continue
            self._claimed.add(label)
            if recorded := self._unclaimed.pop(label, None):
                for matching in self._matching_runs(label, recorded):
                    del matching[label]
                self._skip_overtaken_runs(run, label)
            agent, position = _split_label(label)
            self._furthest[agent] = max(self._furthest[agent], position)
            run.label = label
            run.branch.append(label)
            run.record = RecordedRun(label, run.branch[0], *digests)

    def _skip_overtaken_runs(self, run: Run, label: str) -> None:
        """Keeps a replay from stalling when sequential agent runs start in a different order than the history has.

        For example, the replay's first run may match the recorded run "reader-3". The replay would normally wait for
        the steps of "reader-1" and "reader-2". Those runs cannot start until the current run finishes, so the replay
        skips ahead.
        """
        branch, position = self._recorded_starts[label]
        displaced_branch, displaced_position = self._recorded_starts.get(run.label, ("", 0))
        if not run.concurrent and displaced_branch == branch and displaced_position < position:
            steps = current()
            with steps.lock:
                steps.history.skip_to(position)

    def _choose_label(self, run: Run, digests: Digests) -> tuple[str, float]:
        """Chooses the recorded run that best matches a run's input, or else an unused label.

        Returns the label and a delay in seconds. The delay is positive if the match is inexact, so that a concurrent
        run with a better match can take the label first.
        """
        own = run.label
        same, similar = self._matching_runs(own, digests)
        if own in same or (_escape(own) in self._without_notes and own not in self._claimed):
            return own, 0
        if same:
            other = next(iter(same.values()))
            # In a loop, the timestamp in the input may have advanced to the timestamp of a later recorded run.
            return (own if own in similar and similar[own].branch == other.branch else other.label), 0
        if similar:
            return (own if own in similar else next(iter(similar))), CLAIM_TIME
        agent, position = _split_label(own)
        # Fall back to the recorded run with the same number. But if an earlier sequential run has claimed a later
        # number, the items have shifted, and this number belongs to another item.
        if own in self._unclaimed and (run.concurrent or position >= self._furthest[agent]):
            return own, 2 * CLAIM_TIME
        labels = itertools.chain([own], (f"{own}.{n}" for n in itertools.count(1)))
        return next(label for label in labels if label not in self._claimed and label not in self._unclaimed), 0

    async def check(self, run: Run, digests: Digests, recorded: Digests | None) -> None:
        """Warns if a request differs from its recorded request.

        Fails the task permanently if the replay has mixed up two agent runs, so that one run has received the other
        run's responses.
        """
        if recorded is not None and recorded.exact != digests.exact:
            self._warn(run, only_times=recorded.timeless == digests.timeless)
        if run.requests > 1:
            return
        for check, digest, before in zip(self._checks, digests, recorded or (None, None), strict=True):
            if other := check.mixed_up_with(run.label, digest, before):
                problem = f"in this replay, agent run {other!r} has got the answers that are recorded for the request of run {run.label!r}"
                await current().fail(Permanent(f"{problem}: {_REMEDY}"), blocking=False)

    def _warn(self, run: Run, only_times: bool) -> None:
        """Warns of a changed request.

        There is one warning for changed timestamps, and one for any other change. Each is logged once, so the first
        cannot suppress the more serious second.
        """
        if only_times:
            advice = f"only dates or times differ, so read the clock in a step, or {_REMEDY}"
        else:
            advice = f"that may be another item's answer, so compute the items and prompts in a step, or {_REMEDY}"
        if advice not in self._warned:
            self._warned.add(advice)
            problem = f"agent run {run.label!r} makes another request in this replay, and gets the answer to its recorded request"
            current().warn(f"{problem}: {advice}")

    def step_name(self, operation: str, inputs: tuple[object, ...]) -> str:
        """Returns the name of the next step of an operation, in the form "OPERATION RUN CALL NUMBER".

        The histories of unfinished tasks contain these names, so the form must not change. Parallel tool calls can
        start in a different order in a replay, so each tool call numbers its steps separately.
        """
        parts: list[str | None] = [operation]
        for one in inputs:
            if isinstance(one, RunContext):
                parts += [self.of(one).label, one.tool_call_id]
            elif kind := getattr(one, "event_kind", None):
                parts += [kind, getattr(one, "tool_call_id", None)]
        # Escape the name, because the model chooses the ids of tool calls.
        name = _escape(" ".join(filter(None, parts)))
        name = f"{name} {self._count(name)}"
        if len(name) > MAX_NAME:
            name = f"{name[: MAX_NAME - 17]}~{hashlib.sha256(name.encode()).hexdigest()[:16]}"
        return name

    def _count(self, name: str) -> int:
        self._counts[name] += 1
        return self._counts[name]


def _split_label(label: str) -> tuple[str, int]:
    """Returns the agent's name and the run's number from a label such as "reader-2" or "reader-2.1"."""
    agent, _, number = label.rpartition("-")
    return agent, int(number.partition(".")[0])


def _escape(text: str) -> str:
    return text.encode("unicode_escape").decode()


_runs_by_handler: weakref.WeakKeyDictionary[Steps, Runs] = weakref.WeakKeyDictionary()


def current_runs() -> Runs:
    """Returns the agent runs of the running handler."""
    steps = current()
    if steps not in _runs_by_handler:
        _runs_by_handler[steps] = Runs(steps)
    return _runs_by_handler[steps]
