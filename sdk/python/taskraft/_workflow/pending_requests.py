"""The requests that a run of a handler has received, and has not replied to yet."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from .context import inside
from .history import Json, Key, key_of
from .replay_errors import REJECTED


class RequestsInHand:
    """Tracks these requests, and the steps and waits that the handler makes for them.

    A handler gets one result at a time, and runs until it needs the next. So a step or a wait is
    made for the same request as the one whose result has come last, whichever asyncio task makes it.
    """

    def __init__(self) -> None:
        self.unreplied: dict[Key, Json] = {}
        self.owed: dict[Key, Json] = {}  # those with a binding rejection, which this run has to repeat
        self.serving: Key | None = None  # the request that the running branch has received last
        self._acted: set[Key] = set()  # those for which a step or a child task was asked for
        self._unfinished: Counter[Key | None] = Counter()  # steps and waits, by request

    def receive(self, request: Json) -> None:
        """Notes that the running branch gets a request."""
        key = key_of(request)
        self.unreplied[key] = request
        self.serving = key
        if request.get("outcome_binding") and request.get("outcome") == REJECTED:
            self.owed[key] = request

    def remove(self, key: Key) -> None:
        """Notes that the handler has replied to a request."""
        self.unreplied.pop(key, None)
        self.owed.pop(key, None)
        self._acted.discard(key)
        self._unfinished.pop(key, None)

    @property
    def replays_reply(self) -> bool:
        """Whether an earlier run has replied to a request that this run has in hand."""
        return any(request.get("answered") for request in list(self.unreplied.values()))

    def release(self) -> None:
        """Makes the rejection of the running branch's request no longer binding."""
        if self.serving is not None and self.serving in self.owed:
            self.owed.pop(self.serving)["outcome_binding"] = False

    @contextmanager
    def operation(self, *, has_effect: bool = False, is_work: bool = True) -> Iterator[None]:
        """Surrounds a step or a wait. is_work is false if the branch only waits for its next request."""
        if inside.get():
            yield
            return
        request = self.serving
        if is_work and request in self.unreplied:
            self._unfinished[request] += 1
            if has_effect:
                self._acted.add(request)
        try:
            yield
            self.serving = request
        except Exception:  # a cancellation is no result
            self.serving = request
            raise
        finally:
            if is_work and request in self._unfinished:
                self._unfinished[request] -= 1

    def cut_off(self) -> Json | None:
        """Returns a request whose sender waits, and for which another branch has begun effects and is still working."""
        for key, request in list(self.unreplied.items()):
            is_awaited = request.get("request_id") and not request.get("answered")
            if is_awaited and key != self.serving and key in self._acted and self._unfinished[key] > 0:
                return request
        return None
