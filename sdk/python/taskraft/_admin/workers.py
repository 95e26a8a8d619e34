"""Defines the methods that inspect, drain and remove workers."""

from __future__ import annotations

from collections.abc import AsyncIterator

from .._core.durations import Duration
from .._core.sync_bridge import blocking, blocking_iterator
from .._transport.pages import listed, query, segment
from ..records import WorkerRecord
from .base import Calls


class WorkerCalls(Calls):
    """The methods of `Client` that inspect, drain and remove workers."""

    def workers(
        self, *, gone: bool = False, timeout: Duration | None = None
    ) -> AsyncIterator[WorkerRecord]:
        """Yields the workers in the order of their IDs.

        Args:
            gone: If true, includes the workers that no longer have a session. The default is false.
            timeout: The time limit for each page of the list, in seconds or as a `timedelta`. The default, `None`, sets
                no limit of its own.
        """
        return listed(self.masters, "/v1/workers", "workers", WorkerRecord, timeout, gone=gone)

    async def worker(self, id: str, *, timeout: Duration | None = None) -> WorkerRecord:
        """Returns a worker's record, including its running tasks.

        Args:
            id: The ID of the worker.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        return WorkerRecord(await self.masters.read(f"/v1/workers/{segment(id, 'id')}", timeout=timeout))

    async def drain_worker(
        self, id: str, *, undo: bool = False, timeout: Duration | None = None
    ) -> WorkerRecord:
        """Stops assigning tasks to a worker, and returns the worker's record.

        The drain applies to the worker's ID, so the worker stays drained when it restarts.

        Args:
            id: The ID of the worker.
            undo: If true, ends the drain instead. The default is false.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        path = f"/v1/workers/{segment(id, 'id')}:drain"
        return WorkerRecord(await self.masters.write("POST", path, {"undo": undo}, timeout=timeout))

    async def add_push_worker(self, address: str, *, timeout: Duration | None = None) -> None:
        """Registers a push worker, which is a worker that the leader connects to.

        Args:
            address: The address at which the worker listens, as `host:port`.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        await self.masters.write("POST", "/v1/workers", {"push": address}, timeout=timeout)

    async def remove_worker(
        self, id: str, *, force: bool = False, timeout: Duration | None = None
    ) -> None:
        """Closes a worker's session, and rejects further connections from the worker's process.

        Args:
            id: The ID of the worker.
            force: If true, removes the worker even if it has running tasks, and requeues those tasks. The default is
                false.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        await self.masters.write(
            "DELETE", f"/v1/workers/{segment(id, 'id')}?{query(force=force)}", timeout=timeout
        )

    workers_sync = blocking_iterator(workers)
    worker_sync = blocking(worker)
    drain_worker_sync = blocking(drain_worker)
    add_push_worker_sync = blocking(add_push_worker)
    remove_worker_sync = blocking(remove_worker)
