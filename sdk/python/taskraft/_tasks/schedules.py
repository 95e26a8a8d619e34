"""Builds the API's definition of a cron schedule, and sends it to the masters."""

from __future__ import annotations

import datetime
import hashlib
import json
from typing import Any

from .._core.convert import to_text, to_time_zone
from .._core.durations import Duration, Time, duration, rfc3339, to_cron
from .._core.notices import log_submit_warnings, warn_once
from .._transport.masters import Masters
from .._transport.size_limits import check_inline
from ..records import ScheduleRecord
from .call import Call


def schedule_spec(
    cron: str | datetime.timedelta,
    call: Call[Any],
    *,
    time_zone: str | datetime.tzinfo | None,
    misfire: str,
    max_misfires: int = 0,
    overlap: str | None,
    jitter: Duration,
    start: Time | None,
    end: Time | None,
    run_at_create: bool,
) -> dict[str, Any]:
    """Returns a schedule's definition in the API's JSON (a ScheduleSpec).

    Unused options are omitted. Otherwise an SDK version that adds an option would change the revision of every
    schedule, and each schedule would appear modified.
    """
    expression = to_cron(cron)
    spec = {
        "cron": expression,
        "time_zone": "" if time_zone is None and names_zone(expression) else to_time_zone(time_zone),
        "task": check_inline(call.spec(), "a schedule"),
        "misfire": "MISFIRE_" + to_text(misfire, "misfire").upper(),
        "max_misfires": max_misfires,
    }
    if overlap is not None:
        spec["overlap"] = "OVERLAP_" + to_text(overlap, "overlap").upper()
    if jitter:
        spec["jitter"] = duration(jitter, "jitter")
    if start is not None:
        spec["start_time"] = rfc3339(start, "start")
    if end is not None:
        spec["end_time"] = rfc3339(end, "end")
    if run_at_create:
        spec["run_at_create"] = True
    return spec


def names_zone(cron: str) -> bool:
    """Reports whether a cron expression begins with its time zone."""
    return cron.lstrip().startswith(("TZ=", "CRON_TZ="))


def revision_of(spec: dict[str, Any]) -> str:
    """Returns the digest by which the masters tell the versions of an application's schedule apart."""
    return hashlib.sha256(json.dumps(spec, sort_keys=True).encode()).hexdigest()[:16]


async def create_schedule(masters: Masters, body: dict[str, Any], timeout: Duration | None = None) -> ScheduleRecord:
    """Sends a CreateScheduleRequest, and logs the masters' warnings."""
    answer = await masters.write("POST", "/v1/schedules", body, timeout=timeout)
    if answer.get("warning"):
        warn_once(f"schedule {answer['schedule']['name']}: {answer['warning']}")
    log_submit_warnings(answer)  # a worker repeats its declarations
    return ScheduleRecord(answer["schedule"])
