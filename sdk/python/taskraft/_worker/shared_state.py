"""Defines the memory that a worker shares with its standby process, which reads it while the worker is blocked.

The standby is a helper process that sends heartbeats while a handler holds the worker's GIL. It also tells the masters
which attempts have started, so that the masters can requeue all other attempts. The worker must never start an attempt
that was requeued in this way.

The shared memory has the fences (identifying numbers) of the started attempts, and a counter called the epoch. The
standby first increments the epoch, and then reads the fences. The worker first adds an attempt's fence, and then reads
the epoch.

This order leaves two cases. Either the standby sees the fence, and the masters leave the attempt alone. Or the worker
sees that the epoch has changed since it requested tasks, and does not start the attempt.
"""

from __future__ import annotations

import mmap
import os
import struct
import tempfile
import time
from collections.abc import Sequence

MAX_FENCES = 1 << 15

_NUMBER = struct.Struct("Q")
_TIME = struct.Struct("d")
_EPOCH_AT, _TICK_AT, _COUNT_AT, _FENCES_AT = 0, 8, 16, 24
_SIZE = _FENCES_AT + 8 * MAX_FENCES


def create_file() -> int:
    """Returns the descriptor of a new file without a name, for SharedState. Raises OSError."""
    if hasattr(os, "memfd_create"):
        descriptor = os.memfd_create("taskraft-standby")
    else:
        with tempfile.TemporaryFile() as file:
            descriptor = os.dup(file.fileno())
    os.ftruncate(descriptor, _SIZE)
    return descriptor


class SharedState:
    """One process's view of the shared memory."""

    def __init__(self, descriptor: int) -> None:
        self.count = 0  # the number of fences that this process has written
        self._memory = mmap.mmap(descriptor, _SIZE)

    @property
    def epoch(self) -> int:
        """A counter that the standby increments before and after each report that the worker is blocked.

        The epoch is odd while a report is in progress.
        """
        return int(_NUMBER.unpack_from(self._memory, _EPOCH_AT)[0])

    def raise_epoch(self) -> None:
        """Adds 1 to the epoch."""
        _NUMBER.pack_into(self._memory, _EPOCH_AT, self.epoch + 1)

    def tick(self) -> None:
        """Notes that the worker's threads are running."""
        _TIME.pack_into(self._memory, _TICK_AT, time.monotonic())

    def seconds_since_tick(self) -> float:
        """Returns for how long the worker's threads have not run."""
        return time.monotonic() - float(_TIME.unpack_from(self._memory, _TICK_AT)[0])

    def add_fence(self, fence: int) -> None:
        """Records the fence of an attempt that is starting. The caller must keep `count` below MAX_FENCES."""
        _NUMBER.pack_into(self._memory, _FENCES_AT + 8 * self.count, fence)
        self.count += 1
        _NUMBER.pack_into(self._memory, _COUNT_AT, self.count)

    def set_fences(self, fences: Sequence[int]) -> None:
        """Replaces all fences, in one step that no other thread can interrupt."""
        self.count = len(fences)
        struct.pack_into(f"{self.count + 1}Q", self._memory, _COUNT_AT, self.count, *fences)

    def fences(self) -> set[int]:
        """Returns the fences of all attempts that have begun, and of some that have finished."""
        # Read twice, because a concurrent set_fences can corrupt one read, but not both.
        return self._read_fences() | self._read_fences()

    def _read_fences(self) -> set[int]:
        (count,) = _NUMBER.unpack_from(self._memory, _COUNT_AT)
        return set(struct.unpack_from(f"{count}Q", self._memory, _FENCES_AT)) - {0}
