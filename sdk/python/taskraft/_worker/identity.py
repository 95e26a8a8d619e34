"""Who a worker is, and how it speaks to the masters."""

from __future__ import annotations

import logging
import re
import socket
import time
from collections.abc import Callable, Iterable, Mapping
from typing import Any
from urllib.parse import quote

from .._client.task import Task
from .._core.durations import seconds
from .._core.feature import COMPENSATIONS, DECLARATIONS, FLOOR, SUPERVISION, WORKER_LIMITS, lacks
from .._transport.masters import ANSWER_TIME, Masters
from .._transport.numbers import unique_hex
from .._transport.version_check import STATUS_PATH, TooOld, is_level_current
from .._transport.wire import Interrupt
from ..errors import NoMaster, TaskraftError

log = logging.getLogger("taskraft")

MAX_REPORTS = 4096  # in one request
MAX_BYTES = 600 << 10  # of results or output in one request, whose limit is 1 MiB
_LEVEL_RECHECK_DELAY = 0.25  # seconds before a master that is catching up is asked again


class Identity:
    """A worker's id, the random name of its process, and what it asks for."""

    def __init__(
        self,
        masters: Masters,
        tasks: Mapping[str, Task[Any, Any]],
        queues: Mapping[str, int],
        id: str = "",
        labels: Mapping[str, str] | None = None,
        exit_when_done: bool = False,
        has: Mapping[str, int | str] | None = None,
        queue_slots: Mapping[str, int] | None = None,
    ) -> None:
        self.boot = unique_hex(16)
        self.id = id or f"{_host()}-{self.boot[:8]}"
        self.generated = not id  # the user has given no id
        self.tasks = dict(tasks)
        self.queues = dict(queues) or queues_of(tasks)
        self._queue_slots = {q: {"slots": slots} for q, slots in (queue_slots or {}).items() if q in self.queues}
        self._limits = [{"kind": kind, **task.limit} for kind, task in sorted(self.tasks.items()) if task.limit]
        self._are_limits_supported = False
        self.labels = dict(labels or {})
        self.has = dict(has or {})
        self.exit_when_done = exit_when_done
        self.ttl = 10.0  # how long the masters wait for a silent worker
        self.cluster = masters.cluster
        self.masters = masters
        self.check_queue: Callable[[str], None] = lambda _: None  # ValueError: in another cluster
        self.app = ""  # that the worker belongs to
        self.declarations: list[dict[str, str]] | None = None  # None: the worker has no say about schedules
        self.on_session_opened: Callable[[], None] = lambda: None
        self.level = FLOOR  # the feature level for which the latest request for tasks was written
        self._session: tuple[str, int] | None = None  # the latest session's id and level
        self._told = 0.0  # when it was logged that no master answers

    def renew(self) -> None:
        """Becomes a new process to the masters, and a new worker unless the user gave the id."""
        self.boot = unique_hex(16)
        if self.generated:
            self.id = f"{_host()}-{self.boot[:8]}"

    def check_limits(self, interrupt: Interrupt | None = None) -> None:
        """Ensures that the masters will enforce the worker's limits. Call it before each request for tasks.

        Raises TooOld if the cluster's feature level is too low, and NoMaster if that level is not known yet.
        """
        if self._are_limits_supported or not (self._limits or self._queue_slots):
            return
        status = self.masters.call("GET", STATUS_PATH, patience=3.0, interrupt=interrupt).json()
        if status.get("feature_level", 0) < WORKER_LIMITS:
            feature = f"max_running or rate of task {self._limits[0]['kind']}" if self._limits else "queue_slots"
            if is_level_current(status):
                raise TooOld(lacks(feature, WORKER_LIMITS))
            time.sleep(_LEVEL_RECHECK_DELAY)
            raise NoMaster(f"{feature} needs feature level {WORKER_LIMITS}, and the master does not know the cluster's level yet")
        self._are_limits_supported = True

    def hello(self, allows: Callable[[int], bool]) -> dict[str, Any]:
        """Returns what each request for tasks says of the worker. allows reports whether the cluster has a feature level."""
        hello: dict[str, Any] = {
            "queues": [{"queue": q, "weight": w, **self._queue_slots.get(q, {})} for q, w in self.queues.items()],
            "kinds": sorted(self.tasks),
            "labels": self.labels,
            "steps": True,
        }
        if self._limits:
            hello["limits"] = self._limits
        self.level = self.usable_level(allows)
        if self.level >= SUPERVISION:
            hello["supervises"] = True
        if self.level >= COMPENSATIONS:
            hello["compensates"] = True
        if self.declarations is not None and self.level >= DECLARATIONS:
            hello["declarations"] = {"schedules": self.declarations}
        if self.app:
            hello |= {"app": self.app, "schedules": {one["name"]: one["revision"] for one in self.declarations or ()}}
        return {**hello, "has": self.has} if self.has else hello

    @staticmethod
    def usable_level(allows: Callable[[int], bool]) -> int:
        """Returns the highest feature level that changes a request for tasks, and that the cluster has."""
        return SUPERVISION if allows(SUPERVISION) else FLOOR

    def note_answer(self, answer: dict[str, Any]) -> None:
        """Notes the masters' response to an attach or a poll."""
        self.ttl = self.ttl_of(answer)
        session = (answer.get("session", ""), self.level)
        if session != self._session:
            self._session = session
            self.on_session_opened()

    def needs_acknowledgement(self, assignments: Iterable[dict[str, Any]]) -> bool:
        """Reports whether the masters must be shown that assignments have arrived, before a handler can block the process."""
        timeouts = {assignment.get("timeout", "") for assignment in assignments}
        return any(seconds(timeout) < 2 * self.ttl for timeout in timeouts)

    def ask(
        self,
        verb: str,
        body: dict[str, Any],
        *,
        wait: float = 0.0,
        patience: float = 3.0,
        answer_time: float = ANSWER_TIME,
        interrupt: Interrupt | None = None,
    ) -> dict[str, Any]:
        """Makes one of the worker's own requests. All of them are safe to repeat."""
        answer = self.masters.call(
            "POST",
            f"/v1/workers/{quote(self.id, safe='')}:{verb}",
            {"boot_id": self.boot, **body},
            wait=wait,
            patience=patience,
            answer_time=answer_time,
            interrupt=interrupt,
        )
        try:
            said = answer.json()
        except ValueError as e:  # something else than a master has answered
            time.sleep(1)
            raise NoMaster(f"the answer cannot be read: {e}", maybe=True) from None
        if self._told:
            log.info("a master answers again")
        self._told = 0.0
        return said

    def read(self, path: str, interrupt: Interrupt) -> dict[str, Any]:
        """Reads something for a handler."""
        return self.masters.call("GET", path, patience=3.0, interrupt=interrupt).json()

    def check_children(self, parks: list[dict[str, Any]]) -> str:
        """Returns why the child task of one of these waits cannot be in this cluster, or ""."""
        try:
            for queue in {p["call"].get("queue", "") for p in parks if "call" in p}:
                self.check_queue(queue)
        except ValueError as e:
            return str(e)
        return ""

    def silence(self, why: TaskraftError) -> None:
        """Logs that no master answers, now and then."""
        now = time.monotonic()
        if not self._told or now - self._told > 300:
            self._told = now
            log.warning("%s; trying again", why)

    @staticmethod
    def ttl_of(answer: dict[str, Any]) -> float:
        """Returns how long the masters wait for this worker."""
        return seconds(answer.get("ttl", "")) or 10.0


def queues_of(tasks: Mapping[str, Task[Any, Any]]) -> dict[str, int]:
    """Returns the queues that tasks are submitted to."""
    return {q: 1 for q in sorted({t.options.get("queue") or "default" for t in tasks.values()})}


def _host() -> str:
    name = re.sub(r"[^a-z0-9]+", "-", socket.gethostname().lower())[:40].strip("-")
    return name or "worker"
