"""Holds the state of a saga's block: the work that its branches have started, and whether they may start more.

A block is the body of a `with Saga()` or `async with Saga()` statement.
"""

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

# The innermost saga that the running code is inside.
block_of: contextvars.ContextVar[Block | None] = contextvars.ContextVar("taskraft_saga", default=None)
# A Racer for each argument of `wait_any` in which the running code executes, outermost first.
racers_of: contextvars.ContextVar[tuple[Racer, ...]] = contextvars.ContextVar("taskraft_race", default=())


class Compensating(asyncio.CancelledError):
    """Ends a branch that tries to continue in a saga that has failed, or in a task that was cancelled."""


@dataclass(eq=False)
class Racer:
    """One argument of a `wait_any` call."""

    has_lost: bool = False


class Block:
    """One execution of a saga's block. It also holds the waits and compensations of its unfinished inner sagas."""

    def __init__(self, outer: Block | None, compensate: Callable[[bool], Coroutine[Any, Any, None]]) -> None:
        self.outer = outer
        # Runs the compensations if the block is cancelled or left unfinished. Its argument is the `blocking` flag.
        self.compensate = compensate
        # Whether the block may start no more steps or waits. A replay sets this flag as soon as the history shows that
        # the saga has started to compensate.
        self.stopped = False
        self.is_compensating = False  # whether this run has reached the point at which the saga compensates
        self.is_cancelled = False  # whether the block must not complete. Its inner sagas can still compensate.
        # Whether the block starts no new work, and only waits for the results of its steps. This flag is set just
        # before the block is cancelled. It is also set while an error that fails the saga (see find_final_error)
        # leaves the event loop of a `def` handler.
        self.is_draining = False
        # Whether the block is in an argument of `wait_any` that is being cancelled because another argument has won.
        self.has_lost_race = False
        # Whether the block is known to have been unfinished when the task was cancelled. The proof is that the replay
        # has reached a `publish` call or a reply in the block that no earlier run had made.
        self.has_skipped_work = False
        self.waits: set[Key] = set()
        self.undos: Undos = {}
        self.recorded: str | None = None  # the error for which an earlier attempt started to compensate
        # The position of the history entry in which an earlier attempt recorded that the saga is compensating.
        self.marker_position: int | None = None
        # The number of results that the saga has to wait for before it compensates. It counts the running steps, and
        # the recorded results that a branch is about to receive.
        self.pending_results = 0
        self.running_steps = 0  # the number of steps in the block that have started, but are not recorded yet
        # The asyncio task that has entered the block, or None if blocking code has entered it.
        self.owner: asyncio.Task[Any] | None = None
        # How often the block's asyncio task had already been cancelled when it entered the block.
        self.earlier_cancels = 0
        self.context = contextvars.Context()  # the context variables as they were outside the block
        self.compensation: asyncio.Task[None] | None = None  # the asyncio task that runs `compensate`

    def outwards(self) -> Iterator[Block]:
        """Yields this block, and then each enclosing block."""
        block: Block | None = self
        while block is not None:
            yield block
            block = block.outer

    def contains(self, other: Block) -> bool:
        """Reports whether another block is nested in this one, at any depth."""
        return other is not self and self in other.outwards()

    @property
    def closed(self) -> bool:
        """Whether this block or an enclosing block has stopped, so that no step or wait may start in it."""
        return any(block.stopped for block in self.outwards())

    @property
    def is_ending(self) -> bool:
        """Whether this block or an enclosing block only waits for the results of its steps."""
        return any(block.stopped or block.is_draining for block in self.outwards())

    @property
    def takes_no_signals(self) -> bool:
        """Whether the block is about to be cancelled, and therefore has to leave signals for later waits."""
        return any(block.is_draining and block.is_cancelled for block in self.outwards())

    @property
    def is_leaving(self) -> bool:
        """Whether the block is cancelled, or the asyncio task that has entered the block is being cancelled."""
        return self.is_cancelled or (self.owner is not None and self.owner.cancelling() > self.earlier_cancels)

    def surrounds_lost_race(self) -> bool:
        """Reports whether the running branch has lost a `wait_any` that started inside this block."""
        around = self.context.get(racers_of, ())
        return any(racer.has_lost and racer not in around for racer in racers_of.get())

    @property
    def note(self) -> str:
        """The text that identifies the saga's "compensating" entry in the history. A nested saga adds its depth."""
        depth = len(list(self.outwards()))
        return "compensating" if depth == 1 else f"compensating {depth}"

    def forget(self, name: str) -> None:
        """Removes a compensation that has run, or is no longer needed, from this block and all enclosing blocks."""
        for block in self.outwards():
            block.undos.pop(name, None)


def awaiting_result(is_running_step: bool = False) -> contextlib.AbstractContextManager[None]:
    """Returns a context manager that keeps the enclosing sagas from compensating until a result has arrived.

    The branch may add a compensation after that result. Use this function only for a result that is certain to arrive.
    """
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
