"""What the management methods need from Client."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any

from ..masters import Masters

log = logging.getLogger("taskraft")


def log_warnings(answer: Mapping[str, Any]) -> None:
    """Logs the masters' warnings about a change that they have accepted."""
    for text in answer.get("warnings", ()):
        log.warning("%s", text)


class Calls:
    """A part of Client. A timeout is for the whole call, or for each page of a list."""

    @property
    def masters(self) -> Masters:
        """The masters of the only cluster."""
        raise NotImplementedError
