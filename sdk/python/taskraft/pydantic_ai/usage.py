"""Measuring what a step adds to a run's usage, as when a tool delegates with usage=ctx.usage.

The difference between a step's start and its end would include the usage of parallel steps, and a copy for each step
would hide them from the limits. So while steps run, the shared object has a subclass that credits each change to the
step that makes it.
"""

from __future__ import annotations

import contextlib
import contextvars
import copy
import functools
from collections import Counter
from collections.abc import Iterator
from typing import Any

from pydantic_ai import RunUsage

# The run's usage, and the running step's share of it.
_account: contextvars.ContextVar[tuple[RunUsage, RunUsage] | None] = contextvars.ContextVar("taskraft_usage", default=None)
_running: Counter[int] = Counter()  # steps, by the id of their usage


@contextlib.contextmanager
def metering(total: RunUsage, spent: RunUsage) -> Iterator[None]:
    """Adds to spent what the block adds to total."""
    if not _running[id(total)]:
        object.__setattr__(total, "__class__", _metered_class(total.__class__))
    _running[id(total)] += 1
    before = _account.set((total, spent))
    try:
        yield
    finally:
        _account.reset(before)
        _running[id(total)] -= 1
        if not _running[id(total)]:
            del _running[id(total)]
            object.__setattr__(total, "__class__", type(total).__base__)


@contextlib.contextmanager
def _crediting(changed: RunUsage) -> Iterator[None]:
    account = _account.get()
    if account is None or account[0] is not changed:
        yield
        return
    before = copy.copy(changed)
    outer = _account.set(None)  # incr also sets attributes
    try:
        yield
    finally:
        _account.reset(outer)
    account[1].incr(changed - before)


@functools.cache
def _metered_class(plain: Any) -> type:
    class MeteredUsage(plain):
        def incr(self, incr_usage: Any) -> None:
            with _crediting(self):
                plain.incr(self, incr_usage)

        def __setattr__(self, name: str, value: Any) -> None:
            with _crediting(self):
                plain.__setattr__(self, name, value)

        def __reduce__(self) -> Any:
            return object.__new__, (plain,), vars(self)

        def __copy__(self) -> Any:
            return copy.deepcopy(self)

        def __eq__(self, other: object) -> bool:
            return bool(copy.copy(self) == other)

    return MeteredUsage
