"""Finds the tasks that an earlier SDK version has submitted with a string enum as a label.

Earlier versions sent a string enum in labels or require as "Class.NAME", and this version sends its value.
A filter would miss those tasks. An idempotency key covers the texts, so the masters would report a conflict for the same call.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

from .call import Call
from .errors import Refused


async def send_in_either_form[T](calls: Sequence[Call[Any]], send: Callable[[Sequence[Call[Any]]], Awaitable[T]]) -> T:
    """Sends calls as one atomic request. After a conflict, it sends them again with the other text for their enums.

    The masters name only the first item that conflicts. The later items change their form with that item,
    so that the repetition of a whole request costs one more request, and not one for each item.
    """
    sent = list(calls)
    has_earlier_form = False
    last_conflict = -1
    while True:
        try:
            return await send(sent)
        except Refused as e:
            if e.reason != "REQUEST_ID_CONFLICT":
                raise
            conflict = int(e.metadata.get("item", 0))
            rest = [call if has_earlier_form else _earlier_form(call) for call in calls[conflict:]]
            if conflict <= last_conflict or rest == sent[conflict:]:
                raise
        sent[conflict:] = rest
        has_earlier_form = not has_earlier_form
        last_conflict = conflict


def earlier_labels(labels: Mapping[str, Any]) -> dict[str, Any]:
    """Returns labels with the texts that earlier versions sent."""
    return {key: str(value) if isinstance(value, str) else value for key, value in labels.items()}


def _earlier_form(call: Call[Any]) -> Call[Any]:
    options: Any = dict(call.options)
    for name in ("labels", "require"):
        if isinstance(options.get(name), Mapping):
            options[name] = earlier_labels(options[name])
    for name in ("on_success", "on_dead"):
        if options.get(name):
            earlier = [_earlier_form(callback) for callback in options[name]]
            if earlier != list(options[name]):
                options[name] = earlier
    return dataclasses.replace(call, options=options)
