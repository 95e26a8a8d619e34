"""Detects the failure of one of the worker's own threads."""

from __future__ import annotations

import abc
import threading
from collections.abc import Callable

from .._values.tracebacks import headline
from ..errors import TaskraftError

OnCrash = Callable[[TaskraftError], None]


def supervised[**P](function: Callable[P, None], on_crash: OnCrash) -> Callable[P, None]:
    """Wraps a function so that its exception is passed to `on_crash`, instead of silently ending the thread."""

    def call(*args: P.args, **kwargs: P.kwargs) -> None:
        try:
            function(*args, **kwargs)
        except BaseException as cause:
            error = TaskraftError(f"the worker's thread {threading.current_thread().name} has failed: {headline(cause)}")
            error.__cause__ = cause
            on_crash(error)

    return call


class SupervisedThread(threading.Thread, abc.ABC):
    """A thread without which the worker cannot finish its tasks."""

    _on_crash: OnCrash

    def start_supervised(self, on_crash: OnCrash) -> None:
        """Starts the thread. on_crash gets any error that ends the thread."""
        self._on_crash = on_crash
        self.start()

    def run(self) -> None:
        supervised(self._serve, self._on_crash)()

    @abc.abstractmethod
    def _serve(self) -> None:
        """Does the thread's work until the worker closes the thread."""
