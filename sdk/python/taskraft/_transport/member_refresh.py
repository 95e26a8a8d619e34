"""Keeping idle clients up to date with the members of their cluster.

One thread serves all clients of a process. It ends with the last of them, and before a fork,
because a child could inherit a lock that it holds. The next response starts it again.
"""

from __future__ import annotations

import contextlib
import os
import threading
import weakref
from typing import Protocol

from .._core.per_process import PerProcess, this_process

PERIOD = 1.0  # seconds between two looks at the clients
_STOP_TIME = 1.0  # seconds for which a fork waits for a probe to end


class Refreshable(Protocol):
    """A client's view of the masters."""

    def refresh(self) -> None:
        """Asks for the members, unless a recent response has named them."""


class Refresher:
    """The thread and its clients, which it does not keep alive."""

    def __init__(self) -> None:
        self._lock = threading.RLock()  # a finalizer may close a client while the lock is held
        self._clients: weakref.WeakSet[Refreshable] = weakref.WeakSet()
        self._thread: threading.Thread | None = None
        self._stopped = threading.Event()

    def add(self, client: Refreshable) -> None:
        """Has a client refreshed from now on."""
        if self._thread is not None and client in self._clients:
            return
        with self._lock:
            self._clients.add(client)
            if self._thread is None:
                self._stopped = threading.Event()
                thread = threading.Thread(target=self._run, args=(self._stopped,), name="taskraft-members", daemon=True)
                with contextlib.suppress(RuntimeError):  # the interpreter is exiting, or has no thread to spare
                    thread.start()
                    self._thread = thread

    def remove(self, client: Refreshable) -> None:
        """Leaves a client alone."""
        with self._lock:
            self._clients.discard(client)

    def stop(self) -> None:
        """Ends the thread."""
        with self._lock:
            thread = self._thread
            self._thread = None
            self._stopped.set()
        if thread is not None:
            thread.join(_STOP_TIME)

    def _run(self, stopped: threading.Event) -> None:
        process = this_process()  # under gevent, a fork in C copies this thread
        while not stopped.wait(PERIOD) and this_process() == process:
            self._refresh_all()

    def _refresh_all(self) -> None:
        with self._lock:
            clients = list(self._clients)
            if not clients:
                self._thread = None
                self._stopped.set()
        for client in clients:
            client.refresh()


refresher = PerProcess(Refresher)

if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=lambda: refresher.get().stop())
