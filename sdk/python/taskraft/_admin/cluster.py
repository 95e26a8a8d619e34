"""Defines the methods that inspect and change a cluster's status, membership and settings."""

from __future__ import annotations

import dataclasses
from typing import Any

from .._core.durations import Duration, duration
from .._core.notices import log_warnings
from .._core.sync_bridge import blocking
from .._transport.masters import Masters
from .._transport.pages import query, segment
from ..records import LeaderInfo, MasterStatus, Member, StateDigest, StateHash
from .base import Calls

_CHANGE_WAIT_SECONDS = 60.0  # seconds that the masters may need to change their membership or leader


@dataclasses.dataclass(frozen=True)
class Retention:
    """The result of `Client.set_retention`.

    Attributes:
        retain_count: The limit on finished task records that is in effect.
        dead_letters_deleted: The number of dead letters that the change deletes.
    """

    retain_count: int
    dead_letters_deleted: int


class ClusterCalls(Calls):
    """The methods of `Client` that inspect and configure the cluster itself."""

    async def status(self, master: str = "", *, timeout: Duration | None = None) -> MasterStatus:
        """Returns the status of one master, including the leader that this master knows.

        Args:
            master: The HTTP address of the master to query. By default, any master responds.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        return MasterStatus(await self._read_from_master(master, "/v1/cluster/status", timeout))

    async def digest(self, master: str = "", *, timeout: Duration | None = None) -> StateDigest:
        """Returns the SHA-256 digest of one master's replicated state.

        Args:
            master: The HTTP address of the master to query. By default, any master responds.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        return StateDigest(await self._read_from_master(master, "/v1/cluster/digest", timeout))

    async def state_hash(
        self, master: str = "", *, index: int = 0, timeout: Duration | None = None
    ) -> StateHash:
        """Returns the hash of one master's state after a log entry.

        Args:
            master: The HTTP address of the master to query. By default, any master responds.
            index: The index of the log entry. The default, 0, selects the master's last entry.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        return StateHash(await self._read_from_master(master, f"/v1/cluster/hash?{query(index=index)}", timeout))

    async def _read_from_master(self, master: str, path: str, timeout: Duration | None) -> dict[str, Any]:
        if not master:
            return await self.masters.read(path, timeout=timeout)
        settings = dataclasses.replace(self.masters.settings, masters=(master,))
        one = Masters(settings, self.masters.patience, learns=False)
        one.version_check = self.masters.version_check
        try:
            return await one.read(path, timeout=timeout)
        finally:
            one.close()

    async def members(self, *, timeout: Duration | None = None) -> list[Member]:
        """Returns the masters that are members of the cluster.

        Args:
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        answer = await self.masters.read("/v1/cluster/members", timeout=timeout)
        return [Member(member) for member in answer.get("members", ())]

    async def add_member(
        self, name: str, raft: str, *, replace: bool = False, timeout: Duration | None = None
    ) -> list[Member]:
        """Adds a master to the cluster. The new master must be running, and must have no data.

        Args:
            name: The name of the new master.
            raft: The Raft address of the new master, as `host:port`.
            replace: If true, replaces the member of the same name, whose data is lost. The default is false.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.

        Returns:
            The members of the cluster after the change.
        """
        body = {"name": name, "raft": raft, "replace": replace}
        answer = await self._change("POST", "/v1/cluster/members", body, timeout)
        return [Member(member) for member in answer.get("members", ())]

    async def remove_member(
        self, name: str, *, force: bool = False, timeout: Duration | None = None
    ) -> None:
        """Removes a master from the cluster.

        Args:
            name: The name of the master.
            force: If true, removes the master even while another master is still copying history. The default is false.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.

        Raises:
            Refused: If the remaining masters would have no quorum.
        """
        path = f"/v1/cluster/members/{segment(name)}?{query(force=force)}"
        await self._change("DELETE", path, None, timeout)

    async def transfer_leadership(
        self, to: str = "", *, timeout: Duration | None = None
    ) -> LeaderInfo:
        """Makes another master the leader, and returns the new leader.

        Args:
            to: The name of the new leader. By default, the cluster chooses the best follower.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        answer = await self._change("POST", "/v1/cluster:transfer", {"to": to}, timeout)
        return LeaderInfo(answer.get("leader", {}))

    async def finalize(
        self, level: int, *, dry_run: bool = False, timeout: Duration | None = None
    ) -> int:
        """Raises the cluster's feature level, which cannot be undone, and returns the level in effect.

        Args:
            level: The new feature level.
            dry_run: If true, only validates the change. The default is false.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        body = {"level": level, "validate_only": dry_run}
        answer = await self._change("POST", "/v1/cluster:finalize", body, timeout)
        return int(answer.get("feature_level", 0))

    async def hold_upgrade(self, held: bool = True, *, timeout: Duration | None = None) -> None:
        """Prevents the leader from finalizing the current upgrade automatically.

        Args:
            held: True, the default, holds the upgrade. False allows automatic finalization again.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        await self._change("POST", "/v1/cluster:finalize", {"hold": bool(held)}, timeout)

    async def set_lock(
        self, locked: bool, *, dry_run: bool = False, timeout: Duration | None = None
    ) -> None:
        """Makes all masters require TLS, or allows plaintext connections again.

        Args:
            locked: True requires TLS, and false allows plaintext.
            dry_run: If true, only validates the change. The default is false.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        body = {"locked": locked, "validate_only": dry_run}
        await self._change("POST", "/v1/cluster:lock", body, timeout)

    async def set_retention(
        self, count: int, *, dry_run: bool = False, timeout: Duration | None = None
    ) -> Retention:
        """Limits the number of finished task records that the cluster retains across all queues.

        Args:
            count: The maximum number of records. 0 restores the default limit.
            dry_run: If true, only counts the dead letters that the change would delete. The default is false.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.

        Returns:
            The limit in effect, and the number of dead letters that the change deletes.
        """
        body = {"retain_count": count, "validate_only": bool(dry_run)}
        answer = await self._change("POST", "/v1/cluster:retention", body, timeout)
        return Retention(int(answer.get("retain_count", 0)), int(answer.get("dead_letters_deleted", 0)))

    async def set_blob_bytes(self, limit: int, *, timeout: Duration | None = None) -> int:
        """Limits the total size of the cluster's large values, and returns the limit in effect, in bytes.

        Args:
            limit: The maximum size in bytes. 0 restores the default limit.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        answer = await self._change("POST", "/v1/cluster:retention", {"blob_bytes": limit}, timeout)
        return int(answer["blob_bytes"])

    async def set_archive(self, retain: Duration, *, timeout: Duration | None = None) -> None:
        """Sets how long the archive retains finished tasks.

        Args:
            retain: The retention period, in seconds or as a `timedelta`. 0 turns the archive off and deletes its
                contents.
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        await self._change("POST", "/v1/cluster:archive", {"retain": duration(retain, "retain")}, timeout)

    async def resume_cluster(self, *, timeout: Duration | None = None) -> None:
        """Resumes the queues, schedules and retention that a restore from a backup has paused.

        This method needs feature level 8.

        Args:
            timeout: The time limit for the call, in seconds or as a `timedelta`. The default, `None`, sets no limit of
                its own.
        """
        await self._change("POST", "/v1/cluster:resume", {}, timeout)

    async def _change(
        self, method: str, path: str, body: Any, timeout: Duration | None
    ) -> dict[str, Any]:
        """Sends a change without a call number (the masters' deduplication key), and logs the response's warnings."""
        response = await self.masters.request(method, path, body, wait=_CHANGE_WAIT_SECONDS, timeout=timeout)
        answer: dict[str, Any] = response.json()
        log_warnings(answer)
        return answer

    status_sync = blocking(status)
    digest_sync = blocking(digest)
    state_hash_sync = blocking(state_hash)
    members_sync = blocking(members)
    add_member_sync = blocking(add_member)
    remove_member_sync = blocking(remove_member)
    transfer_leadership_sync = blocking(transfer_leadership)
    finalize_sync = blocking(finalize)
    hold_upgrade_sync = blocking(hold_upgrade)
    set_lock_sync = blocking(set_lock)
    set_retention_sync = blocking(set_retention)
    set_blob_bytes_sync = blocking(set_blob_bytes)
    set_archive_sync = blocking(set_archive)
    resume_cluster_sync = blocking(resume_cluster)
