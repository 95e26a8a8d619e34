"""Telling a master's answer from the answer of a proxy or another server."""

from __future__ import annotations

import contextlib

from ..errors import Refused
from .settings import Address
from .wire import Answer

UNAVAILABLE = {502, 503, 504}  # another master, or the same one a little later, may do better
BUSY = {408, 429}
TOO_LARGE = {413, 414, 431}  # the request exceeds a limit of the proxy, and always will
_NOT_SUPPORTED = {501, 505}


def is_from_master(answer: Answer, path: str) -> bool:
    """Reports whether a master has sent an answer. A proxy may have removed the header that says so."""
    if answer.status >= 300:
        with contextlib.suppress(ValueError):
            body = answer.json()
            return isinstance(body.get("reason"), str) or "outcome" in body
        return False
    if "Taskraft-Cluster" in answer.headers or answer.status == 101 or not path.startswith(("/v1", "/livez")):
        return True
    return answer.headers.get("Content-Type", "").startswith("application/") or answer.data.startswith(b"{")


def is_backend_failure(status: int) -> bool:
    """Reports whether a proxy's status says that there is a server behind it, which is down or busy."""
    return status in BUSY or (status >= 500 and status not in _NOT_SUPPORTED)


def proxy_error(answer: Answer, who: Address) -> Refused:
    """Describes the answer of anything but a master."""
    detail = f"{who} is no master, or a proxy has answered for it: HTTP status {answer.status}"
    if answer.status in TOO_LARGE:
        detail += ", the request exceeds the proxy's size limit"
    return Refused(answer.status, {"detail": detail})
