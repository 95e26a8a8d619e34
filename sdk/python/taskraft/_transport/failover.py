"""One call's search for a master that answers: whom to try next, when, and when to give up."""

from __future__ import annotations

import logging
import math
import random
import ssl
import time
from collections.abc import Awaitable, Callable

from .._core.io_waits import pause
from ..errors import CallTimeout, NoMaster, NotTrusted, Refused
from .connection_pool import Pool
from .proxy_responses import BUSY, TOO_LARGE, UNAVAILABLE, is_backend_failure, proxy_error
from .response import BadAnswer
from .wire import Answer, Connection, Interrupt

log = logging.getLogger("taskraft")

MAX_PAUSE = 1.0  # between two rounds of all masters
WARN_AFTER = 3.0  # seconds without a master; an election takes less
BLOCKED_AFTER = 3.0  # seconds for which a proxy or another server must refuse a request before that is final
_PATIENT = 10.0  # seconds. A call with less patience soon raises NoMaster, which a worker logs.

_NOT_CARRIED_OUT = {"NO_LEADER", "STOPPING", "OVERLOADED", "NOT_LEADER", "TOKEN_EXPIRED"}


class Interrupted(Exception):
    """The call was ended by its Interrupt."""


class Search:
    """The state of one call across masters.

    patience is how long it goes on after the first failure, and deadline the caller's timeout.
    """

    def __init__(
        self, pool: Pool, patience: float, interrupt: Interrupt | None, deadline: float = math.inf
    ) -> None:
        self.pool = pool
        self.interrupt = interrupt
        self.deadline = deadline
        self.at = pool.liveness.preferred
        self.maybe = False  # a master may have carried the call out
        self.cuts = 0  # how often the call was ended because its master was found silent
        self._forwarded = False  # as maybe, but a proxy that refuses a request is taken at its word
        self._others_pass = False  # since the first failure, a master has answered another request
        self.expired: Refused | None = None  # the last answer, if that was TOKEN_EXPIRED
        self.patience = patience
        self._end = math.inf  # patience counts from the first failure: a master may let us wait
        self._first_failure = math.inf
        self._why: dict[int, Exception] = {}  # by the place of the address
        self._round: set[int] = set()  # the masters that were tried since the last pause
        self._pause = 0.05

    async def lost(self, connection: Connection, error: Exception) -> None:
        """Goes on after a connection that could not be made, or broke."""
        if self.interrupt is not None and self.interrupt.event.is_set():
            raise Interrupted
        if connection.cut:  # the master was found silent
            self.cuts += 1
            error = TimeoutError()
        if connection.sent:
            self.maybe = self._forwarded = True
        if time.monotonic() >= self.deadline:  # the caller's haste is no fault of the master
            if not isinstance(error, TimeoutError):
                self._why[self.at] = error
            raise self.timed_out()
        if connection.used:  # the master may have closed it long ago
            self.pool.close_idle(connection.address)
            if not isinstance(error, TimeoutError):
                return
        self.pool.liveness.unreachable(self.at)
        self._why[self.at] = error
        if isinstance(error, NotTrusted) and self.pool.liveness.explored():
            if all(isinstance(self._why.get(i), NotTrusted) for i in self.pool.liveness.after(self.at)):
                raise error
        await self._next(0.0)

    async def refused(self, answer: Answer, renewable: bool = False) -> None:
        """Goes on after a master's error that another try may change, or raises what it says.

        renewable means that there is a token file, which may get a new JWT.
        """
        refusal = Refused(answer.status, answer.json())
        self.expired = refusal if renewable and refusal.reason == "TOKEN_EXPIRED" else None
        overloaded = refusal.reason == "OVERLOADED"
        if answer.status not in UNAVAILABLE and not overloaded and not self.expired:
            raise refusal
        if refusal.reason not in _NOT_CARRIED_OUT:
            self.maybe = self._forwarded = True
        self._why[self.at] = refusal
        if not self.expired:
            self.pool.liveness.turn_route(self.at)
        await self._next(_retry_after(answer) if overloaded else 0)

    async def intercepted(self, answer: Answer, upgrades: bool, probe: Callable[[], Awaitable[None]]) -> None:
        """Goes on after an answer that is not a master's, which is an outage whatever its status.

        It raises if the request itself is at fault: it is too large, asks for a WebSocket (upgrades), or
        is blocked (see _blocked). probe sends another request to the masters.
        """
        status, reached = answer.status, self.pool.has_reached_master
        error = proxy_error(answer, self.pool.addresses[self.at])
        if status in TOO_LARGE or (upgrades and status not in UNAVAILABLE | BUSY):
            raise error
        self.expired = None
        if is_backend_failure(status) or (reached and status < 300):
            self._forwarded = True
        self.maybe = self.maybe or self._forwarded or reached
        self._why[self.at] = error
        self.pool.liveness.turn_route(self.at)  # the route may lead to a master that is down
        await self._next(_retry_after(answer) if status in BUSY else 0)
        if not self._forwarded and not self._others_pass:
            await probe()
            self._others_pass = self.pool.passed_at > self._first_failure

    def timed_out(self) -> CallTimeout | Refused:
        """Returns the error for a call whose timeout has passed."""
        text = f"timed out waiting for {self.pool.addresses[self.at]}"
        if self._why:
            text = f"no master has answered within the timeout ({self._whys()})"
        return self._rejection() or CallTimeout(text, self.maybe)

    async def _next(self, after: float) -> None:
        """Turns to the next master, after a pause if all were tried."""
        now = time.monotonic()
        self._end = min(self._end, now + self.patience)
        self._first_failure = min(self._first_failure, now)
        liveness, failed = self.pool.liveness, self.at
        self._round.add(failed)
        liveness.explore()
        all_tried = self._round.issuperset(liveness.after(failed))
        if all_tried:
            self._round.clear()
        self._turn_from(failed)
        if all_tried:
            after = max(after, self._pause * random.uniform(0.75, 1.25))
            self._pause = min(2 * self._pause, MAX_PAUSE)
        if now - self._first_failure >= BLOCKED_AFTER and (blocked := self._blocked()):
            raise blocked
        if now + after >= self._end and self._end < self.deadline:
            raise self._rejection() or NoMaster(f"no master has answered in time ({self._whys()})", self.maybe)
        if all_tried and now - self._first_failure >= WARN_AFTER and self.patience >= _PATIENT:
            self._warn()
        if (seconds := min(after, self.deadline - now)) > 0:
            await pause(seconds, self.interrupt.event if self.interrupt else None)
            self._turn_from(failed)  # a learned member may have answered its probe meanwhile
        if now + after >= self.deadline:
            raise self.timed_out()

    def _warn(self) -> None:
        """Says why calls hang, once for each outage."""
        if self.pool.begin_outage():
            log.warning("no master answers (%s); trying again", self._whys())

    def _turn_from(self, failed: int) -> None:
        liveness = self.pool.liveness
        usable = liveness.after(failed)
        self.at = next((i for i in usable if i not in self._round), usable[0])
        if liveness.preferred == failed:  # other calls need not find out for themselves
            liveness.preferred = self.at

    def _rejection(self) -> Refused | None:
        """Returns the error for a JWT that stays expired, or a blocked request, unless the call may have taken effect."""
        return (None if self.maybe else self.expired) or self._blocked()

    def _blocked(self) -> Refused | None:
        """Returns an error if other servers refuse this request at all addresses, and there is no outage.

        Either no master has ever answered, so the addresses are wrong, or masters answer other
        requests, so a proxy has a rule against this one.
        """
        if self._forwarded or (self.pool.has_reached_master and not self._others_pass):
            return None
        errors = [self._why.get(i) for i in self.pool.liveness.after(self.at)]
        refusals = [e for e in errors if isinstance(e, Refused) and not e.reason]
        return refusals[0] if len(refusals) == len(errors) else None

    def _whys(self) -> str:
        return "; ".join(f"{self.pool.addresses[i]}: {_said(e)}" for i, e in self._why.items())


def _retry_after(answer: Answer) -> float:
    after = answer.headers.get("Retry-After", "")
    return float(after) if after.isdigit() else 0


def _said(error: Exception) -> str:
    """Says what is wrong at an address."""
    if isinstance(error, ssl.SSLError) and error.reason == "WRONG_VERSION_NUMBER":
        return "speaks plain text, but https, a token or a certificate asks for TLS"
    if isinstance(error, TimeoutError):
        return "does not answer"
    if isinstance(error, (ConnectionResetError, BadAnswer)):
        return "closes the connection without an answer: is it a master's HTTP port?"
    return getattr(error, "strerror", None) or str(error) or type(error).__name__
