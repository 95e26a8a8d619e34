"""Provides the hooks through which database libraries manage connections and transactions around steps and suspensions."""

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
    """The base class for the integration of one database library. Add an instance to `libraries` to activate it."""

    def thread(self, steps: HandlerRun) -> contextlib.AbstractContextManager[None]:
        """Returns a context manager that surrounds a step's function when the function runs on a pool thread."""
        return contextlib.nullcontext()

    def step(self, steps: HandlerRun, name: str) -> contextlib.AbstractContextManager[FindOpenWrite]:
        """Returns a context manager that surrounds one try of a step, on the thread that has called the step.

        The context manager yields a function that reports an uncommitted write. That function is called before the step
        is recorded.
        """
        return contextlib.nullcontext(lambda: False)

    def inline_step(self) -> contextlib.AbstractContextManager[None]:
        """Returns the context manager that a test mode uses instead of the `step` hook.

        In a test mode, steps run inside the test's own transaction.
        """
        return contextlib.nullcontext()

    async def release(self, steps: HandlerRun, blocking: bool) -> bool:
        """Releases the connections of a handler that is about to be kept in memory during a suspension.

        Returns False if the handler still needs its connections. The handler then unwinds instead of being kept.
        """
        return True


libraries: list[Library] = []


def on_borrowed_thread[R](steps: HandlerRun, do: Callable[[], R]) -> R:
    """Calls a step's function inside each library's `thread` hook. Use it on any thread other than the handler's."""
    if not libraries:
        return do()
    with _nested(library.thread(steps) for library in libraries):
        return do()


def around_step(steps: HandlerRun, name: str) -> contextlib.AbstractContextManager[FindOpenWrite | None]:
    """Returns a context manager that runs each library's hook around one try of a step."""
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
    """Reports whether an SQL statement is certain to be a write, such as an INSERT or an UPDATE."""
    return isinstance(statement, str) and _WRITE.match(statement) is not None


def describe_open_write(step: str) -> Permanent:
    """Returns the error for a step that has returned while its database changes are not committed."""
    problem = f"step {step!r} has changed the database in a transaction that is still open, so a rollback could undo a recorded step"
    return Permanent(f"{problem}: begin and commit the transaction inside the step, and retry the task")
