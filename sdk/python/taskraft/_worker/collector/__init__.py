"""Collectors: one call of a function for the items of many tasks.

    collector.py  the class, and a handler's wait for its item
    queue.py      groups the items of one event loop into calls, and decides when each starts
    function.py   calls the application's function, and gives each item its outcome
    errors.py     gives each task an exception object of its own
"""

from .collector import Collector

__all__ = ["Collector"]
