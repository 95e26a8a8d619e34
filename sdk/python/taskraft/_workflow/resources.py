"""What steps and suspensions mean for a library with connections and transactions."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Iterable, Iterator

from ..errors import Permanent
from .protocols import HandlerRun

FindOpenWrite = Callable[[], bool]  # reports whether a step has made a change that is not committed

_CHANGE = r"INSERT\s+INTO|UPDATE\s+\S+\s+(?:(?:AS\s+)?\S+\s+)?SET|DELETE\s+FROM|MERGE\s+INTO"
_COMMENTS = r"(?:\s|/\*(?:[^*]|\*(?!/))*\*/|--[^\n]*\n)*"
_WRITE = re.compile(rf"{_COMMENTS}(?:INSERT|UPDATE|DELETE|MERGE|REPLACE|TRUNCATE|WITH\b.*\b(?:{_CHANGE}))\b", re.IGNORECASE | re.DOTALL)


class Library:
    """The integration of one library. It is active once it is in libraries."""

    def thread(self, steps: HandlerRun) -> contextlib.AbstractContextManager[None]:
        """Surrounds a step's function on a thread that it has borrowed."""
        return contextlib.nullcontext()

    def step(self, steps: HandlerRun, name: str) -> contextlib.AbstractContextManager[FindOpenWrite]:
        """Surrounds one try of a step, on the thread that has called it. Its value is called before the step is recorded."""
        return contextlib.nullcontext(lambda: False)

    def inline_step(self) -> contextlib.AbstractContextManager[None]:
        """Takes the place of step in a test mode, where the step runs in the transaction of a test."""
        return contextlib.nullcontext()

    async def release(self, steps: HandlerRun, blocking: bool) -> bool:
        """Frees the connections of a handler that is to be kept alive. False: it needs them, so it has to unwind."""
        return True


libraries: list[Library] = []


def on_borrowed_thread[R](steps: HandlerRun, do: Callable[[], R]) -> R:
    """Calls a step's function on a thread that is not the handler's."""
    if not libraries:
        return do()
    with _nested(library.thread(steps) for library in libraries):
        return do()


def around_step(steps: HandlerRun, name: str) -> contextlib.AbstractContextManager[FindOpenWrite | None]:
    """Lets the libraries watch one try of a step."""
    if not libraries:
        return contextlib.nullcontext()
    if steps.attempt.inline:
        return _nested(library.inline_step() for library in libraries)
    return _watching_writes(steps, name)


@contextlib.contextmanager
def _watching_writes(steps: HandlerRun, name: str) -> Iterator[FindOpenWrite]:
    with contextlib.ExitStack() as stack:
        finders = [stack.enter_context(library.step(steps, name)) for library in libraries]
        yield lambda: any(find() for find in finders)


@contextlib.contextmanager
def _nested(blocks: Iterable[contextlib.AbstractContextManager[None]]) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for block in blocks:
            stack.enter_context(block)
        yield


def is_write(statement: object) -> bool:
    """Reports whether an SQL statement surely changes rows."""
    return isinstance(statement, str) and _WRITE.match(statement) is not None


def describe_open_write(step: str) -> Permanent:
    """Returns the error for a step that has ended inside an uncommitted write."""
    problem = f"step {step!r} has changed the database in a transaction that is still open, so a rollback could undo a recorded step"
    return Permanent(f"{problem}: begin and commit the transaction inside the step, and retry the task")
