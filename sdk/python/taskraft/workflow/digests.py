"""Input digests, by which a replay notices that the names of child calls have changed places."""

from __future__ import annotations

import hashlib
from collections.abc import Callable

from ..errors import Permanent


def input_digest(kind: str, payload: bytes) -> int:
    """Returns a non-zero digest of 64 bits.

    Pass a sealed payload as it is sent. Sealing is deterministic, so its digest is stable, and is useless without the key.
    """
    digest = hashlib.sha256(kind.encode() + b"\0")
    digest.update(payload)
    return int.from_bytes(digest.digest()[:8], "big") or 1


class InputCheck:
    """Compares the inputs of one run of a handler with the recorded inputs."""

    def __init__(self, warn: Callable[[str], None]) -> None:
        self._warn = warn
        self._displaced: dict[int, str] = {}  # by recorded digest: the call that now has another input

    def compare(self, name: str, digest: int, recorded: int | None) -> Permanent | None:
        """Returns the error of a mix-up. recorded is None for a new call, and 0 for a call without a digest."""
        if recorded in (0, digest):
            return None
        if other := self._displaced.get(digest):
            return Permanent(
                f"in this replay, call {name!r} has the input that is recorded for call {other!r}, so their results would be "
                "mixed up: name calls after their items instead of their positions, or fix the order in a step"
            )
        if recorded is not None:
            if not self._displaced:
                self._warn(f"call {name!r} has another input in this replay, and gets the result of its recorded input")
            self._displaced[recorded] = name
        return None
