"""Reads the member list of a cluster from the headers of its masters' responses."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import NamedTuple

from .settings import Address, parse_address

MAX_MEMBERS = 32  # this limit bounds the number of addresses that a bad response can make a client connect to


class Roster(NamedTuple):
    """A cluster's id and member list. `members` has host:port addresses, separated by commas.

    `tls` is copied from the connection that delivered the list, so that a list cannot downgrade a client to plaintext.
    """

    cluster: str = ""
    members: str = ""
    tls: bool = False

    def updated(self, headers: Mapping[str, str], tls: bool, configured: bool) -> Roster:
        """Returns this roster, updated from the headers of a response.

        The cluster id changes only if the response comes from a `configured` address.
        """
        cluster = headers.get("Taskraft-Cluster") or self.cluster
        if cluster != self.cluster:
            return Roster(cluster, headers.get("Taskraft-Members", ""), tls) if configured else self
        members = headers.get("Taskraft-Members") or self.members
        return Roster(cluster, members, tls) if cluster and members != self.members else self

    def addresses(self) -> list[Address]:
        """Returns the members' addresses that are valid."""
        found = []
        for member in self.members.split(",")[:MAX_MEMBERS]:
            if "/" not in member:
                with contextlib.suppress(ValueError):
                    found.append(parse_address(member.strip(), self.tls))
        return found
