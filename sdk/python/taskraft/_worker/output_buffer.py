"""Buffers the output of one attempt until the masters have received it."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

CHUNK = 64 << 10  # the size in bytes of the largest chunk, and of the output's tail that is always kept
WINDOW = 1 << 20  # the number of bytes of one attempt's output that may wait to be sent
MAX_STORED = 1 << 30  # the number of bytes of one attempt's output that the masters store
OVERHEAD = 128  # bytes that a piece takes besides its data, in memory and in a request
MAX_TAIL_PIECES = 4096
POLL_INTERVAL = 0.05  # seconds between two checks of whether a waiting handler has to stop


@dataclass(slots=True)
class Piece:
    """A run of consecutive bytes from stdout or stderr. Offsets count the bytes of both streams together."""

    offset: int
    stderr: bool
    data: bytearray
    last: bool = False  # whether this piece marks the end of the output

    @property
    def end(self) -> int:
        return self.offset + len(self.data)


class _Pieces:
    """A queue of pieces in the order of their offsets."""

    def __init__(self) -> None:
        self.all: deque[Piece] = deque()
        self.size = 0  # the bytes of all pieces, including their overhead

    def add(self, piece: Piece) -> None:
        if self.all and (self.all[-1].end, self.all[-1].stderr) == (piece.offset, piece.stderr):
            self.all[-1].data += piece.data
            self.size += len(piece.data)
        elif piece.data:
            self.all.append(piece)
            self.size += len(piece.data) + OVERHEAD

    def pop(self, count: int) -> Piece:
        """Removes up to count bytes of the first piece."""
        first = self.all[0]
        if count >= len(first.data):
            self.size -= len(first.data) + OVERHEAD
            return self.all.popleft()
        part = Piece(first.offset, first.stderr, first.data[:count])
        del first.data[:count]
        first.offset += count
        self.size -= count
        return part

    def drop_before(self, offset: int) -> None:
        while self.all and self.all[0].offset < offset:
            self.pop(offset - self.all[0].offset)

    def keep_end(self) -> None:
        if self.all:
            self.drop_before(self.all[-1].end - CHUNK)
        while len(self.all) > MAX_TAIL_PIECES:
            self.pop(CHUNK)


class OutputBuffer:
    """Holds the output that no master has confirmed yet. Any thread may write, and one thread sends.

    `complete` decides what happens when the buffer is full. If it is true, no output may be lost, so a writer waits
    until there is space or `stopped()` is true. Otherwise the excess is dropped, except for its last 64 KiB. `wake` is
    called when a whole chunk is ready to be sent.
    """

    def __init__(
        self, complete: bool, window: int, wake: Callable[[], None], stopped: Callable[[], bool]
    ) -> None:
        self.complete = complete
        self.has_gaps = False  # whether the buffer has dropped bytes that the masters would have stored
        self.done = False  # whether the masters have the end of the output, or the output was discarded
        self._window, self.wake, self._stopped = window, wake, stopped
        self._changed = threading.Condition()
        self._queue = _Pieces()
        self._tail = _Pieces()  # the last bytes of the output that did not fit into the queue
        # The last bytes that were sent. Only the leader may have them, so they are sent again if the leader changes.
        self._recent = _Pieces()
        self._term = 0  # the Raft term of the leader that received the recent bytes
        self._size = 0
        self._limit = MAX_STORED
        self._closed = False

    @property
    def unsent(self) -> bool:
        """Whether `take` would return any pieces."""
        return not self.done and bool(self._closed or self._queue.all or self._tail.all)

    @property
    def buffered(self) -> int:
        """The bytes that wait to be sent."""
        return self._queue.size + self._tail.size

    @property
    def urgent(self) -> bool:
        """Whether the output should be sent without delay, because it has ended or a whole chunk is ready."""
        return not self.done and (self._closed or self._queue.size >= CHUNK)

    @property
    def full(self) -> bool:
        """Whether the handler should pause its writes, because output that must not be lost has filled the buffer.

        Writes do not block yet at this point. They block when the buffer holds twice its normal limit.
        """
        return self.complete and self._queue.size >= self._window and not self._stopped()

    def write(self, data: bytes, stderr: bool) -> None:
        """Adds output."""
        room = 2 * self._window if self.complete else self._window
        with self._changed:
            for at in range(0, len(data), CHUNK):
                while self._queue.size >= room and self.full:
                    self._changed.wait(POLL_INTERVAL)
                if self._closed:
                    return
                piece = Piece(self._size, stderr, bytearray(data[at : at + CHUNK]))
                self._size = piece.end
                if piece.offset < self._limit and self._queue.size < room:
                    self._queue_tail()
                    self._queue.add(piece)
                    if self.urgent:
                        self.wake()
                else:
                    self._tail.add(piece)
                    begin = self._tail.all[0].offset
                    self._tail.keep_end()
                    self.has_gaps |= begin < min(self._tail.all[0].offset, self._limit)

    def _queue_tail(self) -> None:
        while self._tail.all:
            self._queue.add(self._tail.pop(CHUNK))

    def close(self) -> None:
        """Ends the output. Later writes are ignored."""
        with self._changed:
            self._closed = True

    def discard(self) -> None:
        """Drops all buffered output, and ignores later writes."""
        with self._changed:
            self._closed = self.done = True
            self._queue, self._tail, self._recent = _Pieces(), _Pieces(), _Pieces()
            self._changed.notify_all()

    def take(self, room: int) -> list[Piece]:
        """Removes and returns pieces for a request, until they total `room` bytes.

        The caller must pass the pieces to `sent` or `put_back` afterwards.
        """
        pieces: list[Piece] = []
        with self._changed:
            if self._queue.all and self._queue.all[0].offset >= self._limit:
                self._queue.drop_before(self._size - CHUNK)
            if self._queue.size < min(room, self._window):
                self._queue_tail()
            while self._queue.all and room > 0:
                # Send the short chunk first, because the leader retains the output's tail in whole chunks.
                pieces.append(self._queue.pop(len(self._queue.all[0].data) % CHUNK or CHUNK))
                room -= len(pieces[-1].data) + OVERHEAD
            if self._closed and not (self._queue.all or self._tail.all):
                pieces.append(Piece(self._size, False, bytearray(), last=True))
            self._changed.notify_all()
        return pieces

    def put_back(self, pieces: list[Piece]) -> None:
        """Returns pieces to the queue, so that they are sent again."""
        with self._changed:
            rest, self._queue = self._queue.all, _Pieces()
            for piece in sorted([*pieces, *rest], key=lambda p: p.offset):
                self._queue.add(piece)

    def sent(self, pieces: list[Piece], limit: int, term: int) -> None:
        """Records that the leader of `term` has received `pieces`, and that it stores output up to the offset `limit`."""
        with self._changed:
            self._limit = limit
            self.leader_is(term)
            self.done = pieces[-1].last and not self._queue.all
            if not self.complete:
                recent, self._recent = self._recent.all, _Pieces()
                for piece in sorted([*recent, *pieces], key=lambda p: p.offset):
                    self._recent.add(piece)
                self._recent.keep_end()

    def leader_is(self, term: int) -> None:
        """Queues the recently sent output again if `term` shows that there is a new leader."""
        with self._changed:
            if term > self._term:
                self.put_back(list(self._recent.all))
                self._term, self._recent = term, _Pieces()
