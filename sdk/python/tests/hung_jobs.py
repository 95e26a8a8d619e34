"""Tasks for test_health.py, which also runs them in worker processes."""

import threading

import taskraft

release = threading.Event()
finish = threading.Event()


@taskraft.task(queue="health", timeout=0.2, max_attempts=1)
def hang() -> None:
    """Waits for a non-daemon thread, for which the interpreter also waits at its exit."""
    thread = threading.Thread(target=release.wait, daemon=False)
    thread.start()
    thread.join()


@taskraft.task(queue="health", max_attempts=1)
def slow() -> str:
    finish.wait()
    return "finished"


@taskraft.task(queue="health")
def send_receipt() -> str:
    return "sent"
