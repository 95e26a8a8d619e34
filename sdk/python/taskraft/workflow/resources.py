"""What steps and suspensions mean for a library with connections and transactions."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, TypeVar

from ..errors import Permanent

if TYPE_CHECKING:
    from .state import Steps

R = TypeVar("R")


class Library:
    """The integration of one library. It is active once it is in libraries."""

    def thread(self, steps: Steps) -> contextlib.AbstractContextManager[None]:
        """Surrounds a step's function on a thread that it has borrowed."""
        return contextlib.nullcontext()

    def step(self, steps: Steps, name: str) -> contextlib.AbstractContextManager[None]:
        """Surrounds one try of a step, on the thread that has called it."""
        return contextlib.nullcontext()

    def inline_step(self) -> contextlib.AbstractContextManager[None]:
        """Takes the place of step in a test mode, where the step runs in the transaction of a test."""
        return contextlib.nullcontext()

    async def release(self, steps: Steps, blocking: bool) -> bool:
        """Frees the connections of a handler that is to be kept alive. False: it needs them, so it has to unwind."""
        return True


libraries: list[Library] = []


def on_borrowed_thread(steps: Steps, do: Callable[[], R]) -> R:
    """Calls a step's function on a thread that is not the handler's."""
    if not libraries:
        return do()
    with _nested(library.thread(steps) for library in libraries):
        return do()


def around_step(steps: Steps, name: str) -> contextlib.AbstractContextManager[None]:
    """Lets the libraries watch one try of a step."""
    if not libraries:
        return contextlib.nullcontext()
    if steps.attempt.inline:
        return _nested(library.inline_step() for library in libraries)
    return _nested(library.step(steps, name) for library in libraries)


@contextlib.contextmanager
def _nested(blocks: Iterable[contextlib.AbstractContextManager[None]]) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for block in blocks:
            stack.enter_context(block)
        yield


def is_write(statement: object) -> bool:
    """Reports whether an SQL statement surely changes rows."""
    return isinstance(statement, str) and statement.lstrip()[:7].upper().startswith(("INSERT", "UPDATE", "DELETE", "MERGE", "REPLACE"))


@dataclass
class Write:
    """A step's change in a transaction that outlasts the step."""

    step: str
    is_open: Callable[[], bool]
    committed: bool = False

    def commit(self) -> None:
        """Notes that the change is permanent."""
        self.committed = True


class Transactions:
    """The recorded steps of one handler whose effects can still be rolled back."""

    def __init__(self, warn: Callable[[str], None]) -> None:
        self._writes: list[Write] = []
        self._warn = warn
        self._warned = False
        self._interrupted: list[Write] = []

    def warn(self, step: str) -> None:
        """Warns, once, of a step in a transaction that it does not own."""
        if not self._warned:
            self._warned = True
            self._warn(f"step {step!r} runs inside a database transaction, and stays recorded after a rollback: {_ADVICE}")

    def add(self, write: Write) -> None:
        """Notes a change that a step has left uncommitted."""
        self.warn(write.step)
        self._writes.append(write)

    def open(self) -> list[Write]:
        """Returns the changes that are neither committed nor rolled back."""
        self._writes = [write for write in self._writes if not write.committed and write.is_open()]
        return self._writes

    def interrupt(self) -> None:
        """Notes which transactions are open as a suspension begins to unwind the handler."""
        self._interrupted += self.open()

    def check(self) -> None:
        """Raises Permanent if the suspension has cost a recorded step its effect."""
        for write in self._interrupted:
            if not write.committed:
                what = f"step {write.step!r} is recorded, but a wait has rolled back its transaction"
                raise Permanent(f"{what}: {_ADVICE}, and retry the task from that step")


_ADVICE = "begin and commit the transaction inside the step"
