"""The process pool, for handlers with process=True.

    pool.py     the worker's side: lends a process to an attempt, and retires it
    child.py    the pool process: runs one handler at a time
    setup.py    what a pool process takes over from the worker
    forward.py  log records on their way from a pool process to the worker
"""

from .pool import Limits, Processes

__all__ = ["Limits", "Processes"]
