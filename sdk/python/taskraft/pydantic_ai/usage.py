"""Measures the usage that a step adds to an agent run, as when a tool calls another agent with usage=ctx.usage.

Comparing the usage before and after a step would also count parallel steps. Giving each step its own copy would hide
parallel steps from the usage limits. Instead, while steps run, the class of the shared RunUsage is replaced by a
subclass that credits each change to the step that makes the change.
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

# The agent run's total usage, and the part of that usage which the current step has added.
_account: contextvars.ContextVar[tuple[RunUsage, RunUsage] | None] = contextvars.ContextVar("taskraft_usage", default=None)
_active_step_counts: Counter[int] = Counter()  # the number of running steps for each RunUsage, by its id()


@contextlib.contextmanager
def metering(total: RunUsage, spent: RunUsage) -> Iterator[None]:
    """Adds to `spent` all usage that the code inside the `with` block adds to `total`."""
    if not _active_step_counts[id(total)]:
        object.__setattr__(total, "__class__", _metered_class(total.__class__))
    _active_step_counts[id(total)] += 1
    before = _account.set((total, spent))
    try:
        yield
    finally:
        _account.reset(before)
        _active_step_counts[id(total)] -= 1
        if not _active_step_counts[id(total)]:
            del _active_step_counts[id(total)]
            object.__setattr__(total, "__class__", type(total).__base__)


@contextlib.contextmanager
def _crediting(changed: RunUsage) -> Iterator[None]:
    account = _account.get()
    if account is None or account[0] is not changed:
        yield
        return
    before = copy.copy(changed)
    # Turn crediting off, because incr also sets attributes, which would count the change twice.
    outer = _account.set(None)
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
