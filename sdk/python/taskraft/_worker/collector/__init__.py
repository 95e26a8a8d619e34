"""Implements collectors, which pass the items of many tasks to one call of a function.

    collector.py  defines the class Collector, in which a handler waits for its item's result
    queue.py      groups the items of one event loop into calls, and decides when each call starts
    function.py   calls the application's function, and gives each item its outcome
    errors.py     gives each task an exception object of its own
"""

from .collector import Collector

__all__ = ["Collector"]
