"""Inspecting and configuring queues."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from typing import Any, Literal, NamedTuple, TypedDict, Unpack

from .._core.convert import to_dict, to_json, to_text
from .._core.durations import Duration, Time, backoff, duration, rfc3339
from .._core.notices import log_warnings
from .._core.sync_bridge import blocking, blocking_iterator
from .._transport.pages import listed, query, segment
from ..records import KindReport, QueueRecord, SweepRecord
from .base import Calls
from .tasks import sweep_of


class Rate(NamedTuple):
    """A rate limit: so many attempts start in each period, and up to burst of them together."""

    tokens: int
    period: Duration = 1.0
    burst: int = 1


class QueueOptions(TypedDict, total=False):
    """Changes to records.QueueSettings, which documents them. None restores a default."""

    priority: int | None
    task_timeout: Duration | None  # the setting `timeout`, because that names the call's own
    max_attempts: int | None
    backoff: tuple[Duration, Duration] | None
    retain: Duration | None
    retain_count: int | None
    retain_bytes: int | None
    retain_dead: Duration | None
    retain_dead_count: int | None
    retain_dead_bytes: int | None
    idempotency_window: Duration | None
    stop_grace: Duration | None
    keep_output: int | None
    archive: Literal["all", "failed", "none"] | None
    archive_payloads: bool | None
    max_running: int | None
    max_running_per_key: int | None
    rate: Rate | None
    rate_per_key: Rate | None
    ageing: Duration | None
    max_tasks: int | None
    max_bytes: int | None
    self_fence: bool | None
    share: bool | None
    require_signal_role: bool | None
    keep_steps: bool | None
    ordered: bool | Literal["strict"] | None
    weights: Mapping[str, int] | None
    key_limits: Mapping[str, int] | None


def _setting(name: str, value: Any) -> Any:
    if name in ("timeout", "retain", "retain_dead", "idempotency_window", "stop_grace", "ageing"):
        return duration(value, name)
    if name == "backoff":
        return backoff(value)
    if name in ("rate", "rate_per_key"):
        if not isinstance(value, tuple):
            raise TypeError(f"{name}: got {value!r}, want a Rate, such as Rate(100, period=60)")
        rate = Rate(*value)
        return {"tokens": rate.tokens, "period": duration(rate.period, f"the period of {name}"), "burst": rate.burst}
    if name == "ordered" and isinstance(value, bool):
        return "on" if value else "off"
    return to_json(to_dict(value, name) if name in ("weights", "key_limits") else value, name)


class QueueCalls(Calls):
    """The calls for queues."""

    def queues(self, *, timeout: Duration | None = None) -> AsyncIterator[QueueRecord]:
        """Yields the queues with their counters."""
        return listed(self.masters, "/v1/queues", "queues", QueueRecord, timeout)

    async def queue(self, name: str, *, timeout: Duration | None = None) -> QueueRecord:
        """Returns a queue's counters and settings."""
        return QueueRecord(await self.masters.read(f"/v1/queues/{segment(name)}", timeout=timeout))

    async def kinds(
        self,
        *,
        queue: str | None = None,
        window: Duration | None = None,
        timeout: Duration | None = None,
    ) -> KindReport:
        """Returns the run time, rate, failures and latency of each kind, the most run time first.

        Without `queue`, it includes all queues that you may watch. `window` is how far back to
        look, from a minute to an hour, which is the default.
        """
        fields = query(
            queue=None if queue is None else to_text(queue, "queue"),
            window=None if window is None else duration(window, "window"),
            consistency="LINEARIZABLE",
        )
        return KindReport(await self.masters.read(f"/v1/kinds?{fields}", timeout=timeout))

    async def update_queue(
        self,
        name: str,
        *,
        dry_run: bool = False,
        timeout: Duration | None = None,
        **settings: Unpack[QueueOptions],
    ) -> QueueRecord:
        """Changes the settings that are given, and creates the queue if it does not exist.

        The result has the number of dead letters that this deletes. `dry_run` only counts them.
        If finished tasks are now kept for a shorter time, a warning is logged.
        """
        if unknown := settings.keys() - QueueOptions.__annotations__.keys():
            raise TypeError(f"there is no queue setting {min(unknown)!r}")
        if not settings:
            raise TypeError("want at least one setting; the tasks' time limit is task_timeout")
        given = {key.removeprefix("task_"): value for key, value in settings.items()}
        body = {key: _setting(key, value) for key, value in given.items() if value is not None}
        mask = query(update_mask=",".join(sorted(given)), validate_only=dry_run)
        answer = await self.masters.write(
            "PATCH", f"/v1/queues/{segment(name)}?{mask}", body, timeout=timeout
        )
        log_warnings(answer)
        return QueueRecord(answer)

    async def pause_queue(self, name: str, *, until: Time | None = None, timeout: Duration | None = None) -> QueueRecord:
        """Stops assigning a queue's tasks, until the given time or until it is resumed. Running tasks continue."""
        path = f"/v1/queues/{segment(name)}:pause"
        body = {} if until is None else {"until": rfc3339(until, "until")}
        return QueueRecord(await self.masters.write("POST", path, body, timeout=timeout))

    async def resume_queue(
        self, name: str, *, dry_run: bool = False, timeout: Duration | None = None
    ) -> QueueRecord:
        """Resumes a paused queue, and ends the holds of handlers. `dry_run` only counts the dead letters that this deletes."""
        path = f"/v1/queues/{segment(name)}:resume"
        body = {"validate_only": True} if dry_run else {}
        return QueueRecord(await self.masters.write("POST", path, body, timeout=timeout))

    async def purge_queue(
        self,
        name: str,
        *,
        running: bool = False,
        dry_run: bool = False,
        timeout: Duration | None = None,
    ) -> SweepRecord:
        """Cancels a queue's waiting tasks, and optionally its running ones, as cancel_all does."""
        path = f"/v1/queues/{segment(name)}:purge"
        body = {"running": running, "validate_only": dry_run}
        return sweep_of(await self.masters.write("POST", path, body, timeout=timeout))

    async def delete_queue(
        self, name: str, *, records: bool = False, timeout: Duration | None = None
    ) -> int:
        """Deletes a queue without unfinished tasks. Returns how many task records it deleted."""
        answer = await self.masters.write(
            "DELETE", f"/v1/queues/{segment(name)}?{query(records=records)}", timeout=timeout
        )
        return int(answer.get("records", 0))

    queues_sync = blocking_iterator(queues)
    queue_sync = blocking(queue)
    kinds_sync = blocking(kinds)
    update_queue_sync = blocking(update_queue)
    pause_queue_sync = blocking(pause_queue)
    resume_queue_sync = blocking(resume_queue)
    purge_queue_sync = blocking(purge_queue)
    delete_queue_sync = blocking(delete_queue)
