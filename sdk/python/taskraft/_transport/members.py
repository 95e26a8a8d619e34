"""The members of a cluster, as its masters name them in the headers of their responses."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import NamedTuple

from .settings import Address, parse_address

MAX_MEMBERS = 32  # bounds what a bad response can make a client connect to


class Roster(NamedTuple):
    """A cluster's id, and its members' addresses as host:port, separated by commas.

    tls is taken from the connection that brought the list, so no list leads from TLS to plaintext.
    """

    cluster: str = ""
    members: str = ""
    tls: bool = False

    def updated(self, headers: Mapping[str, str], tls: bool, configured: bool) -> Roster:
        """Returns the roster after a response. Only a configured address can name another cluster."""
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
