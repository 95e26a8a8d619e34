"""Matches a replay's calls of child tasks with the recorded calls by their inputs.

A loop over a set can number its calls differently in a replay. A call whose input has moved therefore exchanges names
with the call that is recorded with that input. An exchange neither adds nor drops a name, so no input runs twice.

Siblings are calls that were started together, and whose names have the same stem: they differ only in their numbers.
"""

from __future__ import annotations

import itertools
import re
from collections import defaultdict, deque
from collections.abc import Sequence

from .history import CALL, History

_PUNCTUATION_TO_SPACE = bytes.maketrans(b'{}[],:"', b"       ")
_NUMBER = re.compile(r"\d+")

_SiblingKey = tuple[str, str, int]  # the stem of a name, the time at which the call was started, and a digest


def fan_out_name(group: str, index: int) -> str:
    """Returns the name of a call in a fan-out."""
    return f"{group}/{index}"


class CallMatcher:
    """Pairs the calls of one run of a handler with the recorded calls. The caller must hold Steps.lock."""

    def __init__(self, history: History) -> None:
        self._history = history
        # Maps the handler's name for a call to the name in the history, for calls that have exchanged names.
        self._recorded_names: dict[str, str] = {}
        self._handler_names: dict[str, str] = {}  # the inverse of _recorded_names
        # The names of the recorded calls. This index is built when an input first differs from the history.
        self._siblings: defaultdict[_SiblingKey, deque[str]] = defaultdict(deque)
        # The calls whose inputs have changed, by the stem of their name and their recorded digest. Each value has the
        # call's name and the _unordered_digest of its new input.
        self._displaced: dict[tuple[str, int], tuple[str, int]] = {}

    @property
    def has_changed_input(self) -> bool:
        """Whether a call has received a result that was recorded for a different input."""
        return bool(self._displaced)

    def recorded_name(self, name: str) -> str:
        """Returns the name under which the history stores the call that the handler names `name`."""
        return self._recorded_names.get(name, name)

    def match_fan_out(self, group: str, digests: Sequence[int]) -> None:
        """Gives each call of a fan-out the name of the recorded call with the same input.

        Calls whose inputs are not recorded get the remaining names.
        """
        moved: list[int] = []
        unmatched: defaultdict[int, deque[str]] = defaultdict(deque)  # recorded names by digest
        for i in itertools.count():
            name = self.recorded_name(fan_out_name(group, i))
            digest = self._digest_of(name)
            if i >= len(digests) and not digest:  # the recorded fan-out may be longer
                break
            if self._is_claimed(name):
                continue
            if i < len(digests):
                if digests[i] == digest:
                    continue
                moved.append(i)
            if digest:
                unmatched[digest].append(name)
        for i in moved:
            if names := unmatched.get(digests[i]):
                self._exchange_names(fan_out_name(group, i), names.popleft())

    def match_sibling(self, name: str, digest: int) -> None:
        """Gives a single call whose input has changed the name of the recorded sibling with that input, if there is
        one.

        Calls that were started at another time are ignored. In a sequential loop, a timestamp in an input can have
        advanced to the timestamp of a later call, and would match by accident.
        """
        own = self.recorded_name(name)
        if self._digest_of(own) in (None, 0, digest) or self._is_claimed(own):
            return
        if not self._siblings:
            self._index_siblings()
        names = self._siblings.get(self._sibling_key(own, digest))
        while names:
            sibling = names.popleft()
            if not self._is_claimed(sibling):
                self._exchange_names(name, sibling)
                return

    def find_repeated(self, name: str, digest: int, payload: bytes) -> str | None:
        """Stores the input of a claimed call, and detects a call that would run an input for the second time.

        That happens if a new call has the recorded input of an earlier call whose input has changed. The earlier call's
        new input is then skipped. Returns the name of the earlier call, or None.
        """
        recorded = self._digest_of(name)
        if recorded in (0, digest):
            return None
        if recorded is not None:
            self._displaced[stem(name), recorded] = name, _unordered_digest(payload)
            return None
        first = self._displaced.get((stem(name), digest))
        if first is None or first[1] == _unordered_digest(payload):
            return None
        return first[0]

    def _exchange_names(self, name: str, recorded: str) -> None:
        """Gives the call `name` the unclaimed name `recorded`.

        The call that had that name gets the name that is freed.
        """
        owner = self._handler_names.get(recorded, recorded)
        vacated = self.recorded_name(name)
        self._recorded_names[owner] = vacated
        self._handler_names[vacated] = owner
        self._recorded_names[name] = recorded
        self._handler_names[recorded] = name

    def _index_siblings(self) -> None:
        for name in sorted(name for kind, name, _ in (*self._history.positions, *self._history.open) if kind == CALL):
            if digest := self._digest_of(name):
                self._siblings[self._sibling_key(name, digest)].append(name)

    def _sibling_key(self, name: str, digest: int) -> _SiblingKey:
        call = self._history.find((CALL, name, 0)) or self._history.open[CALL, name, 0]
        return stem(name), call.get("since", ""), digest

    def _digest_of(self, name: str) -> int | None:
        return self._history.digest_of((CALL, name, 0))

    def _is_claimed(self, name: str) -> bool:
        return (CALL, name, 0) in self._history.used


def stem(name: str) -> str:
    """Returns a name without its numbers."""
    return _NUMBER.sub("", name)


def _unordered_digest(payload: bytes) -> int:
    """Returns a digest of a JSON payload that ignores the order of its elements. The order of digits still counts."""
    return sum(map(hash, payload.translate(_PUNCTUATION_TO_SPACE).split()))
