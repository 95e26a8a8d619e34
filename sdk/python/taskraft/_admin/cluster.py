"""The cluster itself: its status, its members and its settings."""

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

_SLOW = 60.0  # seconds that the masters may need for a change of their membership or leader


@dataclasses.dataclass(frozen=True)
class Retention:
    """The result of set_retention: the limit in effect, and how many dead letters the change deletes."""

    retain_count: int
    dead_letters_deleted: int


class ClusterCalls(Calls):
    """The calls for the cluster. master is the HTTP address of the one to ask; "" is any."""

    async def status(self, master: str = "", *, timeout: Duration | None = None) -> MasterStatus:
        """Returns the status of one master, with the leader that it knows."""
        return MasterStatus(await self._ask(master, "/v1/cluster/status", timeout))

    async def digest(self, master: str = "", *, timeout: Duration | None = None) -> StateDigest:
        """Returns the SHA-256 of one master's replicated state."""
        return StateDigest(await self._ask(master, "/v1/cluster/digest", timeout))

    async def state_hash(
        self, master: str = "", *, index: int = 0, timeout: Duration | None = None
    ) -> StateHash:
        """Returns the hash of one master's state after a log entry, by default its last."""
        return StateHash(await self._ask(master, f"/v1/cluster/hash?{query(index=index)}", timeout))

    async def _ask(self, master: str, path: str, timeout: Duration | None) -> dict[str, Any]:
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
        """Returns the masters of the cluster."""
        answer = await self.masters.read("/v1/cluster/members", timeout=timeout)
        return [Member(member) for member in answer.get("members", ())]

    async def add_member(
        self, name: str, raft: str, *, replace: bool = False, timeout: Duration | None = None
    ) -> list[Member]:
        """Adds a running master without data, by its Raft address, and returns the members."""
        body = {"name": name, "raft": raft, "replace": replace}
        answer = await self._change("POST", "/v1/cluster/members", body, timeout)
        return [Member(member) for member in answer.get("members", ())]

    async def remove_member(
        self, name: str, *, force: bool = False, timeout: Duration | None = None
    ) -> None:
        """Removes a master, unless the others would have no quorum.

        force removes it even while another master is still copying history.
        """
        path = f"/v1/cluster/members/{segment(name)}?{query(force=force)}"
        await self._change("DELETE", path, None, timeout)

    async def transfer_leadership(
        self, to: str = "", *, timeout: Duration | None = None
    ) -> LeaderInfo:
        """Makes the member of this name the leader, by default the best follower."""
        answer = await self._change("POST", "/v1/cluster:transfer", {"to": to}, timeout)
        return LeaderInfo(answer.get("leader", {}))

    async def finalize(
        self, level: int, *, dry_run: bool = False, timeout: Duration | None = None
    ) -> int:
        """Raises the feature level, which cannot be undone, and returns the level in effect."""
        body = {"level": level, "validate_only": dry_run}
        answer = await self._change("POST", "/v1/cluster:finalize", body, timeout)
        return int(answer.get("feature_level", 0))

    async def hold_upgrade(self, held: bool = True, *, timeout: Duration | None = None) -> None:
        """Keeps the leader from finalizing the current upgrade by itself. False allows that again."""
        await self._change("POST", "/v1/cluster:finalize", {"hold": bool(held)}, timeout)

    async def set_lock(
        self, locked: bool, *, dry_run: bool = False, timeout: Duration | None = None
    ) -> None:
        """Makes all masters require TLS, or allow plaintext again."""
        body = {"locked": locked, "validate_only": dry_run}
        await self._change("POST", "/v1/cluster:lock", body, timeout)

    async def set_retention(
        self, count: int, *, dry_run: bool = False, timeout: Duration | None = None
    ) -> Retention:
        """Limits the finished task records of all queues; 0 is the default.

        The result has the number of dead letters that this deletes. `dry_run` only counts them.
        """
        body = {"retain_count": count, "validate_only": bool(dry_run)}
        answer = await self._change("POST", "/v1/cluster:retention", body, timeout)
        return Retention(int(answer.get("retain_count", 0)), int(answer.get("dead_letters_deleted", 0)))

    async def set_blob_bytes(self, limit: int, *, timeout: Duration | None = None) -> int:
        """Limits the bytes of all large values, and returns the limit in effect. 0 is the default."""
        answer = await self._change("POST", "/v1/cluster:retention", {"blob_bytes": limit}, timeout)
        return int(answer["blob_bytes"])

    async def set_archive(self, retain: Duration, *, timeout: Duration | None = None) -> None:
        """Sets how long the archive keeps finished tasks. 0 turns it off, and deletes it."""
        await self._change("POST", "/v1/cluster:archive", {"retain": duration(retain, "retain")}, timeout)

    async def resume_cluster(self, *, timeout: Duration | None = None) -> None:
        """Ends the pauses of queues, schedules and retention that a restore has added. Needs feature level 8."""
        await self._change("POST", "/v1/cluster:resume", {}, timeout)

    async def _change(
        self, method: str, path: str, body: Any, timeout: Duration | None
    ) -> dict[str, Any]:
        """Makes a change that has no call number."""
        response = await self.masters.request(method, path, body, wait=_SLOW, timeout=timeout)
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
