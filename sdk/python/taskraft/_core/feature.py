"""Lists the cluster feature levels that the SDK's features require."""

from typing import Final

FLOOR: Final = 7  # the lowest level that this SDK works with
# From this level, workers report hung handlers and blocked processes. A handler that succeeds after its timeout can
# also still complete its task.
SUPERVISION: Final = 8
# From this level, a schedule that is declared in code belongs to its queue, and has an owner even if the worker sets no
# application name.
DECLARATIONS: Final = 8
COMPENSATIONS: Final = 8  # a task that is cancelled inside a saga runs again to compensate
CHOSEN_STEPS: Final = 8  # a retry with a new payload specifies which recorded steps to keep
# From this level, a handler can submit a task with its own unique key. The new task, called the successor, follows the
# handler's task.
SUCCESSORS: Final = 8
WORKER_LIMITS: Final = 8  # a worker announces the limits of its kinds, and its slots for each queue
REQUEST_ID_LOOKUP: Final = 8  # a task can be found by its request id


def lacks(feature: str, level: int) -> str:
    """Returns the error message for a feature that the cluster's feature level does not support yet."""
    return f"{feature} needs feature level {level}: upgrade the masters and run taskraft cluster finalize"
