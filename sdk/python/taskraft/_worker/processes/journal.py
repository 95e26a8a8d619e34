"""Batches the output and progress of a pool process on their way to the worker.

A message for each call would cost more than the call itself. The pool process therefore appends its records to a
batch in shared memory, and sends the batch through the pipe when the batch is full, or before any other message.
Whenever the pipe is idle or broken, the worker reads the unsent batch from the shared memory. The records thus arrive
even if the handler then holds the GIL, or its process is killed.

The first 8 bytes of the memory hold the length of the batch and its CRC-32, and are stored in one write. The checksum
starts from the number of the batch. It replaces a lock, which a killed process would never release: the worker ignores
a batch that is being overwritten, or whose predecessor is still in the pipe.
"""

from __future__ import annotations

import marshal
import multiprocessing.sharedctypes
import struct
import zlib
from collections.abc import Buffer, Callable

from ..attempt import Attempt

STDOUT, STDERR, PROGRESS = range(3)  # the kinds of records; progress is a state and a message, in the format of marshal
BATCH_BYTES = 32 << 10

_HEADER_BYTES = 8
_RECORD = struct.Struct("=QBI")  # precedes the data of a record: the attempt's fence, the kind and the data's length


def allocate() -> Buffer:
    """Returns the shared memory for one pool process, which must get the memory as an argument when it is spawned."""
    memory: Buffer = multiprocessing.sharedctypes.RawArray("B", _HEADER_BYTES + BATCH_BYTES)
    return memory


def _split(memory: Buffer) -> tuple[memoryview, memoryview]:
    view = memoryview(memory).cast("B")
    return view[:_HEADER_BYTES].cast("Q"), view[_HEADER_BYTES:]


class JournalWriter:
    """The pool process's side of the journal. The caller must serialize the calls. `send` sends a batch to the worker."""

    def __init__(self, memory: Buffer, send: Callable[[bytes], None]) -> None:
        self._header, self._batch = _split(memory)
        self._send = send
        self._number = self._length = self._checksum = 0

    def append(self, fence: int, kind: int, data: bytes) -> None:
        """Adds a record."""
        record = _RECORD.pack(fence, kind, len(data)) + data
        size = len(record)
        if self._length + size > BATCH_BYTES:
            self.flush(record)
            return
        start = self._length
        self._length = end = start + size
        self._batch[start:end] = record
        self._checksum = zlib.crc32(record, self._checksum)
        self._header[0] = end << 32 | self._checksum

    def flush(self, last: bytes = b"") -> None:
        """Sends the batch, followed by the record `last`, and starts the next batch."""
        if batch := bytes(self._batch[: self._length]) + last:
            self._number += 1
            self._length, self._checksum = 0, self._number
            self._send(batch)


class JournalReader:
    """The worker's side of the journal. It returns each record once."""

    def __init__(self, memory: Buffer) -> None:
        self._header, self._batch = _split(memory)
        self._number = 0
        self._read = 0  # the number of bytes of the current batch that have been returned

    def receive(self, batch: bytes) -> bytes:
        """Returns the new records of a batch that has come through the pipe."""
        records = batch[self._read :]
        self._number, self._read = self._number + 1, 0
        return records

    def peek(self) -> bytes:
        """Returns the new records of the unsent batch."""
        length, checksum = divmod(self._header[0], 1 << 32)
        if length <= self._read:
            return b""
        batch = bytes(self._batch[:length])
        if zlib.crc32(batch, self._number) != checksum:
            return b""
        records, self._read = batch[self._read :], length
        return records


def deliver(records: bytes, attempt: Attempt) -> None:
    """Passes an attempt its output and its latest progress. Records from the threads of earlier handlers are dropped."""
    runs: list[tuple[int, list[bytes]]] = []  # consecutive writes to one stream
    progress, stream, end = b"", None, 0
    while end < len(records):
        fence, kind, length = _RECORD.unpack_from(records, end)
        start = end + _RECORD.size
        end = start + length
        if fence != attempt.fence:
            continue
        if kind == PROGRESS:
            progress = records[start:end]
        elif kind == stream:
            runs[-1][1].append(records[start:end])
        else:
            stream = kind
            runs.append((kind, [records[start:end]]))
    if progress:
        attempt._progress(*marshal.loads(progress))
    for kind, writes in runs:
        attempt._write(b"".join(writes), kind == STDERR)
