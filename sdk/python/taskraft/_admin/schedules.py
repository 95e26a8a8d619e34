"""Defines the methods that inspect and control schedules. `Client.schedule` creates a schedule."""

from __future__ import annotations

from collections.abc import AsyncIterator
from datetime import datetime
from typing import Any

from .._core.convert import to_integer
from .._core.durations import Duration, Time, rfc3339
from .._core.fields import read_time
from .._core.sync_bridge import blocking, blocking_iterator
from .._tasks.submitted import Submitted
from .._transport.pages import listed, segment
from ..records import ScheduleRecord
from .base import Calls


class ScheduleCalls(Calls):
    """The methods of `Client` that inspect and control schedules."""

    def schedules(self, *, timeout: Duration | None = None) -> AsyncIterator[ScheduleRecord]:
        """Yields every schedule with its next fire time.

        Args:
            timeout: The time limit for each page of the list, in seconds or as a `timedelta`. The default, `None`, sets
                no limit of its own.
        """
        return listed(self.masters, "/v1/schedules", "schedules", ScheduleRecord, timeout)

    async def get_schedule(
        self, name: str, *, next: int = 5, timeout: Duration | None = None
    ) -> ScheduleRecord:
        """Returns a schedule with its upcoming fire times, its history and its active runs.

        Args:
            name: The name of the schedule.
            next: The number of upcoming fire times to include. The default is 5.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        path = f"/v1/schedules/{segment(name)}?next={to_integer(next, 'next')}"
        return ScheduleRecord(await self.masters.read(path, timeout=timeout))

    async def pause_schedule(self, name: str, *, timeout: Duration | None = None) -> ScheduleRecord:
        """Stops a schedule from firing until it is resumed, and returns the schedule.

        Args:
            name: The name of the schedule.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        path = f"/v1/schedules/{segment(name)}:pause"
        return ScheduleRecord(await self.masters.write("POST", path, {}, timeout=timeout))

    async def resume_schedule(
        self, name: str, *, timeout: Duration | None = None
    ) -> ScheduleRecord:
        """Resumes a paused schedule from the current time, and returns the schedule.

        Args:
            name: The name of the schedule.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        path = f"/v1/schedules/{segment(name)}:resume"
        return ScheduleRecord(await self.masters.write("POST", path, {}, timeout=timeout))

    async def trigger(
        self, name: str, *, fire_time: Time | None = None, timeout: Duration | None = None
    ) -> Submitted[Any]:
        """Submits a schedule's task immediately, and returns the submitted task.

        Args:
            name: The name of the schedule.
            fire_time: An optional time that the task's handler sees as its scheduled time.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        body = {} if fire_time is None else {"fire_time": rfc3339(fire_time, "fire_time")}
        path = f"/v1/schedules/{segment(name)}:trigger"
        answer = await self.masters.write("POST", path, body, timeout=timeout)
        return Submitted(self.masters, int(answer["task"]))

    async def backfill(
        self, name: str, start: Time, end: Time, *, timeout: Duration | None = None
    ) -> dict[datetime, Submitted[Any]]:
        """Submits a task for each of a schedule's fire times in a time range, up to 1,000 tasks.

        The tasks run one after another, unless the schedule's overlap policy is `"allow"`.

        Args:
            name: The name of the schedule.
            start: The start of the range, inclusive.
            end: The end of the range, exclusive.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.

        Returns:
            The submitted tasks by fire time, oldest first.
        """
        path = f"/v1/schedules/{segment(name)}:backfill"
        body = {"start_time": rfc3339(start, "start"), "end_time": rfc3339(end, "end")}
        answer = await self.masters.write("POST", path, body, timeout=timeout)
        runs = zip(answer.get("fire_times", ()), answer.get("tasks", ()), strict=True)
        return {read_time(at): Submitted(self.masters, int(task)) for at, task in runs}

    async def unschedule(self, name: str, *, timeout: Duration | None = None) -> None:
        """Deletes a schedule. The tasks that the schedule has already submitted continue.

        Args:
            name: The name of the schedule.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        await self.masters.write("DELETE", f"/v1/schedules/{segment(name)}", timeout=timeout)

    schedules_sync = blocking_iterator(schedules)
    get_schedule_sync = blocking(get_schedule)
    pause_schedule_sync = blocking(pause_schedule)
    resume_schedule_sync = blocking(resume_schedule)
    trigger_sync = blocking(trigger)
    backfill_sync = blocking(backfill)
    unschedule_sync = blocking(unschedule)
