"""Keeps the member lists of idle clients up to date.

One thread serves all clients of a process. The thread exits when no client remains. It is also stopped before a fork,
because the child could inherit a lock that the thread holds. The next response from a master starts the thread again.
"""

from __future__ import annotations

import contextlib
import os
import threading
import weakref
from typing import Protocol

from .._core.per_process import PerProcess, this_process

PERIOD = 1.0  # seconds between two checks of the clients
_STOP_TIMEOUT = 1.0  # seconds for which a fork waits for a running probe to finish


class Refreshable(Protocol):
    """A client's list of masters, which the Refresher keeps up to date."""

    def refresh(self) -> None:
        """Requests the member list, unless a recent response has included the list."""


class Refresher:
    """Runs the thread that refreshes the clients. It refers to clients weakly, so that they can be garbage collected."""

    def __init__(self) -> None:
        self._lock = threading.RLock()  # a finalizer may close a client while the lock is held
        self._clients: weakref.WeakSet[Refreshable] = weakref.WeakSet()
        self._thread: threading.Thread | None = None
        self._stopped = threading.Event()

    def add(self, client: Refreshable) -> None:
        """Starts refreshing a client, and starts the thread if necessary."""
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
        """Stops refreshing a client."""
        with self._lock:
            self._clients.discard(client)

    def stop(self) -> None:
        """Stops the thread, and waits briefly for it to exit."""
        with self._lock:
            thread = self._thread
            self._thread = None
            self._stopped.set()
        if thread is not None:
            thread.join(_STOP_TIMEOUT)

    def _run(self, stopped: threading.Event) -> None:
        # Under gevent, a fork from C code copies this thread into the child, where it must exit.
        process = this_process()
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
