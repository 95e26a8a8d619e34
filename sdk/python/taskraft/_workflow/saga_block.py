"""The block of a saga: what its branches have started, and whether they may start more."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
from collections.abc import Callable, Coroutine, Iterator
from dataclasses import dataclass
from typing import Any

from .history import Key

Undos = dict[str, "functools.partial[Any]"]  # compensations by name

block_of: contextvars.ContextVar[Block | None] = contextvars.ContextVar("taskraft_saga", default=None)
racers_of: contextvars.ContextVar[tuple[Racer, ...]] = contextvars.ContextVar("taskraft_race", default=())


class Compensating(asyncio.CancelledError):
    """Ends a branch that tries to continue in a saga that has failed, or in a task that was cancelled."""


@dataclass(eq=False)
class Racer:
    """One of the arguments of a wait_any."""

    has_lost: bool = False


class Block:
    """One run of a saga's block. It also holds the waits and compensations of unfinished inner sagas."""

    def __init__(self, outer: Block | None, compensate: Callable[[bool], Coroutine[Any, Any, None]]) -> None:
        self.outer = outer
        self.compensate = compensate  # for a block that was cancelled or left behind. Its argument is blocking.
        self.stopped = False  # in a replay, as soon as its marker is found
        self.is_compensating = False  # this run has got to the point at which it stops
        self.is_cancelled = False  # it must not complete, but its inner sagas can still compensate
        self.is_draining = False  # it is about to be cancelled, or a final error is leaving the event loop of a `def` handler
        self.has_lost_race = False  # wait_any cancels its owner, because another argument has won
        self.has_skipped_work = False  # it has skipped a value or a reply that no run had got to when the task was cancelled
        self.waits: set[Key] = set()
        self.undos: Undos = {}
        self.recorded: str | None = None  # the error for which an earlier attempt began to compensate
        self.marker_position: int | None = None  # of the step that has recorded that error
        self.pending_results = 0  # of steps that run, and of recorded steps and calls that a branch is about to get
        self.running_steps = 0  # those of pending_results that are not recorded yet
        self.owner: asyncio.Task[Any] | None = None  # that has entered it. None: a thread has.
        self.earlier_cancels = 0  # of the owner, which it had caught before it entered
        self.context = contextvars.Context()  # around the block
        self.compensation: asyncio.Task[None] | None = None  # runs compensate

    def outwards(self) -> Iterator[Block]:
        """Yields this block and those around it."""
        block: Block | None = self
        while block is not None:
            yield block
            block = block.outer

    def contains(self, other: Block) -> bool:
        """Reports whether another block is nested in this one, at any depth."""
        return other is not self and self in other.outwards()

    @property
    def closed(self) -> bool:
        """Whether no step or wait may start here."""
        return any(block.stopped for block in self.outwards())

    @property
    def is_ending(self) -> bool:
        """Whether it only waits for the results of its steps."""
        return any(block.stopped or block.is_draining for block in self.outwards())

    @property
    def takes_no_signals(self) -> bool:
        """Whether it is about to be cancelled, and has to leave signals for later waits."""
        return any(block.is_draining and block.is_cancelled for block in self.outwards())

    @property
    def is_leaving(self) -> bool:
        """Whether the asyncio task that has entered it is being cancelled."""
        return self.is_cancelled or (self.owner is not None and self.owner.cancelling() > self.earlier_cancels)

    def surrounds_lost_race(self) -> bool:
        """Reports whether the running branch has lost a wait_any that began inside this block."""
        around = self.context.get(racers_of, ())
        return any(racer.has_lost and racer not in around for racer in racers_of.get())

    @property
    def note(self) -> str:
        """What the name of its marker says."""
        depth = len(list(self.outwards()))
        return "compensating" if depth == 1 else f"compensating {depth}"

    def forget(self, name: str) -> None:
        """Drops a compensation that has run, or is not needed."""
        for block in self.outwards():
            block.undos.pop(name, None)


def awaiting_result(is_running_step: bool = False) -> contextlib.AbstractContextManager[None]:
    """Surrounds the wait for a result that is sure to come, after which the branch may add a compensation."""
    block = block_of.get()
    return _OUTSIDE if block is None else _counted(block, is_running_step)


_OUTSIDE = contextlib.nullcontext()


@contextlib.contextmanager
def _counted(block: Block, is_running_step: bool) -> Iterator[None]:
    for each in block.outwards():
        each.pending_results += 1
        each.running_steps += is_running_step
    try:
        yield
    finally:
        for each in block.outwards():
            each.pending_results -= 1
            each.running_steps -= is_running_step
