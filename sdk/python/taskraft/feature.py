"""The feature levels that the SDK asks a cluster for."""

from typing import Final

WORKFLOWS: Final = 4  # several waits, retry policies of steps, repeated signals, inputs and restarts
KEPT_HANDLERS: Final = 5  # also pending signals, signal-with-start and cancel signals
BLOBS: Final = 5
HANDLER_REPORTS: Final = 6  # also the input digests of calls
LONG_HISTORIES: Final = 6  # masters bundle small results, and early signals have limits of their own
VALUES: Final = 6  # published values, and answers to requests
STEP_DETAILS: Final = 6  # running steps, their durations, and the step of a failure: earlier masters reject these fields
VERDICTS: Final = 7  # a replay must agree with the outcomes of requests
ACKNOWLEDGEMENTS: Final = 7  # of assignments with short timeouts: earlier masters reject a poll that promises them
HOLDS: Final = 7  # a snooze can hold its queue or key: earlier masters reject the field
APP_SCHEDULES: Final = 7  # an application owns the schedules that its workers declare
SUPERVISION: Final = 8  # workers report hung handlers and blocked processes, and a late success counts
DECLARATIONS: Final = 8  # a declared schedule has an owner without an application, and belongs to its queue
COMPENSATIONS: Final = 8  # a task that is cancelled inside a saga runs again to compensate
CHOSEN_STEPS: Final = 8  # a retry with a new payload says which steps it keeps
SUCCESSORS: Final = 8  # a handler's submit of its own unique key creates its successor


def lacks(feature: str, level: int) -> str:
    """Returns the message for a feature that a cluster does not have yet."""
    return f"{feature} needs feature level {level}: upgrade the masters and run taskraft cluster finalize"
