"""Noticing a master that has gone silent.

A machine that loses its power or its network closes no connection. When calls wait at a master
that sends nothing, one of them starts a probe of its /livez. If that gets no answer while another
master answers, all calls that wait there are ended, and are retried at the other master. Probing
is cheaper than sending slow calls twice, which would double the load on an overloaded cluster.

A master that does not answer its probe is left sooner once another master names a new leader.

An address that is no member's may be a proxy's, with several masters behind it. Each request to it has a
route, by which the proxy can choose the master. If a probe gets no answer while one with another route
does, the calls that wait there are retried with that route. All routes are probed, because a proxy may
have changed its choice since a call began, or may ignore routes and take its masters in turn.

No probe runs while all is well: the waiting calls watch the time.

A member that was learned from the cluster gets calls only after it has answered a probe. So no call
waits for an address that is unreachable from here, as behind a proxy.
"""

from __future__ import annotations

import functools
import math
import random
import threading
import time
from collections.abc import Callable, Collection
from dataclasses import dataclass, field

from .wire import Connection

QUIET = 0.3  # seconds without an answer from a master before it is probed
QUIET_WAITING = 1.0  # the same for calls that ask the master to wait, such as polls
PROBE_TIME = 0.5  # for the answer to a probe, unless the master is known to be slow
MAX_PROBE_TIME = 10.0
REMEMBER = 30.0  # seconds for which a master counts as silent, or as slow
EXPLORE_TIME = 2.0  # for the answer to the first probe of a learned member
EXPLORE_AGAIN = 0.5  # seconds before a learned member that has not answered is probed again
LOOK = 0.05  # seconds between two checks for a new leader or a new route
SUSPECT_TIME = 5.0  # seconds after a change of route, in which the proxy may still use its silent master
ROUTES = "07h"  # nginx and HAProxy hash these to different masters, among three or five

# Probes a master by its index, within a timeout, and calls back while it waits (see
# Connection.exchange). The last argument is the route.
# True: it knows a leader. False: it knows none. None: no answer.
Probe = Callable[[int, float, Callable[[], float] | None, str], bool | None]


@dataclass
class _Master:
    configured: bool = True
    member: bool = False  # the cluster lists this address
    reachable: bool | None = None  # as a probe has found; None: it has to be probed
    exploring: bool = False
    explore_after: float = 0.0
    waiting: dict[Connection, bool] = field(default_factory=dict)  # whether each call asks the master to wait
    heard: float = 0.0  # its last answer, or the end of the last probe
    probing: bool = False
    avoid_until: float = 0.0
    unreachable_until: float = 0.0  # a follower's word that it leads is ignored until then
    slow_time: float = PROBE_TIME  # for a probe, until slow_until
    slow_until: float = 0.0
    probed: float = 0.0  # the end of the last probe
    leader: str = ""  # as its last answer has named it
    route: str = field(default_factory=lambda: random.choice(ROUTES))
    rerouted: float = -math.inf  # when a silent master was last found behind this address

    def known(self) -> bool:
        return self.configured or self.member

    def usable(self) -> bool:
        return self.configured or (self.member and self.reachable is True)

    def routes(self) -> str:
        """Returns all routes, beginning with the present one."""
        first = ROUTES.index(self.route)
        return ROUTES[first:] + ROUTES[:first]

    def probe_time(self) -> float:
        return self.slow_time if time.monotonic() < self.slow_until else PROBE_TIME


class Liveness:
    """Tracks which masters answer, for all calls of one client in one process."""

    def __init__(self, count: int, probe: Probe) -> None:
        self.preferred = 0  # where the next call goes
        self._probe = probe
        self._lock = threading.Lock()
        self._masters = [_Master() for _ in range(count)]

    def set_members(self, members: Collection[int]) -> None:
        """Notes which masters the cluster lists. An index beyond the last one adds a learned master."""
        while len(self._masters) <= max(members, default=0):
            self._masters.append(_Master(configured=False))
        for i, master in enumerate(self._masters):
            master.member = i in members
            if not master.member:
                master.reachable = None
        if not self._masters[self.preferred].configured:
            self.explore()  # the configured addresses may be gone for good
        if not self._masters[self.preferred].known():
            self.preferred = self.after(self.preferred)[0]

    def after(self, at: int) -> list[int]:
        """Returns the usable masters in the order to try after one: those that were silent come last."""
        return [i for i in self._ranked(at) if self._masters[i].usable()]

    def _ranked(self, at: int) -> list[int]:
        count, now = len(self._masters), time.monotonic()

        def rank(i: int) -> tuple[bool, ...]:
            master = self._masters[i]
            # A proxy comes before unreachable members, and a replaced master behind the present ones.
            promising = master.member and (master.configured or master.reachable is True)
            return i == at, master.avoid_until > now, i != self.preferred, not promising, not master.configured

        ring = [(at + i) % count for i in range(1, count + 1)]
        return sorted((i for i in ring if self._masters[i].known()), key=rank)

    def prefer(self, at: int, leader: int) -> None:
        """Notes an answer. Calls go to the leader, as forwarding doubles the masters' work.

        An address that is no member's, such as a proxy's, is not left for a learned one.
        """
        answering, master = self._masters[at], self._masters[leader]
        in_reach = max(master.avoid_until, master.unreachable_until) <= time.monotonic()
        follow = in_reach and (master.configured or answering.member)
        if follow and master.usable():
            self.preferred = leader
            return
        if answering.known():
            self.preferred = at
        if follow and master.member:
            self.explore()

    def note_leader(self, at: int, leader: str) -> None:
        """Notes the header Taskraft-Leader of an answer, or "" if it has none."""
        self._masters[at].leader = leader

    def route(self, at: int) -> str:
        """Returns the header Taskraft-Route for a request."""
        return self._masters[at].route

    def turn_route(self, at: int) -> None:
        """Has a proxy choose another master, because the present one cannot serve calls."""
        master = self._masters[at]
        master.route = master.routes()[1]

    def unreachable(self, at: int) -> None:
        """Notes that a connection to a master has failed."""
        self._masters[at].unreachable_until = time.monotonic() + REMEMBER
        self._masters[at].reachable = None

    def explore(self) -> None:
        """Probes the learned members that are not usable yet, without waiting for them."""
        for at, master in enumerate(self._masters):
            with self._lock:
                if master.usable() or not master.member or master.exploring or time.monotonic() < master.explore_after:
                    continue
                master.exploring = True
            _in_background(self._explore, at)

    def explored(self) -> bool:
        """Reports whether every learned member has been probed."""
        return all(m.configured or not m.member or m.reachable is not None for m in self._masters)

    def _explore(self, at: int) -> None:
        master = self._masters[at]
        try:
            self._reach(at, EXPLORE_TIME)
        finally:
            master.explore_after = time.monotonic() + EXPLORE_AGAIN
            master.exploring = False

    def _reach(self, at: int, timeout: float) -> bool | None:
        """Probes a master, and notes whether it is reachable."""
        has_leader = self._probe(at, timeout, None, self.route(at))
        self._masters[at].reachable = has_leader is not None
        if has_leader is None:
            self._masters[at].unreachable_until = time.monotonic() + REMEMBER
        return has_leader

    def begin(self, at: int, connection: Connection, waits: bool, cuts: int = 0) -> Callable[[], float]:
        """Notes that a call waits at a master, and returns its callback for Connection.waiting.

        cuts is how often the call has been ended for a silence.
        """
        master, began = self._masters[at], time.monotonic()
        limit = QUIET_WAITING if waits else QUIET
        with self._lock:
            master.waiting[connection] = waits

        def waiting() -> float:
            if not master.member and not waits:
                return self._watch_behind_proxy(at, connection, began, cuts)
            left = max(began, master.heard, connection.moved) + limit - time.monotonic()
            if left > 0:
                return left
            if len(self._ranked(at)) > 1 or not master.member:
                self._start_probe(at)
            return limit

        return waiting

    def _watch_behind_proxy(self, at: int, connection: Connection, began: float, cuts: int) -> float:
        """Watches one call, because the answers to other calls may come from other masters. Returns when to look again."""
        master, now = self._masters[at], time.monotonic()
        # The limit doubles, so that a call which is merely slow finishes in the end.
        left: float = max(began + QUIET * 2**cuts, connection.moved + QUIET_WAITING) - now
        if left > 0:
            return left
        if began < master.rerouted + SUSPECT_TIME:
            connection.abort()
        elif now > master.probed + QUIET:
            self._start_probe(at, len(ROUTES))
        return LOOK

    def end(self, at: int, connection: Connection, answered: bool) -> None:
        """Notes that a call no longer waits."""
        master = self._masters[at]
        with self._lock:
            master.waiting.pop(connection, None)
        if answered:
            master.heard = time.monotonic()

    def check_preferred(self) -> None:
        """Probes the master that the next call would go to, and leaves it if it is gone."""
        at = self.preferred
        claimed = self._claim_probe(at)
        if claimed:
            self._check(at)

    def _start_probe(self, at: int, count: int = 1) -> None:
        claimed = self._claim_probe(at)
        if claimed:
            _in_background(functools.partial(self._check, count=count), at)

    def _claim_probe(self, at: int) -> bool:
        with self._lock:
            free = not self._masters[at].probing
            self._masters[at].probing = True
        return free

    def _check(self, at: int, count: int = 1) -> None:
        """Probes an address with count routes, until one of them is found to be in trouble."""
        master = self._masters[at]
        try:
            for route in master.routes()[:count]:
                if not self._check_once(at, route):
                    break
        finally:
            master.heard = master.probed = time.monotonic()
            master.probing = False

    def _check_once(self, at: int, route: str) -> bool:
        """Probes a master, and leaves it if another one is in better shape. True: it is well."""
        master, began = self._masters[at], time.monotonic()
        allowed = master.probe_time()
        asked, left = False, False
        escape: Callable[[], None] | None = None

        def waiting() -> float:
            nonlocal asked, left, escape
            waited = time.monotonic() - began
            if left or waited < LOOK:
                return allowed if left else LOOK - waited
            if escape is not None:
                left = True
                escape()
                return allowed
            if waited < allowed:
                escape = self._escape_to_new_leader(at)
            elif not asked:
                asked, escape = True, self._escape_from_silence(at, route)
            if escape is not None:
                return 0.001  # a last look before the escape: this process may have been the one that stood still
            return max(LOOK, waited / 10)  # an overloaded cluster gets fewer probes

        has_leader = self._probe(at, 2 * allowed, waiting, route)
        if has_leader is not None and time.monotonic() - began > allowed:
            master.slow_time = min(2 * allowed, MAX_PROBE_TIME)
            master.slow_until = time.monotonic() + REMEMBER
        if not has_leader and not left:
            if has_leader is None:
                escape = escape or self._escape_from_silence(at, route)
            else:
                escape = self._escape_to_master(at, need_leader=True)
            if escape is not None:
                escape()
        return bool(has_leader) and not left

    def _escape_to_new_leader(self, at: int) -> Callable[[], None] | None:
        """Returns a function that leaves a master, if the next one knows a leader that this master has not named."""
        old_leader = self._masters[at].leader
        self.explore()
        if not old_leader:
            return None
        i = self.after(at)[0]
        other = self._masters[i]
        if i == at or not self._reach(i, other.probe_time()) or other.leader in ("", old_leader):
            return None
        return functools.partial(self._leave, at, i)

    def _escape_from_silence(self, at: int, route: str) -> Callable[[], None] | None:
        """Returns a function that takes the calls at a silent address to another master or route, if one answers."""
        if len(self.after(at)) == 1:  # the members are out of reach behind a proxy, and each would cost a probe's time
            return self._escape_to_route(at, route) or self._escape_to_master(at, need_leader=False)
        return self._escape_to_master(at, need_leader=False) or self._escape_to_route(at, route)

    def _escape_to_master(self, at: int, need_leader: bool) -> Callable[[], None] | None:
        other = self._other(at, need_leader)
        return None if other is None else functools.partial(self._leave, at, other)

    def _escape_to_route(self, at: int, silent_route: str) -> Callable[[], None] | None:
        master = self._masters[at]
        if master.member or not master.configured:
            return None
        for route in master.routes().replace(silent_route, ""):
            if self._probe(at, master.probe_time(), None, route) is not None:
                return functools.partial(self._reroute, at, route)
        return None

    def _reroute(self, at: int, route: str) -> None:
        """Ends the calls that wait at a proxy, so that they are retried with another route."""
        master = self._masters[at]
        master.route, master.rerouted = route, time.monotonic()
        with self._lock:
            for connection, waits in master.waiting.items():
                if waits:  # the others end themselves, in _watch_behind_proxy
                    connection.abort()

    def _other(self, at: int, need_leader: bool) -> int | None:
        """Returns another master that answers, preferably one that knows a leader."""
        leaderless = None
        self.explore()
        for i in self._ranked(at):
            if i == at:
                continue
            has_leader = self._reach(i, self._masters[i].probe_time())
            if has_leader:
                self._masters[i].avoid_until = 0.0
                return i
            if has_leader is None:
                self._masters[i].avoid_until = time.monotonic() + REMEMBER
            elif leaderless is None:
                leaderless = i
        return None if need_leader else leaderless

    def _leave(self, at: int, other: int) -> None:
        """Ends the calls that wait at a master, and sends them and later ones to another."""
        master = self._masters[at]
        master.avoid_until = time.monotonic() + REMEMBER
        self.preferred = other
        with self._lock:
            for connection in master.waiting:
                if time.monotonic() - connection.moved > QUIET_WAITING:  # a transfer can delay probes by filling the link
                    connection.abort()


def _in_background(probe: Callable[[int], None], at: int) -> None:
    try:
        threading.Thread(target=probe, args=(at,), name="taskraft-probe", daemon=True).start()
    except RuntimeError:  # the interpreter is exiting, or has no thread to spare
        probe(at)
