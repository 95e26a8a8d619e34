"""What proves to the masters who calls, and to the caller that they are masters."""

from __future__ import annotations

import logging
import time
from pathlib import Path

from ..errors import NotTrusted
from .settings import Settings
from .trust import Trust

LOOK_EVERY = 10.0  # seconds between two looks at the files

log = logging.getLogger("taskraft")


class Proof:
    """The token, certificate and CA of a client. It follows their files while the program runs.

    trust is None where plain text is spoken.
    """

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._next = time.monotonic() + LOOK_EVERY
        self._why = ""  # what is in the files is of no use now
        self._content: list[bytes] = []
        self.accepted = ""  # the token of the last successful request
        self._fallback = ""  # sent instead of the file's token, until the next look
        self._read()

    def _read(self) -> bool:
        """Takes what the files have, and reports whether it is new."""
        now = self._settings.with_token()
        files = [Path(f).read_bytes() for f in (now.ca_file, now.cert_file) if f]
        content = [now.token.encode(), *files]
        if content == self._content:
            return False
        self.trust = Trust(now) if any(a.tls for a in now.addresses()) else None
        self._content, self._token = content, now.token
        return True

    def token(self) -> str:
        """Returns the token to send, or nothing."""
        if time.monotonic() >= self._next:
            self.look()
        return self._fallback or self._token

    def replace(self, rejected: str, expired: bool) -> bool:
        """Reports whether there is another token to try after a 401.

        A new JWT gets TOKEN_EXPIRED until the masters have its signing key. The previous one is
        usually valid for that long.
        """
        if rejected == self.accepted:
            self.accepted = ""
        if self.look() != rejected:
            return True
        self._fallback = previous = self.accepted if expired else ""
        return bool(previous)

    def look(self) -> str:
        """Reads the files now, and returns the token to send."""
        self._next, self._fallback = time.monotonic() + LOOK_EVERY, ""
        try:
            if self._read():
                log.info("a new token, certificate or CA is used from now on")
            self._why = ""
        except (OSError, ValueError, NotTrusted) as e:  # it may be written just now
            if str(e) != self._why:
                log.warning("the former token, certificate and CA stay in use: %s", e)
            self._why = str(e)
        return self._token
