"""Defines the public functions for handlers: steps, waits, sagas, published values, and lifecycle hooks."""

# A worker imports this package when it starts, so that no handler has to wait for the import of the workflow engine.
from . import combine, hooks, inputs, publishing, saga, steps

__all__ = ["combine", "hooks", "inputs", "publishing", "saga", "steps"]
