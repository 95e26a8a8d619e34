"""The public functions that a handler calls: steps, waits, sagas, published values, and the worker's lifecycle hooks."""
