"""Tracks the requests that a run of a handler has received, but has not replied to yet.

If an earlier run has rejected a request, the sender relies on that rejection. When the rejection is recorded as
binding, this run has to repeat it before starting any new work. Until then, the rejection is called owed.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from .context import inside
from .history import Json, Key, key_of
from .replay_errors import REJECTED


class PendingRequests:
    """The requests without a reply, and the steps and waits that the handler starts for each request.

    A handler receives one result at a time, and runs until it needs the next result. A new step or wait therefore
    belongs to the same request as the most recently delivered result, whichever asyncio task starts it.
    """

    def __init__(self) -> None:
        self.unreplied: dict[Key, Json] = {}
        self.owed: dict[Key, Json] = {}  # the requests that this run has to reject, as an earlier run did
        self.current_key: Key | None = None  # the request that the running branch has received last
        self._with_effects: set[Key] = set()  # the requests for which the handler has asked for a step or a child task
        self._unfinished: Counter[Key | None] = Counter()  # the number of unfinished steps and waits, by request

    def receive(self, request: Json) -> None:
        """Notes that the running branch receives a request."""
        key = key_of(request)
        self.unreplied[key] = request
        self.current_key = key
        if request.get("outcome_binding") and request.get("outcome") == REJECTED:
            self.owed[key] = request

    def remove(self, key: Key) -> None:
        """Notes that the handler has replied to a request."""
        self.unreplied.pop(key, None)
        self.owed.pop(key, None)
        self._with_effects.discard(key)
        self._unfinished.pop(key, None)

    @property
    def replays_reply(self) -> bool:
        """Whether an earlier run has replied to a request that is still pending in this run."""
        return any(request.get("answered") for request in list(self.unreplied.values()))

    def waive_rejection(self) -> None:
        """Lets this run accept the current request, although an earlier run rejected it."""
        if self.current_key is not None and self.current_key in self.owed:
            self.owed.pop(self.current_key)["outcome_binding"] = False

    @contextmanager
    def operation(self, *, has_effect: bool = False, is_work: bool = True) -> Iterator[None]:
        """Surrounds a step or a wait, and attributes it to the current request.

        `has_effect` is true for a step or a child task. `is_work` is false if the branch only waits for its next
        request.
        """
        if inside.get():
            yield
            return
        request = self.current_key
        if is_work and request in self.unreplied:
            self._unfinished[request] += 1
            if has_effect:
                self._with_effects.add(request)
        try:
            yield
            self.current_key = request
        except Exception:  # a cancellation delivers no result, so it does not change the current request
            self.current_key = request
            raise
        finally:
            if is_work and request in self._unfinished:
                self._unfinished[request] -= 1

    def find_in_progress(self) -> Json | None:
        """Finds a request that another branch is still carrying out. Returns None if there is no such request.

        A request counts if its sender is waiting for a reply, and a step or a child task has been started for it. The
        branch must also still be in a step or a wait.
        """
        for key, request in list(self.unreplied.items()):
            is_awaited = request.get("request_id") and not request.get("answered")
            if is_awaited and key != self.current_key and key in self._with_effects and self._unfinished[key] > 0:
                return request
        return None
