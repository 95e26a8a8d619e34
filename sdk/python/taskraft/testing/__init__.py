"""Helps you test your tasks.

- `inline` and `record` are the test modes, which keep tasks in memory and need no master.
- `Master` starts a real master for a test.
- `replay` runs a handler against an exported history.
"""

from .exports import CannotReplay
from .local import LocalTask
from .master import START_TIME, Master, find_binary
from .modes import LocalClient, inline, record
from .ports import must_be_free
from .replays import ReplayReport, replay, replay_sync

__all__ = [
    "START_TIME",
    "CannotReplay",
    "LocalClient",
    "LocalTask",
    "Master",
    "ReplayReport",
    "find_binary",
    "inline",
    "must_be_free",
    "record",
    "replay",
    "replay_sync",
]
