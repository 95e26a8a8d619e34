"""Copies the worker's setup into a pool process: modules, hooks, middleware and log levels."""

from __future__ import annotations

import contextlib
import importlib
import logging
import pickle
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from ..._client import frameworks
from ..._handler import hooks
from .. import middleware
from . import forward

log = logging.getLogger("taskraft")


@dataclass
class _Copy:
    """A reference to one of the worker's hooks or middleware objects.

    A pool process first imports the object's module, which may install the object. If the import does not, the process
    unpickles a copy.
    """

    module: str
    name: str
    pickled: bytes | None
    loaded: Any = None
    warned: bool = False

    @classmethod
    def of(cls, original: Any) -> _Copy:
        try:
            return cls(*_qualified_name(original), pickle.dumps(original))
        except Exception:
            return cls(*_qualified_name(original), None)

    def among(self, installed: list[Any]) -> Any:
        """Returns this process's version of the worker's hook or middleware object.

        An object with the same name in `installed` is preferred, and is removed from that list. Otherwise the result is
        an unpickled copy. Returns None if the original could not be pickled.
        """
        for i, one in enumerate(installed):
            if _qualified_name(one) == (self.module, self.name):
                return installed.pop(i)
        if self.loaded is None and self.pickled is not None:
            self.loaded = pickle.loads(self.pickled)
        return self.loaded

    def import_module(self) -> None:
        with contextlib.suppress(ModuleNotFoundError):
            importlib.import_module(self.module)


def _qualified_name(thing: Any) -> tuple[str, str]:
    named = thing if hasattr(thing, "__qualname__") else type(thing)
    return str(named.__module__).replace("__mp_main__", "__main__"), named.__qualname__


class Setup:
    """A snapshot of the worker's setup, taken when a pool process starts."""

    def __init__(self, modules: Sequence[str]) -> None:
        self.levels = forward.levels()
        self._modules = list(modules)
        self._hooks = [_Copy.of(hook) for hook in hooks.process_start]
        self._middleware = [_Copy.of(one) for one in middleware.installed]
        self._called: list[Any] = []

    def begin(self) -> None:
        """Imports the set-up modules and calls the hooks, before any other task module."""
        for module in self._modules:
            frameworks.import_module(module)
        for copy in self._hooks:
            copy.import_module()
        self._call_hooks()

    def complete(self) -> None:
        """Makes this process's hooks and middleware match the worker's.

        Call this method after importing a task module.
        """
        self._call_hooks()
        for copy in self._middleware:
            copy.import_module()
        copies = [id(copy.loaded) for copy in self._middleware]
        own = [one for one in middleware.installed if id(one) not in copies]
        found = [copy.among(own) for copy in self._middleware]
        middleware.replace_all([one for one in found if one is not None] + own)
        for copy, one in zip(self._hooks + self._middleware, self._hooks_here() + found, strict=True):
            if one is None and not copy.warned:
                copy.warned = True
                text = "%s.%s is missing in the pool process: it cannot be pickled, so install it in a set-up module"
                log.warning(text, copy.module, copy.name)

    def _hooks_here(self) -> list[Any]:
        own = list(hooks.process_start)
        return [copy.among(own) for copy in self._hooks]

    def _call_hooks(self) -> None:
        for hook in [*self._hooks_here(), *hooks.process_start]:
            if hook is not None and hook not in self._called:
                self._called.append(hook)
                hook()
