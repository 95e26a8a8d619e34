"""Holds a client's idle connections, its client id, and its list of masters.

Configured addresses come from the client's settings. Learned addresses come from the member lists in the masters'
responses. A parameter named `at` is the index of an address in `Pool.addresses`.
"""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Sequence

from ..errors import NotTrusted
from .liveness import Liveness
from .member_refresh import refresher
from .members import Roster
from .numbers import Numbers
from .proof import Proof
from .settings import Address
from .websocket import WebSocket
from .wire import Answer, Connection

MAX_IDLE = 64  # the most idle connections that a pool keeps for later calls
REFRESH_INTERVAL = 1.5  # seconds without a response before the client requests the member list
# A client without a call for this long is dormant, and closes its connections after each refresh.
DORMANT_AFTER_SECONDS = 120.0
DORMANT_REFRESH_INTERVAL = 15.0  # seconds between two requests for the member list while the client is dormant

LOST = (OSError, NotTrusted)  # the exceptions which mean that a request got no response


class Pool:
    """The connection state of one client in one process.

    Each process has its own Pool, because a forked child must not share connections, locks or the client id with its
    parent.
    """

    def __init__(self, addresses: Sequence[Address], proof: Proof, learns: bool) -> None:
        self.addresses = list(addresses)  # Learned addresses are only appended, so that every index stays valid.
        self.roster = Roster()
        self._configured_count = len(addresses)
        self._learns_members = learns
        self._roster_lock = threading.RLock()
        self._refresher = refresher.get()
        self._last_call_time = self._last_refresh_time = time.monotonic()
        self.liveness = Liveness(len(addresses), self._probe)
        self._proof = proof
        self._lock = threading.Lock()
        self._idle: list[Connection] = []
        self._numbers = Numbers()
        self._in_outage = False
        # The monotonic time at which the latest answered request was sent.
        self.last_answered_send_time = -math.inf
        self._index_by_address = {str(address): i for i, address in enumerate(addresses)}
        # The idle WebSockets by request path, each with the index of its master.
        self.streams: dict[str, tuple[int, WebSocket]] = {}
        # For each path where a WebSocket upgrade has failed, the monotonic time before which no upgrade is tried again.
        self.no_stream_until: dict[str, float] = {}

    @property
    def has_reached_master(self) -> bool:
        """Whether a master has ever answered this client, even before a fork, which proves that its addresses are right."""
        return self.last_answered_send_time > -math.inf or bool(self.roster.cluster)

    def answered(self, at: int, answer: Answer) -> None:
        """Records a master's response, and chooses the master for later calls.

        Later calls go to the leader that the response names, if possible, and otherwise to the responding master.
        """
        self._in_outage = False
        leader = answer.headers.get("Taskraft-Leader", "")
        self.liveness.note_leader(at, leader)
        self.liveness.prefer(at, self._index_by_address.get(leader, at))

    def begin_outage(self) -> bool:
        """Records that no master responds. Returns True only for the first such call since the last response."""
        with self._lock:
            known = self._in_outage
            self._in_outage = True
        return not known

    def heard(self, at: int, answer: Answer, sent: float) -> None:
        """Learns the members from a master's response, and starts refreshing the member list in the background.

        `sent` is the monotonic time at which the request was sent.
        """
        self.last_answered_send_time = max(self.last_answered_send_time, sent)
        self._learn_members(at, answer)
        self._last_call_time = self._last_refresh_time = time.monotonic()
        if self.roster.cluster:
            self._refresher.add(self)

    def _learn_members(self, at: int, answer: Answer) -> None:
        if self._learns_members:
            with self._roster_lock:
                self.adopt(self.roster.updated(answer.headers, self.addresses[at].tls, at < self._configured_count))

    def adopt(self, roster: Roster) -> None:
        """Replaces the learned members by the members of `roster`. The configured addresses stay in use."""
        if roster == self.roster:
            return
        with self._roster_lock:
            self.roster = roster
            members = roster.addresses()
            for address in members:
                if address not in self.addresses:
                    self.addresses.append(address)
            index_by_address = {str(address): i for i, address in enumerate(self.addresses)}
            self.liveness.set_members({index_by_address[str(address)] for address in members})
            self._index_by_address = index_by_address
            for address in self.addresses[self._configured_count :]:
                if address not in members:
                    self.close_idle(address)

    def refresh(self) -> None:
        """Probes the preferred master to get the current member list, unless a recent response has included the list."""
        now = time.monotonic()
        dormant = now - self._last_call_time > DORMANT_AFTER_SECONDS
        if now - self._last_refresh_time < (DORMANT_REFRESH_INTERVAL if dormant else REFRESH_INTERVAL):
            return
        self._last_refresh_time = now
        self.liveness.check_preferred()
        if dormant:  # a master accepts only a limited number of connections
            self.close_idle()

    def close(self) -> None:
        """Closes the idle connections, and stops refreshing the member list until the next call."""
        self._refresher.remove(self)
        self.close_idle()

    def numbers(self) -> Numbers:
        """Returns the client id and the call numbers, by which the masters recognize a repeated call.

        An expired client id is replaced first.
        """
        if (numbers := self._numbers).expired():
            self.retire(numbers)
        return self._numbers

    def retire(self, numbers: Numbers) -> None:
        """Replaces the client id of `numbers` by a new id for later calls. Calls in progress keep the old id."""
        with self._lock:
            if self._numbers is numbers:
                self._numbers = Numbers()

    def take(self, at: int) -> Connection:
        """Returns the most recently used idle connection to a master, or a new connection if none is idle."""
        connection = self._connection_to(self.addresses[at])
        if at >= self._configured_count:
            connection.want_cluster = self.roster.cluster
        return connection

    def _connection_to(self, address: Address) -> Connection:
        trust = self._proof.trust if address.tls else None
        with self._lock:
            for i in range(len(self._idle) - 1, -1, -1):
                if self._idle[i].address is address:
                    connection = self._idle.pop(i)
                    if connection.trust is trust:
                        return connection
                    connection.close()  # the token has changed, and the new token may be meant for another server
        return Connection(address, trust)

    def give(self, connection: Connection) -> None:
        """Returns a connection to the pool for reuse. Closes the connection if it is unusable or the pool is full."""
        connection.waiting = None
        with self._lock:
            if connection.sock is not None and not connection.cut and len(self._idle) < MAX_IDLE:
                self._idle.append(connection)
                return
        connection.close()

    def close_idle(self, only: Address | None = None) -> None:
        """Closes all idle connections and WebSockets, or with `only`, just the idle HTTP connections to that address."""
        with self._lock:
            to_close = [c for c in self._idle if only is None or c.address is only]
            self._idle = [c for c in self._idle if c not in to_close]
        if only is None:
            to_close += [idle[1].connection for path in list(self.streams) if (idle := self.streams.pop(path, None))]
        for connection in to_close:
            connection.close()

    def _probe(self, at: int, timeout: float, waiting: Callable[[], float] | None, route: str) -> bool | None:
        """Requests a master's /livez. `liveness.Probe` describes the arguments and the result."""
        token = self._proof.token()
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        headers["Taskraft-Route"] = route
        while True:
            connection = self.take(at)
            try:
                answer = connection.exchange("GET", "/livez", headers, None, timeout, waiting)
            except LOST as e:
                connection.close()
                self.close_idle(connection.address)
                if connection.used and not isinstance(e, TimeoutError):
                    continue  # the master may have closed the idle connection long ago, so retry on a new connection
                return None
            self.give(connection)
            # The server at a learned address has not shown that it belongs to this cluster, so the request was not
            # sent.
            if answer.status == 401 and not connection.sent:
                return None
            self._learn_members(at, answer)
            self.liveness.note_leader(at, answer.headers.get("Taskraft-Leader", ""))
            return None if answer.status >= 500 else "Taskraft-Leaderless" not in answer.headers
