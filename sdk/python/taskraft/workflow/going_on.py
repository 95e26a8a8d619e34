"""The check before a handler does anything that its history does not have."""

from __future__ import annotations

import asyncio
import threading

from .context import inside
from .state import Steps


async def check(steps: Steps, subject: str, blocking: bool, step: str = "") -> None:
    """Returns if the handler may start a step, a wait or a reply, which subject describes. step is the name of a step."""
    if inside.get() or not _is_barred(steps, step):
        return
    await steps.come_to_rest(blocking)  # the error may be about to end the handler
    if not blocking and steps.replay().orphaned:
        raise asyncio.CancelledError
    with steps.lock:
        unrecorded = steps.unrecorded.find(step)
    if unrecorded is None:
        return
    explained = unrecorded.explain(subject)
    if blocking and threading.get_ident() != steps.thread and unrecorded.error is not None:
        # The error may be on its way to a saga on the handler's thread, which has to compensate.
        steps.barred = explained
        raise unrecorded.error
    await steps.fail(explained, blocking)


def _is_barred(steps: Steps, step: str) -> bool:
    if not steps.unrecorded.by_step:
        return False
    with steps.lock:
        return steps.unrecorded.find(step) is not None
