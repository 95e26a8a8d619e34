"""Detects unresponsive masters, and moves the calls that wait for them to another master.

A machine that loses power or its network does not close its connections. When calls wait for a master that sends
nothing, one of the calls starts a probe, which is a request for the master's /livez. If the probe gets no response
while another master responds, all calls that wait for the unresponsive master are aborted, and are retried at the other
master. Probing is cheaper than sending slow calls twice, which would double the load on an overloaded cluster.

The client does not wait for the probe's timeout if another master already names a new leader.

An address that is not in the cluster's member list may belong to a proxy with several masters behind it. Each request
has a route, a header that the proxy can hash to choose a master. If a probe gets no response while a probe with another
route does, the waiting calls are retried with the working route. All routes are probed, because a proxy may have
changed its choice since a call started, or may ignore routes and use round-robin.

This module starts no probes while the masters respond. Instead of a timer thread, the waiting calls check the time.

A member that was learned from the cluster gets calls only after it has answered a probe. So no call waits for an
address that this client cannot reach, such as the address of a master behind a proxy.

A parameter named `at` is the index of an address in `Pool.addresses`. All points in time are monotonic times.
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

QUIET = 0.3  # seconds without a response from a master before the master is probed
# Seconds without a response before a probe, for calls that the master holds on purpose, such as long polls.
QUIET_WAITING = 1.0
PROBE_TIME = 0.5  # the timeout of a probe in seconds, unless the master is known to be slow
MAX_PROBE_TIME = 10.0
REMEMBER = 30.0  # seconds for which a master stays marked as unresponsive, unreachable or slow
FIRST_PROBE_TIMEOUT = 2.0  # seconds to wait for the response to the first probe of a learned member
FIRST_PROBE_RETRY_DELAY = 0.5  # seconds before a learned member that has not answered is probed again
CHECK_INTERVAL = 0.05  # seconds between two checks for a new leader or a new route
# After the client has steered a proxy away from an unresponsive master, the proxy may still send calls to that master
# for this many seconds.
SUSPECT_TIME = 5.0
# The values of the Taskraft-Route header, one character each. A proxy hashes the header to choose a master. With three
# or five masters, nginx and HAProxy send each of these values to a different master.
ROUTES = "07h"

# A function that probes a master. Its arguments are the master's index, a timeout in seconds, a callback that runs
# while the probe waits (see Connection.exchange), and the route. It returns True if the master knows a leader, False if
# the master knows no leader, and None if there is no response.
Probe = Callable[[int, float, Callable[[], float] | None, str], bool | None]


@dataclass
class _Master:
    """The client's knowledge about the health of the master, or the proxy, at one address."""

    configured: bool = True  # whether the address comes from the client's settings
    member: bool = False  # whether the cluster's member list has this address
    reachable: bool | None = None  # the result of the latest probe, or None if the master has to be probed
    exploring: bool = False
    explore_after: float = 0.0
    # The connections of the waiting calls. The value is True for a call that the master holds on purpose.
    waiting: dict[Connection, bool] = field(default_factory=dict)
    last_contact: float = 0.0  # the time of the master's last response, or of the end of the last probe
    probing: bool = False
    avoid_until: float = 0.0
    # Until this time, calls do not switch to this master when a follower names it as the leader.
    unreachable_until: float = 0.0
    slow_probe_timeout: float = PROBE_TIME  # the probe timeout in seconds that applies until slow_until
    slow_until: float = 0.0
    probed: float = 0.0  # when the last probe finished
    leader: str = ""  # the leader that the master's last response has named
    route: str = field(default_factory=lambda: random.choice(ROUTES))
    rerouted: float = -math.inf  # when an unresponsive master was last found behind this address

    def is_known(self) -> bool:
        return self.configured or self.member

    def is_usable(self) -> bool:
        return self.configured or (self.member and self.reachable is True)

    def routes(self) -> str:
        """Returns all values of the Taskraft-Route header, by which a proxy chooses a master. The current value is
        first.
        """
        first = ROUTES.index(self.route)
        return ROUTES[first:] + ROUTES[:first]

    def probe_timeout(self) -> float:
        return self.slow_probe_timeout if time.monotonic() < self.slow_until else PROBE_TIME


class Liveness:
    """Tracks which masters respond, for all calls of one client in one process."""

    def __init__(self, count: int, probe: Probe) -> None:
        self.preferred = 0  # the index of the master that gets the next call
        self._probe = probe
        self._lock = threading.Lock()
        self._masters = [_Master() for _ in range(count)]

    def set_members(self, members: Collection[int]) -> None:
        """Records the indexes of the cluster's current members. An index that is not tracked yet adds a learned master."""
        while len(self._masters) <= max(members, default=0):
            self._masters.append(_Master(configured=False))
        for i, master in enumerate(self._masters):
            master.member = i in members
            if not master.member:
                master.reachable = None
        if not self._masters[self.preferred].configured:
            self.explore()  # the configured addresses may be gone permanently
        if not self._masters[self.preferred].is_known():
            self.preferred = self.after(self.preferred)[0]

    def after(self, at: int) -> list[int]:
        """Returns the indexes of the usable masters, in the order in which to try them after the master `at`.

        Recently unresponsive masters come late, and `at` itself comes last.
        """
        return [i for i in self._ranked(at) if self._masters[i].is_usable()]

    def _ranked(self, at: int) -> list[int]:
        count, now = len(self._masters), time.monotonic()

        def rank(i: int) -> tuple[bool, ...]:
            master = self._masters[i]
            # A proxy ranks before unreachable members, and a replaced master ranks after the current members.
            promising = master.member and (master.configured or master.reachable is True)
            return i == at, master.avoid_until > now, i != self.preferred, not promising, not master.configured

        ring = [(at + i) % count for i in range(1, count + 1)]
        return sorted((i for i in ring if self._masters[i].is_known()), key=rank)

    def prefer(self, at: int, leader: int) -> None:
        """Chooses the master for later calls, after the master `at` has responded and named `leader`.

        Calls go to the leader if it is reachable, because forwarding doubles the masters' work. The exception is a
        client that talks to a proxy, or to any other address outside the member list. That client switches only if the
        leader's address is in its settings.
        """
        answering, master = self._masters[at], self._masters[leader]
        in_reach = max(master.avoid_until, master.unreachable_until) <= time.monotonic()
        follow = in_reach and (master.configured or answering.member)
        if follow and master.is_usable():
            self.preferred = leader
            return
        if answering.is_known():
            self.preferred = at
        if follow and master.member:
            self.explore()

    def note_leader(self, at: int, leader: str) -> None:
        """Records the Taskraft-Leader header of a master's response. `leader` is empty if the header is missing."""
        self._masters[at].leader = leader

    def route(self, at: int) -> str:
        """Returns the value of the Taskraft-Route header for the next request to an address."""
        return self._masters[at].route

    def turn_route(self, at: int) -> None:
        """Switches to the next route, so that a proxy chooses another master. Call it when a master cannot serve calls."""
        master = self._masters[at]
        master.route = master.routes()[1]

    def unreachable(self, at: int) -> None:
        """Records that a connection to a master has failed."""
        self._masters[at].unreachable_until = time.monotonic() + REMEMBER
        self._masters[at].reachable = None

    def explore(self) -> None:
        """Checks in the background whether the masters that were learned from the member list are reachable.

        Masters that are already usable are skipped.
        """
        for at, master in enumerate(self._masters):
            with self._lock:
                if master.is_usable() or not master.member or master.exploring or time.monotonic() < master.explore_after:
                    continue
                master.exploring = True
            _run_in_background(self._explore, at)

    def explored(self) -> bool:
        """Reports whether each master that was learned from the member list has been checked for reachability."""
        return all(m.configured or not m.member or m.reachable is not None for m in self._masters)

    def _explore(self, at: int) -> None:
        master = self._masters[at]
        try:
            self._probe_reachability(at, FIRST_PROBE_TIMEOUT)
        finally:
            master.explore_after = time.monotonic() + FIRST_PROBE_RETRY_DELAY
            master.exploring = False

    def _probe_reachability(self, at: int, timeout: float) -> bool | None:
        """Probes a master, records whether it is reachable, and returns the result as `Probe` describes."""
        has_leader = self._probe(at, timeout, None, self.route(at))
        self._masters[at].reachable = has_leader is not None
        if has_leader is None:
            self._masters[at].unreachable_until = time.monotonic() + REMEMBER
        return has_leader

    def begin(self, at: int, connection: Connection, waits: bool, cuts: int = 0) -> Callable[[], float]:
        """Registers a call that waits for a master, and returns the callback for `Connection.waiting`.

        The caller must call `end` afterwards. `waits` is True if the master holds the call on purpose, as in a long
        poll. `cuts` is how often the call has already been aborted because a master was unresponsive.
        """
        master, began = self._masters[at], time.monotonic()
        limit = QUIET_WAITING if waits else QUIET
        with self._lock:
            master.waiting[connection] = waits

        def waiting() -> float:
            if not master.member and not waits:
                return self._watch_behind_proxy(at, connection, began, cuts)
            left = max(began, master.last_contact, connection.moved) + limit - time.monotonic()
            if left > 0:
                return left
            if len(self._ranked(at)) > 1 or not master.member:
                self._start_probe(at)
            return limit

        return waiting

    def _watch_behind_proxy(self, at: int, connection: Connection, began: float, cuts: int) -> float:
        """Checks one call to a possible proxy for silence, and returns the seconds until the next check.

        Each call is checked individually, because the responses to other calls may come from other masters.
        """
        master, now = self._masters[at], time.monotonic()
        # The limit doubles with each abort, so that a call which is merely slow eventually finishes.
        left: float = max(began + QUIET * 2**cuts, connection.moved + QUIET_WAITING) - now
        if left > 0:
            return left
        if began < master.rerouted + SUSPECT_TIME:
            connection.abort()
        elif now > master.probed + QUIET:
            self._start_probe(at, len(ROUTES))
        return CHECK_INTERVAL

    def end(self, at: int, connection: Connection, answered: bool) -> None:
        """Unregisters a call that `begin` has registered. `answered` is True if the master has responded."""
        master = self._masters[at]
        with self._lock:
            master.waiting.pop(connection, None)
        if answered:
            master.last_contact = time.monotonic()

    def check_preferred(self) -> None:
        """Probes the master that would get the next call, and fails over if that master is unhealthy."""
        at = self.preferred
        claimed = self._claim_probe(at)
        if claimed:
            self._check(at)

    def _start_probe(self, at: int, count: int = 1) -> None:
        claimed = self._claim_probe(at)
        if claimed:
            _run_in_background(functools.partial(self._check, count=count), at)

    def _claim_probe(self, at: int) -> bool:
        """Marks an address as being probed. Returns False if another probe of the address is already running."""
        with self._lock:
            free = not self._masters[at].probing
            self._masters[at].probing = True
        return free

    def _check(self, at: int, count: int = 1) -> None:
        """Checks the health of the masters behind an address, and stops at the first unhealthy master.

        The address may be a proxy, so up to `count` routes are probed. A route is a header value by which a proxy
        chooses a master.
        """
        master = self._masters[at]
        try:
            for route in master.routes()[:count]:
                if not self._check_once(at, route):
                    break
        finally:
            master.last_contact = master.probed = time.monotonic()
            master.probing = False

    def _check_once(self, at: int, route: str) -> bool:
        """Probes a master, and fails over if another master or route is healthier.

        Returns True if the master is healthy.
        """
        master, began = self._masters[at], time.monotonic()
        allowed = master.probe_timeout()
        asked, left = False, False
        fail_over: Callable[[], None] | None = None

        def waiting() -> float:
            nonlocal asked, left, fail_over
            waited = time.monotonic() - began
            if left or waited < CHECK_INTERVAL:
                return allowed if left else CHECK_INTERVAL - waited
            if fail_over is not None:
                left = True
                fail_over()
                return allowed
            if waited < allowed:
                fail_over = self._plan_switch_to_new_leader(at)
            elif not asked:
                asked, fail_over = True, self._plan_failover(at, route)
            if fail_over is not None:
                # Check the socket once more before failing over, because this process itself may have been paused.
                return 0.001
            return max(CHECK_INTERVAL, waited / 10)  # an overloaded cluster gets fewer probes

        has_leader = self._probe(at, 2 * allowed, waiting, route)
        if has_leader is not None and time.monotonic() - began > allowed:
            master.slow_probe_timeout = min(2 * allowed, MAX_PROBE_TIME)
            master.slow_until = time.monotonic() + REMEMBER
        if not has_leader and not left:
            if has_leader is None:
                fail_over = fail_over or self._plan_failover(at, route)
            else:
                fail_over = self._plan_master_switch(at, need_leader=True)
            if fail_over is not None:
                fail_over()
        return bool(has_leader) and not left

    def _plan_switch_to_new_leader(self, at: int) -> Callable[[], None] | None:
        """Checks whether the cluster has elected a new leader while the master `at` is silent, by asking the next
        master.

        If so, returns a function that moves the waiting calls to that next master. Otherwise returns None.
        """
        old_leader = self._masters[at].leader
        self.explore()
        if not old_leader:
            return None
        i = self.after(at)[0]
        other = self._masters[i]
        if i == at or not self._probe_reachability(i, other.probe_timeout()) or other.leader in ("", old_leader):
            return None
        return functools.partial(self._switch_master, at, i)

    def _plan_failover(self, at: int, route: str) -> Callable[[], None] | None:
        """Returns a function that moves the calls at an unresponsive address to another master or route.

        Returns None if no other master or route responds.
        """
        # Try the routes first: behind a proxy the members are unreachable, and each member would cost a probe timeout.
        if len(self.after(at)) == 1:
            return self._plan_route_switch(at, route) or self._plan_master_switch(at, need_leader=False)
        return self._plan_master_switch(at, need_leader=False) or self._plan_route_switch(at, route)

    def _plan_master_switch(self, at: int, need_leader: bool) -> Callable[[], None] | None:
        other = self._find_other_master(at, need_leader)
        return None if other is None else functools.partial(self._switch_master, at, other)

    def _plan_route_switch(self, at: int, silent_route: str) -> Callable[[], None] | None:
        master = self._masters[at]
        if master.member or not master.configured:
            return None
        for route in master.routes().replace(silent_route, ""):
            if self._probe(at, master.probe_timeout(), None, route) is not None:
                return functools.partial(self._reroute, at, route)
        return None

    def _reroute(self, at: int, route: str) -> None:
        """Makes the proxy at an address choose another master, by sending `route` in the Taskraft-Route header from now
        on.

        The calls that wait at the address are aborted, so that they are retried.
        """
        master = self._masters[at]
        master.route, master.rerouted = route, time.monotonic()
        with self._lock:
            for connection, waits in master.waiting.items():
                if waits:  # the other calls abort themselves, in _watch_behind_proxy
                    connection.abort()

    def _find_other_master(self, at: int, need_leader: bool) -> int | None:
        """Looks for a responsive master other than `at`, and returns its index. Returns None if there is no such
        master.

        A master that knows a leader is preferred, and with `need_leader` it is required.
        """
        leaderless = None
        self.explore()
        for i in self._ranked(at):
            if i == at:
                continue
            has_leader = self._probe_reachability(i, self._masters[i].probe_timeout())
            if has_leader:
                self._masters[i].avoid_until = 0.0
                return i
            if has_leader is None:
                self._masters[i].avoid_until = time.monotonic() + REMEMBER
            elif leaderless is None:
                leaderless = i
        return None if need_leader else leaderless

    def _switch_master(self, at: int, other: int) -> None:
        """Aborts the calls that wait for the master `at`, and makes `other` the preferred master."""
        master = self._masters[at]
        master.avoid_until = time.monotonic() + REMEMBER
        self.preferred = other
        with self._lock:
            for connection in master.waiting:
                # Do not abort a call that is still transferring data. Its transfer may have delayed the probe by
                # saturating the link.
                if time.monotonic() - connection.moved > QUIET_WAITING:
                    connection.abort()


def _run_in_background(probe: Callable[[int], None], at: int) -> None:
    try:
        threading.Thread(target=probe, args=(at,), name="taskraft-probe", daemon=True).start()
    except RuntimeError:  # the interpreter is exiting, or has no thread to spare
        probe(at)
