"""Delays the cancellation of a saga's branch until the branch's current operation has finished.

The branch's next statement may add a compensation, which would otherwise be lost.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any

from . import idle
from .context import inside
from .saga_block import awaiting_result, block_of
from .saga_steps import run_shielded
from .state import Steps


async def postpone_cancellation[R](steps: Steps, work: Coroutine[Any, Any, R], blocking: bool) -> R:
    """Awaits `work` and returns its result. The caller must ensure that `work` finishes in bounded time.

    If the branch is cancelled together with its saga in the meantime, the work continues. The branch then receives the
    cancellation at its next await.
    """
    if blocking or inside.get() or block_of.get() is None:
        return await work
    results: list[R] = []
    is_postponed = False

    async def keep_result() -> None:
        results.append(await work)

    async def may_finish() -> bool:
        nonlocal is_postponed
        is_postponed = await steps.sagas.is_cancelled_with_branch(is_replayed=False)
        return is_postponed

    with awaiting_result():
        try:
            await run_shielded(keep_result(), may_finish, lambda: bool(steps.park or steps.attempt._stopping))
        except asyncio.CancelledError:
            if not (is_postponed and results):
                work.close()  # the coroutine may not have started
                raise
            idle.cancel_again()
    return results[0]
