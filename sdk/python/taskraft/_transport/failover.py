"""Fails a call over between masters: decides which master to try next, how long to back off, and when to stop."""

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

MAX_BACKOFF_SECONDS = 1.0  # the longest backoff between two rounds, each of which tries every master
WARN_AFTER = 3.0  # Seconds without a master before a warning is logged. An election takes less time.
BLOCKED_AFTER = 3.0  # seconds for which a proxy or another server must reject a request before the call fails
# A call warns of an outage only if it retries for at least this many seconds. A call that gives up sooner raises
# NoMaster, and a worker logs that error instead.
_MIN_PATIENCE_TO_WARN = 10.0

_REASONS_WITHOUT_EFFECT = {"NO_LEADER", "STOPPING", "OVERLOADED", "NOT_LEADER", "TOKEN_EXPIRED"}


class Interrupted(Exception):
    """The call was aborted through its Interrupt."""


class Search:
    """The failover state of one call. `at` is the index of the address that the call tries next.

    `patience` is the number of seconds for which the call is retried after its first failure. `deadline` is the
    monotonic time at which the caller's timeout expires.
    """

    def __init__(
        self, pool: Pool, patience: float, interrupt: Interrupt | None, deadline: float = math.inf
    ) -> None:
        self.pool = pool
        self.interrupt = interrupt
        self.deadline = deadline
        self.at = pool.liveness.preferred
        self.maybe = False  # whether a master may have executed the call
        self.cuts = 0  # how often the call was aborted because its master was unresponsive
        # Whether the request may have reached a master. A proxy's rejection counts as proof that the request did not.
        self._forwarded = False
        # Whether a master has answered another request since this call's first failure.
        self._other_requests_succeed = False
        # The error of the latest response, if its reason was TOKEN_EXPIRED and the token can be renewed.
        self.expired: Refused | None = None
        self.patience = patience
        # The monotonic time at which the call stops retrying. The retry period starts at the first failure, not with
        # the call, because a master may hold a call for a long time, as in a long poll.
        self._patience_deadline = math.inf
        self._first_failure = math.inf
        self._errors: dict[int, Exception] = {}  # the latest error of each address, by its index
        self._tried_in_round: set[int] = set()  # the indexes of the masters that were tried since the last backoff
        self._backoff = 0.05

    async def lost(self, connection: Connection, error: Exception) -> None:
        """Handles a connection that failed to open or broke. Returns when the caller should retry, and otherwise raises."""
        if self.interrupt is not None and self.interrupt.event.is_set():
            raise Interrupted
        if connection.cut:  # the liveness check aborted the connection, because the master was unresponsive
            self.cuts += 1
            error = TimeoutError()
        if connection.sent:
            self.maybe = self._forwarded = True
        # The caller's timeout has expired, so the master is not marked unreachable.
        if time.monotonic() >= self.deadline:
            if not isinstance(error, TimeoutError):
                self._errors[self.at] = error
            raise self.timed_out()
        if connection.used:  # the master may have closed the idle connection long ago
            self.pool.close_idle(connection.address)
            if not isinstance(error, TimeoutError):
                return
        self.pool.liveness.unreachable(self.at)
        self._errors[self.at] = error
        if isinstance(error, NotTrusted) and self.pool.liveness.explored():
            if all(isinstance(self._errors.get(i), NotTrusted) for i in self.pool.liveness.after(self.at)):
                raise error
        await self._advance(0.0)

    async def refused(self, answer: Answer, renewable: bool = False) -> None:
        """Handles a master's error response. Returns when the caller should retry, and otherwise raises.

        `renewable` means that the client has a token file, so an expired JWT may still be replaced.
        """
        refusal = Refused(answer.status, answer.json())
        self.expired = refusal if renewable and refusal.reason == "TOKEN_EXPIRED" else None
        overloaded = refusal.reason == "OVERLOADED"
        if answer.status not in UNAVAILABLE and not overloaded and not self.expired:
            raise refusal
        if refusal.reason not in _REASONS_WITHOUT_EFFECT:
            self.maybe = self._forwarded = True
        self._errors[self.at] = refusal
        if not self.expired:
            self.pool.liveness.turn_route(self.at)
        await self._advance(_retry_after(answer) if overloaded else 0)

    async def intercepted(self, answer: Answer, upgrades: bool, probe: Callable[[], Awaitable[None]]) -> None:
        """Handles a response from a proxy or another server that is not a master. Returns when the caller should retry.

        Such a response counts as an outage, whatever its status, unless the request itself is at fault. The method
        raises if the request is too large, if a WebSocket upgrade (`upgrades`) is rejected, or if the request is
        blocked (see `_blocked_error`). `probe` sends a different request, to find out whether the masters are reachable
        at all.
        """
        status, reached = answer.status, self.pool.has_reached_master
        error = proxy_error(answer, self.pool.addresses[self.at])
        if status in TOO_LARGE or (upgrades and status not in UNAVAILABLE | BUSY):
            raise error
        self.expired = None
        if is_backend_failure(status) or (reached and status < 300):
            self._forwarded = True
        self.maybe = self.maybe or self._forwarded or reached
        self._errors[self.at] = error
        self.pool.liveness.turn_route(self.at)  # the route may lead to a master that is down
        await self._advance(_retry_after(answer) if status in BUSY else 0)
        if not self._forwarded and not self._other_requests_succeed:
            await probe()
            self._other_requests_succeed = self.pool.last_answered_send_time > self._first_failure

    def timed_out(self) -> CallTimeout | Refused:
        """Returns the error for a call whose timeout has passed."""
        text = f"timed out waiting for {self.pool.addresses[self.at]}"
        if self._errors:
            text = f"no master has answered within the timeout ({self._describe_errors()})"
        return self._rejection_error() or CallTimeout(text, self.maybe)

    async def _advance(self, after: float) -> None:
        """Selects the next master, and waits `after` seconds. If all masters were tried, it waits at least the backoff.

        Raises if the call is blocked, or if its patience or its timeout runs out.
        """
        now = time.monotonic()
        self._patience_deadline = min(self._patience_deadline, now + self.patience)
        self._first_failure = min(self._first_failure, now)
        liveness, failed = self.pool.liveness, self.at
        self._tried_in_round.add(failed)
        liveness.explore()
        all_tried = self._tried_in_round.issuperset(liveness.after(failed))
        if all_tried:
            self._tried_in_round.clear()
        self._choose_next_master(failed)
        if all_tried:
            after = max(after, self._backoff * random.uniform(0.75, 1.25))
            self._backoff = min(2 * self._backoff, MAX_BACKOFF_SECONDS)
        if now - self._first_failure >= BLOCKED_AFTER and (blocked := self._blocked_error()):
            raise blocked
        if now + after >= self._patience_deadline and self._patience_deadline < self.deadline:
            raise self._rejection_error() or NoMaster(f"no master has answered in time ({self._describe_errors()})", self.maybe)
        if all_tried and now - self._first_failure >= WARN_AFTER and self.patience >= _MIN_PATIENCE_TO_WARN:
            self._warn_of_outage()
        if (seconds := min(after, self.deadline - now)) > 0:
            await pause(seconds, self.interrupt.event if self.interrupt else None)
            self._choose_next_master(failed)  # a learned member may have answered its probe during the backoff
        if now + after >= self.deadline:
            raise self.timed_out()

    def _warn_of_outage(self) -> None:
        """Logs why calls hang, once for each outage."""
        if self.pool.begin_outage():
            log.warning("no master answers (%s); trying again", self._describe_errors())

    def _choose_next_master(self, failed: int) -> None:
        liveness = self.pool.liveness
        usable = liveness.after(failed)
        self.at = next((i for i in usable if i not in self._tried_in_round), usable[0])
        if liveness.preferred == failed:  # other calls then skip the failed master too
            liveness.preferred = self.at

    def _rejection_error(self) -> Refused | None:
        """Returns a more specific error than an outage, if the call has failed because it was rejected.

        There are two such cases: the JWT is still expired, or a server that is not a master rejects the request at
        every address. Otherwise the result is None. An expired JWT is not reported if the call may have taken effect.
        """
        return (None if self.maybe else self.expired) or self._blocked_error()

    def _blocked_error(self) -> Refused | None:
        """Returns an error if the request is blocked: at every address, a server other than a master rejects it.

        To rule out an outage, one of two conditions must also hold. Either no master has ever answered, so the
        addresses are wrong. Or the masters answer other requests, so a proxy has a rule against this request.
        """
        if self._forwarded or (self.pool.has_reached_master and not self._other_requests_succeed):
            return None
        errors = [self._errors.get(i) for i in self.pool.liveness.after(self.at)]
        refusals = [e for e in errors if isinstance(e, Refused) and not e.reason]
        return refusals[0] if len(refusals) == len(errors) else None

    def _describe_errors(self) -> str:
        return "; ".join(f"{self.pool.addresses[i]}: {_describe_error(e)}" for i, e in self._errors.items())


def _retry_after(answer: Answer) -> float:
    after = answer.headers.get("Retry-After", "")
    return float(after) if after.isdigit() else 0


def _describe_error(error: Exception) -> str:
    """Describes the failure at one address, for an error message."""
    if isinstance(error, ssl.SSLError) and error.reason == "WRONG_VERSION_NUMBER":
        return "speaks plain text, but https, a token or a certificate asks for TLS"
    if isinstance(error, TimeoutError):
        return "does not answer"
    if isinstance(error, (ConnectionResetError, BadAnswer)):
        return "closes the connection without an answer: is it a master's HTTP port?"
    return getattr(error, "strerror", None) or str(error) or type(error).__name__
