"""Defines the methods that inspect and configure queues."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Mapping
from typing import Any, Literal, NamedTuple, TypedDict, Unpack

from .._core.convert import simplify, to_dict, to_json, to_text
from .._core.durations import Duration, Time, backoff, duration, parse, rfc3339
from .._core.notices import log_warnings
from .._core.sync_bridge import blocking, blocking_iterator
from .._transport.pages import listed, query, segment
from ..records import KindReport, QueueRecord, SweepRecord
from .base import Calls
from .tasks import to_sweep_record

_RATE = re.compile(r"\s*([0-9]+)\s*(?:/|(?i:per)\s)\s*(.*[A-Za-z])\s*")  # the period must end in a unit


class Rate(NamedTuple):
    """A rate limit for the attempts of a queue or a kind, such as `Rate(100, period=60)`.

    Text such as `"100/min"` or `"5/2h"` is accepted wherever a `Rate` is.

    Attributes:
        tokens: The number of attempts that may start in each period.
        period: The length of a period, in seconds or as a `timedelta`. The default is 1 second.
        burst: The number of attempts that may start at the same time. The default is 1.
    """

    tokens: int
    period: Duration = 1.0
    burst: int = 1


def to_rate(value: Any, name: str) -> Rate:
    """Converts a tuple, or text in the syntax of `taskraft queue set --rate`, to a Rate."""
    value = simplify(value)
    if isinstance(value, tuple):
        return Rate(*value)
    wrong = f'{name}: got {value!r:.120}, want a Rate, such as Rate(100, period=60), or text such as "100/min" and "5/2h"'
    if not isinstance(value, str):
        raise TypeError(wrong)
    match = _RATE.fullmatch(value)
    period = match and parse(match[2] if match[2][0].isdigit() else f"1{match[2]}")
    if not match or not period:
        raise ValueError(wrong)
    return Rate(int(match[1]), period)


def rate_json(rate: Rate, name: str) -> dict[str, Any]:
    """Returns a rate in the API's JSON."""
    return {"tokens": rate.tokens, "period": duration(rate.period, f"the period of {name}"), "burst": rate.burst}


class QueueOptions(TypedDict, total=False):
    """The queue settings that `Client.update_queue` can change.

    `records.QueueSettings` documents each setting. `None` restores a setting's default.
    """

    priority: int | None
    task_timeout: Duration | None  # sets the queue's `timeout`; the keyword `timeout` limits the update call itself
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
    rate: Rate | str | None
    rate_per_key: Rate | str | None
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


def _encode_setting(name: str, value: Any) -> Any:
    if name in ("timeout", "retain", "retain_dead", "idempotency_window", "stop_grace", "ageing"):
        return duration(value, name)
    if name == "backoff":
        return backoff(value)
    if name in ("rate", "rate_per_key"):
        return rate_json(to_rate(value, name), name)
    if name == "ordered" and isinstance(value, bool):
        return "on" if value else "off"
    return to_json(to_dict(value, name) if name in ("weights", "key_limits") else value, name)


class QueueCalls(Calls):
    """The methods of `Client` that inspect and configure queues."""

    def queues(self, *, timeout: Duration | None = None) -> AsyncIterator[QueueRecord]:
        """Yields every queue with its counters.

        Args:
            timeout: The time limit for each page of the list, in seconds or as a `timedelta`. The default, `None`, sets
                no limit of its own.
        """
        return listed(self.masters, "/v1/queues", "queues", QueueRecord, timeout)

    async def queue(self, name: str, *, timeout: Duration | None = None) -> QueueRecord:
        """Returns a queue's counters and settings.

        Args:
            name: The name of the queue.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        return QueueRecord(await self.masters.read(f"/v1/queues/{segment(name)}", timeout=timeout))

    async def kinds(
        self,
        *,
        queue: str | None = None,
        window: Duration | None = None,
        timeout: Duration | None = None,
    ) -> KindReport:
        """Returns the run time, rate, failures and latency of each task kind, sorted by descending run time.

        Args:
            queue: The queue to report on. By default, the report covers all queues that your token may watch.
            window: How far back the report reaches, in seconds or as a `timedelta`, from a minute to an hour. The
                default is an hour.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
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
        """Changes the specified settings of a queue, and creates the queue if it does not exist.

        The method logs a warning if the change shortens the retention of finished tasks.

        Args:
            name: The name of the queue.
            dry_run: If true, only counts the dead letters that the change would delete. The default is false.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
            **settings: The settings to change, which `QueueOptions` lists. `None` restores a setting's default.

        Returns:
            The queue, with the number of dead letters that the change deletes.

        Raises:
            TypeError: If a setting is unknown, or if no setting is passed.
        """
        if unknown := settings.keys() - QueueOptions.__annotations__.keys():
            raise TypeError(f"there is no queue setting {min(unknown)!r}")
        if not settings:
            raise TypeError("want at least one setting; the tasks' time limit is task_timeout")
        given = {key.removeprefix("task_"): value for key, value in settings.items()}
        body = {key: _encode_setting(key, value) for key, value in given.items() if value is not None}
        mask = query(update_mask=",".join(sorted(given)), validate_only=dry_run)
        answer = await self.masters.write(
            "PATCH", f"/v1/queues/{segment(name)}?{mask}", body, timeout=timeout
        )
        log_warnings(answer)
        return QueueRecord(answer)

    async def pause_queue(self, name: str, *, until: Time | None = None, timeout: Duration | None = None) -> QueueRecord:
        """Stops assigning a queue's tasks to workers, and returns the queue. Running tasks continue.

        Args:
            name: The name of the queue.
            until: The time at which the queue resumes automatically. By default, the queue stays paused until you
                resume it.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        path = f"/v1/queues/{segment(name)}:pause"
        body = {} if until is None else {"until": rfc3339(until, "until")}
        return QueueRecord(await self.masters.write("POST", path, body, timeout=timeout))

    async def resume_queue(
        self, name: str, *, dry_run: bool = False, timeout: Duration | None = None
    ) -> QueueRecord:
        """Resumes a paused queue, releases the holds that handlers have put on it, and returns the queue.

        Args:
            name: The name of the queue.
            dry_run: If true, only counts the dead letters that resuming would delete. The default is false.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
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
        """Cancels a queue's waiting tasks in a bulk operation, like `cancel_all`.

        Args:
            name: The name of the queue.
            running: If true, also cancels the running tasks. The default is false.
            dry_run: If true, only counts the matching tasks and changes nothing. The default is false.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.

        Returns:
            A record with the number of tasks that `matched`, and the `id` to pass to `wait_sweep`.
        """
        path = f"/v1/queues/{segment(name)}:purge"
        body = {"running": running, "validate_only": dry_run}
        return to_sweep_record(await self.masters.write("POST", path, body, timeout=timeout))

    async def delete_queue(
        self, name: str, *, records: bool = False, timeout: Duration | None = None
    ) -> int:
        """Deletes a queue, and returns the number of task records that were deleted with it.

        Args:
            name: The name of the queue.
            records: If true, also deletes the records of the queue's finished tasks. The default is false.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.

        Raises:
            Refused: If the queue has unfinished tasks, or if a schedule submits to the queue.
        """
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
