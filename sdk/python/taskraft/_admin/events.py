"""Reading the event log."""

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
    """The calls for events."""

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
        """Yields events in order, without gaps or duplicates, also across a failover.

        since is "oldest", "now" or the cursor of an event. Without follow it stops at the events
        that existed when it began. timeout is for the whole iteration. If events are gone, also
        because the cluster was restored, it raises Refused with the reason COMPACTED.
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
            cluster = _same_cluster(cluster, page)
            for event in map(Event, page.get("events", ())):
                if not follow and event.index > present:
                    return
                yield event
            since, wait = page["next"], LONG_WAIT if follow else 0.0
            if not follow and int(since.partition(".")[0]) > present:
                return

    events_sync = blocking_iterator(events)


def _same_cluster(before: str, page: dict[str, Any]) -> str:
    """Returns the id of a page's cluster. A cursor means nothing in another cluster's log."""
    cluster: str = page.get("position", {}).get("cluster_id", "")
    if before and cluster != before:
        detail = "the cluster was restored or replaced, and has different events"
        metadata = {"oldest": page.get("oldest_index", "1"), "restored": "true"}
        raise Refused(410, {"reason": "COMPACTED", "detail": detail, "metadata": metadata})
    return cluster
