"""Declares the members of `Client` that the management methods use."""

from __future__ import annotations

from .._transport.masters import Masters


class Calls:
    """The base class of each group of management methods of `Client`.

    A method's `timeout` applies to the whole call, or to each page of a list.
    """

    @property
    def masters(self) -> Masters:
        """The connection to the masters of the client's only cluster."""
        raise NotImplementedError
