"""Lists the cluster feature levels that the SDK's features require."""

from typing import Final

FLOOR: Final = 7  # the lowest level that this SDK works with
SUPERVISION: Final = 8  # workers report hung handlers and blocked processes, and a late success counts
DECLARATIONS: Final = 8  # a declared schedule has an owner without an application, and belongs to its queue
COMPENSATIONS: Final = 8  # a task that is cancelled inside a saga runs again to compensate
CHOSEN_STEPS: Final = 8  # a retry with a new payload specifies which recorded steps to keep
SUCCESSORS: Final = 8  # a handler's submit of its own unique key creates its successor


def lacks(feature: str, level: int) -> str:
    """Returns the error message for a feature that the cluster's feature level does not support yet."""
    return f"{feature} needs feature level {level}: upgrade the masters and run taskraft cluster finalize"
