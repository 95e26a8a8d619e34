"""One task for every worker that matches."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from .._core import timeouts
from .._core.convert import to_json, to_worker_labels
from .._core.durations import Duration, duration
from .._core.sync_bridge import blocking
from .._transport import blobs
from .._transport.masters import Masters
from .._transport.pages import listed
from .submitted import Submitted

R = TypeVar("R")


@dataclass(frozen=True)
class Target(Generic[R]):
    """One worker's part of a broadcast. state is "TARGET_ACKED" once it has a value."""

    worker: str
    state: str
    value: R | None = None
    error: str = ""


class Broadcast(Generic[R]):
    """A broadcast that the masters have accepted."""

    def __init__(self, masters: Masters, id: int, read: Callable[[Any], R] | None) -> None:
        self.id = id
        self._masters = masters
        self._read = read

    def __repr__(self) -> str:
        return f"<broadcast {self.id}>"

    async def targets(self, *, timeout: Duration | None = None) -> list[Target[R]]:
        """Returns the workers that it goes to, with their answers so far."""
        path = f"/v1/broadcasts/{self.id}"
        with timeouts.timeout(timeout):
            return [t async for t in listed(self._masters, path, "targets", self._target, None, self._fill)]

    async def answers(self, *, timeout: Duration | None = None) -> list[Target[R]]:
        """Waits for its end. Raises TaskDead if too few workers have acknowledged it."""
        with timeouts.timeout(timeout):
            await Submitted(self._masters, self.id).result()
            return await self.targets()

    targets_sync = blocking(targets)
    answers_sync = blocking(answers)

    async def _fill(self, target: dict[str, Any]) -> None:
        await blobs.fill(self._masters, target.get("task", 0), target, "result")

    def _target(self, t: dict[str, Any]) -> Target[R]:
        value = None
        if t["state"] == "TARGET_ACKED":
            value = Submitted(self._masters, 0, self._read).read({**t, "state": "SUCCEEDED"})
        return Target(t["worker_id"], t["state"], value, t.get("error", ""))


def to_spec(
    workers: Mapping[str, str] | None, acks: int, deadline: Duration | None, late_joiners: bool
) -> dict[str, Any]:
    """Returns the part of a task that makes it a broadcast."""
    spec: dict[str, Any] = {"selector": to_worker_labels(workers, "workers"), "require": to_json(acks, "acks")}
    if deadline is not None:
        spec["deadline"] = duration(deadline, "deadline")
    if late_joiners:
        spec["late_joiners"] = True
    return spec
