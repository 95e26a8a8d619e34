"""Numbers for calls, by which masters carry each out once, however often it is sent."""

from __future__ import annotations

import hashlib
import os
import threading
import time

# Masters forget a client after an hour without a call, and then reject a retry under its id.
KEEP_IDLE = 30 * 60.0
# So many calls are numbered without acknowledging any until the masters know the client.
_UNCONFIRMED = 64

_generation = 0


def retire_all() -> None:
    """Gives every client a new id, because an interrupted thread may have left the number of a call open."""
    global _generation
    _generation += 1


def unique_hex(size: int) -> str:
    """Returns size random bytes as hex, which also differ between clones of a virtual machine.

    A clone may continue its original's random sequence, so the clock is mixed in.
    """
    seed = os.urandom(16) + f"{time.time_ns()} {time.perf_counter_ns()}".encode()
    return hashlib.sha256(seed).hexdigest()[: 2 * size]


class Numbers:
    """Counts the calls under one client id. Calls that have no answer yet stay in mind."""

    def __init__(self) -> None:
        self._client = unique_hex(16)
        self._lock = threading.Lock()
        self._last = 0
        self._generation = _generation
        self._open: set[int] = set()
        self._confirmed = False  # the masters have a record of this client
        self._used = time.time()  # the wall clock also advances while the machine is suspended

    def begin(self) -> Number:
        """Returns the number of a new call. Every one has to end."""
        with self._lock:
            self._last += 1
            self._open.add(self._last)
            return Number(self, self._last)

    def end(self, number: int, carried_out: bool) -> None:
        """Notes that a call has its answer, or that nobody wants it any more."""
        with self._lock:
            self._open.discard(number)
            if carried_out:
                self._confirmed, self._used = True, time.time()

    def expired(self) -> bool:
        """Whether the masters may soon forget this client, or retire_all was called."""
        return time.time() - self._used > KEEP_IDLE or self._generation != _generation

    def header(self, number: int, again: bool) -> str:
        """Returns the text of the header Taskraft-Call."""
        with self._lock:
            # Masters reject a retry from an unknown client that acknowledges earlier answers.
            lowest = min(self._open) if self._confirmed or number > _UNCONFIRMED else 1
        return f"{self._client} {number} {lowest}" + (" again" if again else "")


class Number:
    """Identifies one call in all its retries. The nonce tells it from a clone's identical call."""

    def __init__(self, numbers: Numbers, value: int) -> None:
        self._numbers, self._value, self._nonce = numbers, value, unique_hex(8)

    def headers(self, again: bool) -> dict[str, str]:
        """Returns the headers for one attempt. again: an earlier one may have been carried out."""
        call = self._numbers.header(self._value, again)
        return {"Taskraft-Call": call, "Taskraft-Nonce": self._nonce}

    def end(self, carried_out: bool) -> None:
        """Notes that the call has its answer, or that nobody wants it any more."""
        self._numbers.end(self._value, carried_out)
