"""The output of one attempt, between its handler and the masters."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

CHUNK = 64 << 10  # bytes: the largest chunk, and the end of the output that is always kept
WINDOW = 1 << 20  # bytes of one attempt that may wait to be sent
MAX_STORED = 1 << 30  # bytes of one attempt that masters store
OVERHEAD = 128  # bytes that a piece takes besides its data, in memory and in a request
MAX_TAIL_PIECES = 4096
LOOK = 0.05  # seconds between two checks of whether a waiting handler has to stop


@dataclass(slots=True)
class Piece:
    """Consecutive bytes of one stream. Offsets count both streams together."""

    offset: int
    stderr: bool
    data: bytearray
    last: bool = False  # it marks the end of the output

    @property
    def end(self) -> int:
        return self.offset + len(self.data)


class _Pieces:
    """A queue of pieces in the order of their offsets."""

    def __init__(self) -> None:
        self.all: deque[Piece] = deque()
        self.size = 0  # with their overhead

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
    """Output that no master has confirmed. Any thread may write, and one thread sends.

    When it is full, a writer of complete output waits until stopped() is true. Other output then
    keeps only its last 64 KiB. wake is called when a whole chunk can be sent.
    """

    def __init__(
        self, complete: bool, window: int, wake: Callable[[], None], stopped: Callable[[], bool]
    ) -> None:
        self.complete = complete
        self.holed = False  # it has dropped bytes that the masters would have stored
        self.done = False  # the masters have its end, or it was discarded
        self._window, self.wake, self._stopped = window, wake, stopped
        self._changed = threading.Condition()
        self._queue = _Pieces()
        self._tail = _Pieces()  # the end of what had no room in the queue
        self._recent = _Pieces()  # the end of what was sent, which only the leader may have
        self._term = 0  # of that leader
        self._size = 0
        self._limit = MAX_STORED
        self._closed = False

    @property
    def unsent(self) -> bool:
        """Whether take has anything."""
        return not self.done and bool(self._closed or self._queue.all or self._tail.all)

    @property
    def buffered(self) -> int:
        """The bytes that wait to be sent."""
        return self._queue.size + self._tail.size

    @property
    def urgent(self) -> bool:
        """Whether a handler or a report may be waiting for the next request."""
        return not self.done and (self._closed or self._queue.size >= CHUNK)

    @property
    def full(self) -> bool:
        """Whether a handler should pause. Complete output has room for another window."""
        return self.complete and self._queue.size >= self._window and not self._stopped()

    def write(self, data: bytes, stderr: bool) -> None:
        """Adds output."""
        room = 2 * self._window if self.complete else self._window
        with self._changed:
            for at in range(0, len(data), CHUNK):
                while self.full and self._queue.size >= room:
                    self._changed.wait(LOOK)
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
                    self.holed |= begin < min(self._tail.all[0].offset, self._limit)

    def _queue_tail(self) -> None:
        while self._tail.all:
            self._queue.add(self._tail.pop(CHUNK))

    def close(self) -> None:
        """Ends the output. Later writes are ignored."""
        with self._changed:
            self._closed = True

    def discard(self) -> None:
        """Drops all output, now and from now on."""
        with self._changed:
            self._closed = self.done = True
            self._queue, self._tail, self._recent = _Pieces(), _Pieces(), _Pieces()
            self._changed.notify_all()

    def take(self, room: int) -> list[Piece]:
        """Removes pieces for a request, until they reach room bytes. Call sent or put_back with them."""
        pieces: list[Piece] = []
        with self._changed:
            if self._queue.all and self._queue.all[0].offset >= self._limit:
                self._queue.drop_before(self._size - CHUNK)
            if self._queue.size < min(room, self._window):
                self._queue_tail()
            while self._queue.all and room > 0:
                # The short chunk goes first, because the leader keeps whole chunks of the end.
                pieces.append(self._queue.pop(len(self._queue.all[0].data) % CHUNK or CHUNK))
                room -= len(pieces[-1].data) + OVERHEAD
            if self._closed and not (self._queue.all or self._tail.all):
                pieces.append(Piece(self._size, False, bytearray(), last=True))
            self._changed.notify_all()
        return pieces

    def put_back(self, pieces: list[Piece]) -> None:
        """Queues pieces again."""
        with self._changed:
            rest, self._queue = self._queue.all, _Pieces()
            for piece in sorted([*pieces, *rest], key=lambda p: p.offset):
                self._queue.add(piece)

    def sent(self, pieces: list[Piece], limit: int, term: int) -> None:
        """Notes that the leader of a term has these pieces, and stores output up to limit."""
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
        """Has the end of the output sent again if there is a new leader."""
        with self._changed:
            if term > self._term:
                self.put_back(list(self._recent.all))
                self._term, self._recent = term, _Pieces()
