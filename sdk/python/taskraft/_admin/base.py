"""What the management methods need from Client."""

from __future__ import annotations

from .._transport.masters import Masters


class Calls:
    """A part of Client. A timeout is for the whole call, or for each page of a list."""

    @property
    def masters(self) -> Masters:
        """The masters of the only cluster."""
        raise NotImplementedError
