"""Implements the process pool, which runs the handlers that have process=True.

    pool.py     lends pool processes to the worker's attempts, and retires the processes
    child.py    runs one handler at a time inside a pool process
    setup.py    copies the worker's modules, hooks, middleware and log levels into a pool process
    journal.py  batches output and progress from a pool process to the worker
    forward.py  forwards log records from a pool process to the worker
"""

from .pool import Limits, Processes

__all__ = ["Limits", "Processes"]
