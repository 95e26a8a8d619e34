"""Input digests, by which a replay notices that inputs have changed places."""

from __future__ import annotations

import hashlib


def input_digest(kind: str, payload: bytes) -> int:
    """Returns a non-zero digest of 64 bits.

    Pass a sealed payload as it is sent. Sealing is deterministic, so its digest is stable, and is useless without the key.
    """
    digest = hashlib.sha256(kind.encode() + b"\0")
    digest.update(payload)
    return int.from_bytes(digest.digest()[:8], "big") or 1


class InputCheck:
    """Compares the inputs of one run of a handler with the recorded inputs."""

    def __init__(self) -> None:
        self.displaced: dict[int, str] = {}  # by recorded digest: the call that now has another input

    def mixed_up_with(self, name: str, digest: int, recorded: int | None) -> str | None:
        """Returns the call that has got the result for this input. recorded is None for a new call, and 0 if it is unknown."""
        if recorded in (0, digest):
            return None
        if recorded is not None:
            self.displaced[recorded] = name
        return self.displaced.get(digest)
