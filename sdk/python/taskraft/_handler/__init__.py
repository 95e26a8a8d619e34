"""Defines the public functions for handlers: steps, waits, sagas, published values, and lifecycle hooks."""
