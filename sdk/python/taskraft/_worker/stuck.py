"""Detects stuck handlers, which were told to stop and have not returned, and lets the process exit despite them."""

from __future__ import annotations

import logging
import os
import threading
import time
from collections.abc import Callable

from .attempt import Attempt

log = logging.getLogger("taskraft")

_EXIT_TIME = 3.0  # seconds for the interpreter to exit normally, which runs the atexit functions
_ATEXIT_TIMEOUT = 10.0  # seconds for the atexit functions, after a shutdown that has stopped handlers


def is_stuck(attempt: Attempt, seconds: float) -> bool:
    """Reports whether a running attempt timed out, was cancelled or was lost at least `seconds` ago."""
    return attempt._stopping not in ("", "draining") and time.monotonic() - attempt.stopped_at >= seconds


def run_hooks_within(seconds: float, run_hooks: Callable[[], None]) -> None:
    """Runs the shutdown hooks with a time limit, because a stuck handler may hold a lock or the event loop that they need."""
    thread = threading.Thread(target=run_hooks, name="taskraft-hooks", daemon=True)
    thread.start()
    thread.join(min(seconds, threading.TIMEOUT_MAX))
    if thread.is_alive():
        log.warning("the shutdown hooks have not finished within %g s", seconds)


def force_exit_soon() -> None:
    """Makes the process exit with status 1 shortly, even if the interpreter waits for a thread.

    Only command-line entry points may call this function.
    """
    timer = threading.Timer(_EXIT_TIME, os._exit, args=(1,))
    timer.daemon = True
    timer.start()


def skip_threads_at_exit() -> None:
    """Prevents the interpreter from waiting for threads when the program exits.

    The exit status and the atexit functions are unaffected.
    """
    exiting = threading.Event()

    def limit_exit() -> None:  # an atexit function may wait for a thread too
        exiting.wait()
        time.sleep(_ATEXIT_TIMEOUT)
        os._exit(1)

    # start it now, because Python starts no threads during exit
    threading.Thread(target=limit_exit, name="taskraft-exit", daemon=True).start()
    threading._shutdown = exiting.set  # type: ignore[attr-defined]  # the interpreter calls it to join the threads
