"""Inspecting and controlling schedules. Client.schedule creates them."""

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
    """The calls for schedules."""

    def schedules(self, *, timeout: Duration | None = None) -> AsyncIterator[ScheduleRecord]:
        """Yields the schedules, each with its next fire time."""
        return listed(self.masters, "/v1/schedules", "schedules", ScheduleRecord, timeout)

    async def get_schedule(
        self, name: str, *, next: int = 5, timeout: Duration | None = None
    ) -> ScheduleRecord:
        """Returns a schedule with so many of its next fire times, its history and its active runs."""
        path = f"/v1/schedules/{segment(name)}?next={to_integer(next, 'next')}"
        return ScheduleRecord(await self.masters.read(path, timeout=timeout))

    async def pause_schedule(self, name: str, *, timeout: Duration | None = None) -> ScheduleRecord:
        """Stops a schedule from firing."""
        path = f"/v1/schedules/{segment(name)}:pause"
        return ScheduleRecord(await self.masters.write("POST", path, {}, timeout=timeout))

    async def resume_schedule(
        self, name: str, *, timeout: Duration | None = None
    ) -> ScheduleRecord:
        """Resumes a schedule from the present time."""
        path = f"/v1/schedules/{segment(name)}:resume"
        return ScheduleRecord(await self.masters.write("POST", path, {}, timeout=timeout))

    async def trigger(
        self, name: str, *, fire_time: Time | None = None, timeout: Duration | None = None
    ) -> Submitted[Any]:
        """Submits the task of a schedule now. Its handler sees fire_time as the scheduled time."""
        body = {} if fire_time is None else {"fire_time": rfc3339(fire_time, "fire_time")}
        path = f"/v1/schedules/{segment(name)}:trigger"
        answer = await self.masters.write("POST", path, body, timeout=timeout)
        return Submitted(self.masters, int(answer["task"]))

    async def backfill(
        self, name: str, start: Time, end: Time, *, timeout: Duration | None = None
    ) -> dict[datetime, Submitted[Any]]:
        """Submits a task for each fire time from start until before end, up to 1,000.

        Returns the tasks by fire time, oldest first. They run one after another, unless the overlap
        policy is "allow".
        """
        path = f"/v1/schedules/{segment(name)}:backfill"
        body = {"start_time": rfc3339(start, "start"), "end_time": rfc3339(end, "end")}
        answer = await self.masters.write("POST", path, body, timeout=timeout)
        runs = zip(answer.get("fire_times", ()), answer.get("tasks", ()), strict=True)
        return {read_time(at): Submitted(self.masters, int(task)) for at, task in runs}

    async def unschedule(self, name: str, *, timeout: Duration | None = None) -> None:
        """Deletes a schedule. Tasks that it has submitted continue."""
        await self.masters.write("DELETE", f"/v1/schedules/{segment(name)}", timeout=timeout)

    schedules_sync = blocking_iterator(schedules)
    get_schedule_sync = blocking(get_schedule)
    pause_schedule_sync = blocking(pause_schedule)
    resume_schedule_sync = blocking(resume_schedule)
    trigger_sync = blocking(trigger)
    backfill_sync = blocking(backfill)
    unschedule_sync = blocking(unschedule)
