"""Declares the members of Task and Submitted that lower layers use."""

from collections.abc import Callable
from typing import Any, Protocol, TypeVar

from .._workflow.protocols import Sealing

R = TypeVar("R", covariant=True)


class TaskDefinition(Protocol[R]):
    """A function that is decorated with `@taskraft.task`."""

    kind: str

    @property
    def keys(self) -> Sealing | None: ...
    def result_reader(self, queue: str = "") -> Callable[[Any], R] | None: ...


class HasTaskId(Protocol):
    """A submitted task, such as the result of `submit`."""

    @property
    def id(self) -> int: ...
