"""Matches a replay's calls of child tasks with the recorded calls by their inputs.

A loop over a set can visit its items in another order in a replay. For example, "send 0" may now have the input that is
recorded for "send 1". The two calls then exchange names, so that each input gets its own result. An exchange neither
adds nor drops a name, so no input runs twice.

A name's stem is the name without its numbers. Siblings are calls that were started together and have the same stem.
"""

from __future__ import annotations

import itertools
import re
from collections import defaultdict, deque
from collections.abc import Sequence

from .history import CALL, History

_PUNCTUATION_TO_SPACE = bytes.maketrans(b'{}[],:"', b"       ")
_NUMBER = re.compile(r"\d+")

# A call's name without its numbers, the call's start time, and the digest of its input.
_SiblingKey = tuple[str, str, int]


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
        # The calls whose inputs differ from the history. A key is the call's name without numbers, and the digest of
        # its recorded input. A value is the call's full name, and the _unordered_digest of its new input.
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
        """Matches a single call with a recorded call by its input, in case a loop has changed its order in the replay.

        For example, if "send 0" now has the recorded input of "send 1", the two calls exchange names.

        Only calls that were started together can match. In a sequential loop, an input that contains the current time
        could otherwise match a later call by accident.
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
        """Detects a new call that would run an input for the second time, because a loop has changed its order.

        For example, "send 0" is recorded with input A. A replay calls "send 0" with B, and then the new "send 1" with
        A. A would run twice, and B never. The method then returns "send 0", the name of the earlier call. Otherwise it
        returns None.

        Call this method for every call, because it also remembers the inputs that have changed.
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
        """Makes the call `name` use the history's name `recorded`, which no call of this run has used yet.

        The call that would have used `recorded` gets the other name in exchange.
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
