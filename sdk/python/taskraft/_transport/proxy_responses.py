"""Distinguishes a master's response from the response of a proxy or another server."""

from __future__ import annotations

import contextlib

from ..errors import Refused
from .settings import Address
from .wire import Answer

UNAVAILABLE = {502, 503, 504}  # With these statuses, a retry at another master or after a delay may succeed.
BUSY = {408, 429}
TOO_LARGE = {413, 414, 431}  # With these statuses, the request exceeds a limit of the proxy, so no retry can succeed.
_NOT_SUPPORTED = {501, 505}


def is_from_master(answer: Answer, path: str) -> bool:
    """Returns True if a response comes from a master.

    The function also inspects the body and the content type, because a proxy may have removed the Taskraft-Cluster
    header.
    """
    if answer.status >= 300:
        with contextlib.suppress(ValueError):
            body = answer.json()
            return isinstance(body.get("reason"), str) or "outcome" in body
        return False
    if "Taskraft-Cluster" in answer.headers or answer.status == 101 or not path.startswith(("/v1", "/livez")):
        return True
    return answer.headers.get("Content-Type", "").startswith("application/") or answer.data.startswith(b"{")


def is_backend_failure(status: int) -> bool:
    """Returns True if a proxy's status means that the server behind the proxy is down or busy."""
    return status in BUSY or (status >= 500 and status not in _NOT_SUPPORTED)


def proxy_error(answer: Answer, who: Address) -> Refused:
    """Returns the error for a response from the address `who` that does not come from a master."""
    detail = f"{who} is no master, or a proxy has answered for it: HTTP status {answer.status}"
    if answer.status in TOO_LARGE:
        detail += ", the request exceeds the proxy's size limit"
    return Refused(answer.status, {"detail": detail})
