"""Installs signal handlers that forked children do not inherit.

A child that kept the worker's signal handler would survive terminate(), and multiprocessing.Pool would wait for that
child forever.
"""

from __future__ import annotations

import contextlib
import os
import signal
import threading
from collections.abc import Callable, Iterable, Iterator
from types import FrameType

Handler = Callable[[int, FrameType | None], object]

_installed: dict[int, tuple[Handler, Handler | int]] = {}  # the new and the previous handler, by signal number
_forking = threading.local()


def install(numbers: Iterable[int], handler: Handler) -> None:
    """Installs a handler for this process only. It must be called in the main thread."""
    for number in numbers:
        _installed[number] = handler, signal.signal(number, handler) or signal.SIG_DFL


@contextlib.contextmanager
def handled(numbers: Iterable[int], handler: Handler) -> Iterator[None]:
    """Installs a handler, and puts the previous handlers back afterwards."""
    install(numbers, handler)
    try:
        yield
    finally:
        while _installed:
            number, (_, previous) = _installed.popitem()
            signal.signal(number, previous)


def _block() -> None:
    # Python discards a signal that reaches a child before the child's fork hooks have run.
    numbers = set(_installed)
    _forking.blocked = numbers - signal.pthread_sigmask(signal.SIG_BLOCK, numbers)


def _unblock() -> None:
    signal.pthread_sigmask(signal.SIG_UNBLOCK, vars(_forking).pop("blocked", ()))


def _reset_in_child() -> None:
    while _installed:
        number, (handler, previous) = _installed.popitem()
        if signal.getsignal(number) is handler:
            signal.signal(number, previous)
    _unblock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_block, after_in_parent=_unblock, after_in_child=_reset_in_child)
