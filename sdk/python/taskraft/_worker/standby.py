"""Keeps a worker's session alive from a second process, the standby, while a handler holds the GIL.

One long call into a C extension stops every thread of the worker, including the heartbeat thread. The masters would
then reassign the worker's tasks. The standby sends heartbeats when the worker has missed one. It also tells the masters
to assign no tasks to the blocked worker, and to requeue the tasks that have not started. standby_main.py implements the
standby.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import logging
import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable

import httptools

from .._core.durations import seconds
from .._core.feature import SUPERVISION
from .._core.per_process import interpreter
from . import shared_state
from .attempt import Attempt
from .identity import Identity

log = logging.getLogger("taskraft")

_MAIN = os.path.join(os.path.dirname(os.path.abspath(__file__)), "standby_main.py")
# Seconds added to the deadline that the standby process is told, so that not every new attempt needs a message.
_SLACK_SECONDS = 1.0
_RESTART_INTERVAL = 10.0  # seconds between two starts of the process


def _end_of_grace(attempt: Attempt) -> float:
    """Returns the attempt's deadline plus its queue's stop grace, if any, which is the extra time for a handler to
    stop.
    """
    grace = attempt.assignment.get("stop_grace")
    return attempt.deadline + (seconds(grace) if grace else 0.0)


class Standby:
    """The worker's handle for the standby process.

    The process starts with the first handler that could hold the GIL.
    """

    def __init__(self, me: Identity, begun: Callable[[], list[int]]) -> None:
        self._me = me
        self._begun = begun
        self._shared: shared_state.SharedState | None = None
        self._descriptor = -1  # the file descriptor of the shared memory
        # The shared memory lists started attempts. When the list reaches this length, finished attempts are removed.
        self._compact_at = 0
        self._lock = threading.Lock()
        self._process: subprocess.Popen[bytes] | None = None
        self._next_start = 0.0
        # The monotonic time until which handlers may run, as last sent to the standby process.
        self._until = 0.0
        self._beat = time.monotonic()  # the time of the worker's last heartbeat
        self._contact = 0.0

    def cover(self, attempts: list[Attempt]) -> None:
        """Makes the standby process keep the worker's session alive in case one of these attempts holds the GIL.

        The protection lasts until the attempts' deadlines, plus the time that their queues allow for stopping.

        Call this method before the attempts start.
        """
        until = max(map(_end_of_grace, attempts))
        with self._lock:
            if self._process is None:
                self._start()
            if until > self._until:
                self._tell(until)

    @property
    def pid(self) -> int | None:
        """The pid of the process, if it runs."""
        process = self._process
        return None if process is None else process.pid

    @property
    def epoch(self) -> int:
        """A counter that changes when the standby reports that the worker is blocked.

        Read the counter before requesting tasks. If it changes before an attempt starts, the masters may have requeued
        that attempt.
        """
        return 0 if self._shared is None else self._shared.epoch

    def claim(self, attempt: Attempt) -> bool:
        """Records that an attempt is starting.

        Returns False if the masters may have requeued the attempt while the worker was blocked.
        """
        with self._lock:
            asked_in, attempt._epoch = attempt._epoch, None
            shared = self._shared
            if shared is None or asked_in is None:
                return True
            if shared.count < self._compact_at:
                shared.add_fence(attempt.fence)
            else:
                self._compact(shared)
            return shared.epoch == asked_in and asked_in % 2 == 0

    def _compact(self, shared: shared_state.SharedState) -> None:
        shared.set_fences(self._begun()[: shared_state.MAX_FENCES])
        self._compact_at = min(2 * shared.count + 256, shared_state.MAX_FENCES)

    def tick(self) -> None:
        """Shows the standby that the worker is not blocked."""
        if self._shared is not None:
            self._shared.tick()

    def rest(self, running: Callable[[], list[Attempt]]) -> None:
        """Tells the standby that the worker is sending a heartbeat itself."""
        with self._lock:
            self._beat = time.monotonic()
            self._tell(max(map(_end_of_grace, running()), default=0.0))

    def contact(self) -> float:
        """Returns the monotonic time of the standby's last heartbeat that a master has accepted."""
        with self._lock, contextlib.suppress(OSError, ValueError):
            if self._process is not None and self._process.stdout is not None:
                for line in os.read(self._process.stdout.fileno(), 1 << 16).split():
                    self._contact = float(line)
        return self._contact

    def close(self) -> None:
        """Ends the process."""
        with self._lock:
            self._next_start = float("inf")
            self._end()
            if self._descriptor >= 0:
                os.close(self._descriptor)
                self._descriptor = -1

    def _start(self) -> None:
        if sys.platform == "win32" or time.monotonic() < self._next_start:
            return
        self._next_start, self._until = time.monotonic() + _RESTART_INTERVAL, 0.0
        try:
            if not (python := interpreter()) or not os.path.isfile(_MAIN):
                self._next_start = float("inf")
                raise FileNotFoundError("there is no Python to start")
            if self._shared is None:
                self._descriptor = shared_state.create_file()
                self._shared = shared_state.SharedState(self._descriptor)
                self._shared.tick()
                self._compact(self._shared)
            self._process = process = subprocess.Popen(
                [python, "-I", "-S", _MAIN, str(os.getpid())],
                pass_fds=[self._descriptor],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                bufsize=0,
                start_new_session=True,
            )
        except OSError as e:
            log.warning("a handler that holds the GIL can cost this worker its session: %s", e)
            return
        for pipe in (process.stdin, process.stdout):
            assert pipe is not None
            os.set_blocking(pipe.fileno(), False)
        # The standby starts without site-packages, and needs these two packages for a heartbeat.
        packages = os.path.dirname(os.path.dirname(_MAIN)), os.path.dirname(httptools.__file__)
        path = [os.path.dirname(package) for package in packages]
        # Send the settings through the pipe, because they may contain a token and other users can read a process's
        # arguments.
        self._send({"settings": dataclasses.asdict(self._me.masters.settings), "path": path, "shared": self._descriptor})

    def _tell(self, until: float) -> None:
        me, self._until = self._me, until + _SLACK_SECONDS
        session = {"id": me.id, "boot": me.boot, "ttl": me.ttl, "roster": me.masters.pool.roster, "supervises": me.level >= SUPERVISION}
        self._send({**session, "beat": self._beat, "until": self._until})

    def _send(self, message: dict[str, object]) -> None:
        if self._process is not None and self._process.stdin is not None:
            try:
                line = json.dumps(message, default=os.fspath).encode() + b"\n"
                os.write(self._process.stdin.fileno(), line)
            except OSError:  # the standby has died or hangs, and the next handler starts a new standby
                self._end()

    def _end(self) -> None:
        process, self._process = self._process, None
        if process is not None:
            with process:
                process.kill()
            if self._shared is not None and self._shared.epoch % 2:  # the standby has died during a report
                self._shared.raise_epoch()
