"""Finding the recorded child calls by their inputs.

A loop over a set can number its calls differently in a replay. A call whose input has moved therefore exchanges names
with the call that is recorded with that input. An exchange neither adds nor drops a name, so no input runs twice.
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
    """Pairs the calls of one run of a handler with the recorded calls. Its methods need Steps.lock."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._recorded_names: dict[str, str] = {}  # by the handler's name for a call, after an exchange
        self._handler_names: dict[str, str] = {}  # the inverse of _recorded_names
        self._siblings: defaultdict[_SiblingKey, deque[str]] = defaultdict(deque)  # filled when an input first differs
        # By stem and recorded digest: the call that now has another input, and the _unordered_digest of that input.
        self._displaced: dict[tuple[str, int], tuple[str, int]] = {}

    @property
    def has_changed_input(self) -> bool:
        """Whether a call has got the result of another input."""
        return bool(self._displaced)

    def recorded_name(self, name: str) -> str:
        """Returns the name in the history for one of the handler's names."""
        return self._recorded_names.get(name, name)

    def match_fan_out(self, group: str, digests: Sequence[int]) -> None:
        """Finds the recorded call for each input that has moved. The other inputs get the remaining names."""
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
        """Finds the recorded call for a single call whose input has moved, among those with the same numbered name.

        It ignores calls that were started at another time: in a sequential loop, a timestamp in an input can have
        advanced to the timestamp of a later call.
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
        """Notes the input of a claimed call. Returns the call whose input it would start again, in place of a skipped item."""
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
        """Gives the handler's call an unclaimed recorded name, whose owner gets the call's former name."""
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
    """Is equal for two encodings of a value that differ only in the order of their elements. 12 and 21 differ."""
    return sum(map(hash, payload.translate(_PUNCTUATION_TO_SPACE).split()))
