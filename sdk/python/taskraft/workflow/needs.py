"""The parts of Attempt, Keys and Call that the workflow engine uses. Those classes are built on it."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, Protocol, TypeVar

from .history import Json

R = TypeVar("R", covariant=True)


class Assigned(Protocol):
    """A task as a worker has received it."""

    assignment: Json
    task: int
    fence: int
    kind: str
    queue: str

    @property
    def payload(self) -> bytes: ...


class Running(Assigned, Protocol):
    """The attempt in which a workflow runs."""

    stopping: str
    deadline: float
    inline: bool
    _advanced: bool

    def check(self) -> None: ...
    def stop(self, why: str) -> None: ...
    def write(self, text: str) -> None: ...
    def record(self, step: Json) -> Future[str]: ...
    def _note_step(self, name: str, running: bool) -> None: ...
    def _has_level(self, level: int) -> bool | None: ...
    def _restart_spec(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Json: ...
    def _can_keep(self) -> bool: ...
    def _keep(self, suspend: Json) -> bool: ...
    def _may_hold_slot(self) -> bool: ...
    def _drop(self, fence: int) -> None: ...


class Sealing(Protocol):
    """The encryption of step results."""

    def seals_results_of(self, attempt: Assigned) -> bool: ...
    def seal_result(self, attempt: Assigned, data: bytes, content_type: str) -> tuple[bytes, str]: ...
    def open(self, role: str, queue: str, kind: str, data: bytes, content_type: str) -> tuple[bytes, str]: ...


class Child(Protocol[R]):
    """A task that a workflow calls."""

    @property
    def kind(self) -> str: ...
    @property
    def payload(self) -> bytes: ...
    @property
    def read(self) -> Callable[[Any], R] | None: ...
    def spec(self) -> Json: ...
