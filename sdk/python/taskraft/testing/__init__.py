"""Test your tasks: inline or recorded without a server, or against a real master."""

from .local import LocalTask
from .master import START_TIME, Master, find_binary
from .modes import LocalClient, inline, record
from .ports import must_be_free

__all__ = [
    "START_TIME",
    "LocalClient",
    "LocalTask",
    "Master",
    "find_binary",
    "inline",
    "must_be_free",
    "record",
]
