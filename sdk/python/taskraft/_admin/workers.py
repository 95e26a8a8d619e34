"""Inspecting, draining and removing workers."""

from __future__ import annotations

from collections.abc import AsyncIterator

from .._core.durations import Duration
from .._core.sync_bridge import blocking, blocking_iterator
from .._transport.pages import listed, query, segment
from ..records import WorkerRecord
from .base import Calls


class WorkerCalls(Calls):
    """The calls for workers."""

    def workers(
        self, *, gone: bool = False, timeout: Duration | None = None
    ) -> AsyncIterator[WorkerRecord]:
        """Yields the workers by id. gone includes those without a session."""
        return listed(self.masters, "/v1/workers", "workers", WorkerRecord, timeout, gone=gone)

    async def worker(self, id: str, *, timeout: Duration | None = None) -> WorkerRecord:
        """Returns a worker with its running tasks."""
        return WorkerRecord(await self.masters.read(f"/v1/workers/{segment(id, 'id')}", timeout=timeout))

    async def drain_worker(
        self, id: str, *, undo: bool = False, timeout: Duration | None = None
    ) -> WorkerRecord:
        """Stops assigning tasks to a worker id, also across its restarts, until that is undone."""
        path = f"/v1/workers/{segment(id, 'id')}:drain"
        return WorkerRecord(await self.masters.write("POST", path, {"undo": undo}, timeout=timeout))

    async def add_push_worker(self, address: str, *, timeout: Duration | None = None) -> None:
        """Registers the host:port of a push worker, to which the leader then connects."""
        await self.masters.write("POST", "/v1/workers", {"push": address}, timeout=timeout)

    async def remove_worker(
        self, id: str, *, force: bool = False, timeout: Duration | None = None
    ) -> None:
        """Closes a worker's session and rejects its process. force requeues its running tasks."""
        await self.masters.write(
            "DELETE", f"/v1/workers/{segment(id, 'id')}?{query(force=force)}", timeout=timeout
        )

    workers_sync = blocking_iterator(workers)
    worker_sync = blocking(worker)
    drain_worker_sync = blocking(drain_worker)
    add_push_worker_sync = blocking(add_push_worker)
    remove_worker_sync = blocking(remove_worker)
