"""Defines the methods that read the cluster's event log."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from typing import Any

from .._core.durations import Duration
from .._core.sync_bridge import blocking_iterator
from .._core.timeouts import deadline, until
from .._transport.background import may_block
from .._transport.masters import LONG_WAIT
from .._transport.pages import query
from ..errors import Refused
from ..records import Event
from .base import Calls


class EventCalls(Calls):
    """The methods of `Client` that read the event log."""

    async def events(
        self,
        *,
        since: str = "oldest",
        follow: bool = False,
        task: int = 0,
        queue: str = "",
        worker: str = "",
        batch: int = 0,
        types: Sequence[str] = (),
        timeout: Duration | None = None,
    ) -> AsyncIterator[Event]:
        """Yields the cluster's events in order, without gaps or duplicates, even across a failover.

        By default, the events are not filtered.

        Args:
            since: Where to start: `"oldest"` (the default), `"now"`, or the cursor of an event.
            follow: If true, keeps waiting for new events. By default, the iteration stops after the events that existed
                when it started.
            task: Selects the events of the task with this ID.
            queue: Selects the events of this queue.
            worker: Selects the events of the worker with this ID.
            batch: Selects the events of the batch with this ID.
            types: Selects the events of these types.
            timeout: The time limit for the whole iteration, in seconds or as a `timedelta`. The default, `None`, sets
                no limit of its own.

        Raises:
            Refused: With the reason `COMPACTED`, if the requested events have been deleted or the cluster was restored.
        """
        if follow:
            may_block("async for … in events(…)", if_blocking=True)
        masters, end = self.masters, deadline(timeout)
        which = query(task=task, queue=queue, worker_id=worker, batch=batch, types=types)
        present, wait = 0, 0.0  # the first request does not wait, so that "now" becomes a cursor
        if not follow:
            with until(end):
                latest = await masters.read("/v1/queues?page_size=1&consistency=LINEARIZABLE")
            present = int(latest["position"]["index"])
        cluster = ""
        while True:
            path = f"/v1/events?{query(since=since, min_index=present, page_size=1000)}&{which}"
            with until(end):
                page = await masters.poll(lambda wait: f"{path}&wait={wait}", wait)  # noqa: B023 (called before the next page)
            cluster = _check_same_cluster(cluster, page)
            for event in map(Event, page.get("events", ())):
                if not follow and event.index > present:
                    return
                yield event
            since, wait = page["next"], LONG_WAIT if follow else 0.0
            if not follow and int(since.partition(".")[0]) > present:
                return

    events_sync = blocking_iterator(events)


def _check_same_cluster(before: str, page: dict[str, Any]) -> str:
    """Returns the cluster ID in a page of events, or raises Refused if the ID differs from the previous page's.

    A cursor is meaningless in another cluster's log.
    """
    cluster: str = page.get("position", {}).get("cluster_id", "")
    if before and cluster != before:
        detail = "the cluster was restored or replaced, and has different events"
        metadata = {"oldest": page.get("oldest_index", "1"), "restored": "true"}
        raise Refused(410, {"reason": "COMPACTED", "detail": detail, "metadata": metadata})
    return cluster
