"""Computes digests of inputs, with which a replay detects that calls have exchanged their inputs."""

from __future__ import annotations

import hashlib


def input_digest(kind: str, payload: bytes) -> int:
    """Returns a non-zero 64-bit digest of a task's kind and payload.

    Pass an encrypted payload in its encrypted form. The encryption is deterministic, so the digest is stable, and it
    reveals nothing without the key.
    """
    digest = hashlib.sha256(kind.encode() + b"\0")
    digest.update(payload)
    return int.from_bytes(digest.digest()[:8], "big") or 1


class InputCheck:
    """Compares the inputs of one run of a handler with the recorded inputs."""

    def __init__(self) -> None:
        # The names of the calls whose inputs have changed, by the digest of their recorded input.
        self.displaced: dict[int, str] = {}

    def mixed_up_with(self, name: str, digest: int, recorded: int | None) -> str | None:
        """Remembers the input of a call, such as an agent run, and detects that a replay has mixed up two calls.

        Returns the name of another call that has already received the result for the input `digest`. Returns None if
        there is no such call.

        `recorded` is the digest that the history has for the call `name`. It is None for a new call, and 0 if the
        digest is unknown.
        """
        if recorded in (0, digest):
            return None
        if recorded is not None:
            self.displaced[recorded] = name
        return self.displaced.get(digest)
