"""The feature levels that the SDK asks a cluster for."""

from typing import Final

WORKFLOWS: Final = 4  # several waits, retry policies of steps, repeated signals, inputs and restarts
