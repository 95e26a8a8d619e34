"""A client's idle connections, its client id and its view of the masters."""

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

MAX_IDLE = 64  # connections that are kept for later calls
REFRESH = 1.5  # seconds without a response before the members are asked for
DORMANT = 120.0  # seconds without a call before a client stops holding connections for that
REFRESH_DORMANT = 15.0

LOST = (OSError, NotTrusted)  # a request that got no answer


class Pool:
    """What a client has in one process: a fork must share no connection, lock or client id."""

    def __init__(self, addresses: Sequence[Address], proof: Proof, learns: bool) -> None:
        self.addresses = list(addresses)  # learned ones are appended, so that an index stays valid
        self.roster = Roster()
        self._configured = len(addresses)
        self._learns = learns
        self._learning = threading.RLock()
        self._refresher = refresher.get()
        self._called = self._refreshed = time.monotonic()
        self.liveness = Liveness(len(addresses), self._probe)
        self._proof = proof
        self._lock = threading.Lock()
        self._idle: list[Connection] = []
        self._numbers = Numbers()
        self._in_outage = False
        self.passed_at = -math.inf  # when the latest request that a master has answered was sent
        self._places = {str(address): i for i, address in enumerate(addresses)}
        self.streams: dict[str, tuple[int, WebSocket]] = {}  # idle WebSockets by their paths
        self.no_stream_until: dict[str, float] = {}  # by the paths that a master has not upgraded

    @property
    def has_reached_master(self) -> bool:
        """Whether a master has ever answered this client, also before a fork. Its addresses are then right."""
        return self.passed_at > -math.inf or bool(self.roster.cluster)

    def answered(self, at: int, answer: Answer) -> None:
        """Sends later calls to the leader that an answer names, or else to its master."""
        self._in_outage = False
        leader = answer.headers.get("Taskraft-Leader", "")
        self.liveness.note_leader(at, leader)
        self.liveness.prefer(at, self._places.get(leader, at))

    def begin_outage(self) -> bool:
        """Notes that no master answers. False: that is known since the last answer."""
        with self._lock:
            known = self._in_outage
            self._in_outage = True
        return not known

    def heard(self, at: int, answer: Answer, sent: float) -> None:
        """Learns the members from a master's response to a call, and keeps them up to date from then on."""
        self.passed_at = max(self.passed_at, sent)
        self._learn(at, answer)
        self._called = self._refreshed = time.monotonic()
        if self.roster.cluster:
            self._refresher.add(self)

    def _learn(self, at: int, answer: Answer) -> None:
        if self._learns:
            with self._learning:
                self.adopt(self.roster.updated(answer.headers, self.addresses[at].tls, at < self._configured))

    def adopt(self, roster: Roster) -> None:
        """Replaces the learned members. The configured addresses stay."""
        if roster == self.roster:
            return
        with self._learning:
            self.roster = roster
            members = roster.addresses()
            for address in members:
                if address not in self.addresses:
                    self.addresses.append(address)
            places = {str(address): i for i, address in enumerate(self.addresses)}
            self.liveness.set_members({places[str(address)] for address in members})
            self._places = places
            for address in self.addresses[self._configured :]:
                if address not in members:
                    self.close_idle(address)

    def refresh(self) -> None:
        """Asks for the members, unless a recent response has named them."""
        now = time.monotonic()
        dormant = now - self._called > DORMANT
        if now - self._refreshed < (REFRESH_DORMANT if dormant else REFRESH):
            return
        self._refreshed = now
        self.liveness.check_preferred()
        if dormant:  # a master takes only so many connections
            self.close_idle()

    def close(self) -> None:
        """Closes the idle connections, and stops asking for the members until the next call."""
        self._refresher.remove(self)
        self.close_idle()

    def numbers(self) -> Numbers:
        """Returns the numbers for a new call."""
        if (numbers := self._numbers).expired():
            self.retire(numbers)
        return self._numbers

    def retire(self, numbers: Numbers) -> None:
        """Gives new calls a new client id. Calls that are under way keep the old one."""
        with self._lock:
            if self._numbers is numbers:
                self._numbers = Numbers()

    def take(self, at: int) -> Connection:
        """Returns an idle connection to a master, the one used last, or a new one."""
        connection = self._connection_to(self.addresses[at])
        if at >= self._configured:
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
                    connection.close()  # the new token may be meant for another server
        return Connection(address, trust)

    def give(self, connection: Connection) -> None:
        """Keeps a connection for a later call, or closes it."""
        connection.waiting = None
        with self._lock:
            if connection.sock is not None and not connection.cut and len(self._idle) < MAX_IDLE:
                self._idle.append(connection)
                return
        connection.close()

    def close_idle(self, only: Address | None = None) -> None:
        """Closes the idle connections, or those to one master."""
        with self._lock:
            gone = [c for c in self._idle if only is None or c.address is only]
            self._idle = [c for c in self._idle if c not in gone]
        if only is None:
            gone += [idle[1].connection for path in list(self.streams) if (idle := self.streams.pop(path, None))]
        for connection in gone:
            connection.close()

    def _probe(self, at: int, timeout: float, waiting: Callable[[], float] | None, route: str) -> bool | None:
        """Asks a master whether it is alive: see liveness.Probe."""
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
                    continue  # the master may have closed it long ago
                return None
            self.give(connection)
            if answer.status == 401 and not connection.sent:  # a learned address has not shown its cluster
                return None
            self._learn(at, answer)
            self.liveness.note_leader(at, answer.headers.get("Taskraft-Leader", ""))
            return None if answer.status >= 500 else "Taskraft-Leaderless" not in answer.headers
