"""The worker: it takes tasks from the masters, runs their handlers and reports what they return.

Each thread has one thing to do, and all share one table of attempts:

    poller.py             gets tasks, by polling or from the stream of stream.py
    lanes.py              runs handlers on an event loop and on threads
    processes/            runs handlers in processes
    kept.py               handlers that stay alive while their tasks are suspended, with
                          handler_reports.py and slot_holders.py
    recorder.py           records the steps of handlers, all at once
    workflow_requests.py  the other requests of workflows
    blob_transfers.py     downloads and uploads the large values of attempts
    reporter.py           sends what has ended, all at once
    heart.py              tells what is held, and learns what has to stop
    standby.py            takes over the heartbeats while a handler holds the GIL
    clock.py              stops what has run too long, and what fences itself
    health.py             answers liveness and readiness probes
    schedules.py          stores the schedules that the code declares
    subprocesses.py       ends the programs of the handlers that a shutdown stops
    process_tree.py       a process with its descendants
    link.py               all of these for one cluster
    run.py                the life of a worker from its start to its goodbye
"""

from .attempt import Attempt, attempt

# A process that only submits tasks starts faster without these modules.
lazy from .health import Health
lazy from .run import Worker

__all__ = ["Attempt", "Health", "Worker", "attempt"]
